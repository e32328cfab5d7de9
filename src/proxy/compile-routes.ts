/** Turns the routes of a configuration into the routes that a `Router` selects from. */
import type { RouteConfig } from '../config/config.ts';
import { copiesOf } from '../config/routes/route-copies.ts';
import type { CompiledLimits } from '../limiter/limiter.ts';
import type { Route } from './router.ts';

/**
 * Returns one route for each host and path, with its compiled limits. Routes do not depend on each
 * other, so a reload can compile a few at a time, and join the results.
 */
export function compileRoutes(routes: readonly RouteConfig[], limits: CompiledLimits): Route[] {
  return routes.flatMap(copiesOf).map((route) => {
    const set = limits.set(route.limits, route.usage, route.requireCustomer, route.priority);
    if (!route.requestHeaders?.namesCustomer) return { ...route, limits: set };
    return { ...route, limits: set.recompose(set.composition.namingCustomer()) };
  });
}
