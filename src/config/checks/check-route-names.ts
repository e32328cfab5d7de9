/**
 * Checks that no counter depends on the position of a route. The default name of a route is its
 * position, so with `route` in a key, inserting a route would give each later route the counters,
 * overrides and usage of its neighbor.
 */

import { routeName } from '../config.ts';
import type { RouteShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Reports unnamed routes with a limit that counts by `route`, unless the file has one route. */
export function checkRouteNames(context: ValidationContext): void {
  const { routes, limits } = context.file;
  if (routes.length < 2) return;

  const countsByRoute = (name: string): boolean =>
    limits.get(name)?.key.some((part) => part.some(({ kind }) => kind === 'route')) === true;

  for (const [index, route] of routes.entries()) {
    if (route.name !== undefined) continue;
    const limit = limitsThatSeeNameOf(route).find(countsByRoute);
    if (limit === undefined) continue;

    const message =
      `this route needs a name, because limit "${limit}" counts by route, ` +
      'and default names change with the order of the routes';
    const hint =
      `add name: ${routeName(route, index)} to keep its counters; ` +
      'if you have just moved the route, use its previous number';
    reporter(context, 'unnamed-route').atValue(`routes/${index}`, message, hint);
  }
}

/** Includes the limits of unnamed alternative routes, whose names start with the route's name. */
function limitsThatSeeNameOf(route: RouteShape): readonly string[] {
  const ofAlternatives = route.limits.flatMap(({ otherwise }) =>
    otherwise !== undefined && otherwise.name === undefined ? otherwise.limits : [],
  );
  return [...route.limits, ...ofAlternatives].map(({ name }) => name);
}
