/** Builds a website from the Markdown files of the repository, which are written for GitHub. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { slug } from 'github-slugger';
import { withMermaid } from 'vitepress-plugin-mermaid';
import { AnchorCheck } from './anchor-check.ts';
import { adaptLinks, pagePath, ROOT } from './links.ts';
import { readSidebar } from './sidebar.ts';

const SITE = join(import.meta.dirname, '..');

/** The path below which the site is published, such as `/sluice/`. */
const base = process.env['SITE_BASE'] ?? '/';
/** The repository on GitHub, such as `https://github.com/example/sluice`. */
const repositoryUrl = process.env['SITE_REPOSITORY_URL'];

const icon = readFileSync(join(ROOT, 'src/extensions/dashboard/page/assets/icon.svg'), 'base64');
const iconUrl = `data:image/svg+xml;base64,${icon}`;
const anchors = new AnchorCheck(base);

export default withMermaid({
  title: 'Sluice',
  description: 'One exact rate limit for a whole fleet.',
  head: [['link', { rel: 'icon', href: iconUrl }]],
  base,

  srcDir: ROOT,
  srcExclude: ['build/**', 'test/*/**'],
  outDir: join(ROOT, 'build/site'),
  cacheDir: join(SITE, 'node_modules/.cache'),
  rewrites: pagePath,

  markdown: {
    // On GitHub, text in braces has no special meaning either.
    attrs: { disable: true },
    languageAlias: { haproxy: 'ini', promql: 'ini' },
    anchor: { slugify: (heading) => slug(heading) },
    config: (markdown) => adaptLinks(markdown, repositoryUrl),
  },

  transformPageData({ relativePath, frontmatter }) {
    // This page has a heading for each of its 200 settings, which would bury its sections.
    if (relativePath === 'docs/reference/configuration.md') {
      Object.assign(frontmatter, { outline: 2, pageClass: 'settings' });
    }
  },

  // VitePress itself fails on a link to a missing page, but not on a link to a missing heading.
  ignoreDeadLinks: [/^http:\/\/127\.0\.0\.1/],
  transformHtml: (html, _file, { page }) => anchors.addPage(page, html),
  buildEnd: () => anchors.assertAllExist(),

  themeConfig: {
    logo: iconUrl,
    nav: [
      { text: 'Documentation', link: '/docs/' },
      { text: 'Tutorial', link: '/docs/tutorial/' },
      { text: 'Changelog', link: '/CHANGELOG' },
      { text: 'Upgrading', link: '/UPGRADING' },
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    socialLinks: repositoryUrl ? [{ icon: 'github', link: repositoryUrl }] : undefined,
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        _render: searchableHtml,
        miniSearch: {
          // VitePress sends these functions to the browser as text, so they can use no constants.
          searchOptions: {
            // Only long words may have a typo. Otherwise, "down" finds "own".
            fuzzy: (term) => (term.length > 7 ? 0.15 : false),
            // Only the last word may be incomplete. Otherwise, "per user" finds "permissions".
            prefix: (_term, index, terms) => index === terms.length - 1,
            // The introduction of a page has no headings above it, and is the best place to start.
            boostDocument: (_id, _term, section) => (String(section?.['titles']) === '' ? 1.5 : 1),
          },
        },
      },
    },
  },

  vite: {
    plugins: [{ name: 'vue-of-the-site', enforce: 'pre', resolveId: resolveVue }],
    // Mermaid is large, and cannot be split further.
    build: { chunkSizeWarningLimit: 2_000 },
  },
});

/**
 * Renders a page for the search. Pages for contributors would crowd out the answers for users, but
 * operators look for the rare cases by their symptoms.
 */
function searchableHtml(
  source: string,
  page: { relativePath: string },
  markdown: { render(source: string, page: object): string },
): string {
  const path = page.relativePath;
  const isForUsers = path.startsWith('docs/') || path === 'test/edge-cases.md';
  return isForUsers ? markdown.render(source, page) : '';
}

/**
 * Leaves the import of Vue to Node.js while the pages are rendered. The pages are outside this
 * package, so the bundler would not find Vue from their folders.
 */
function resolveVue(id: string, _importer: string | undefined, { ssr }: { ssr?: boolean }) {
  const isVue = id === 'vue' || id.startsWith('vue/');
  return ssr && isVue ? { id, external: true } : undefined;
}
