/** Links to the remedies in recipes.html, which the admin listener serves itself. */

export const TENANT_RECIPE = {
  text: 'Recipe: keep one client from occupying the upstream',
  href: 'page/recipes.html#noisy-tenant',
};

export const SCRAPERS_RECIPE = {
  text: 'Recipe: scrapers from thousands of addresses',
  href: 'page/recipes.html#scrapers-from-thousands-of-addresses',
};
