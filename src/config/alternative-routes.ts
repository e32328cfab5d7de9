/**
 * Reads the `otherwise` of a limit on a route as a route of its own, an alternative route, so that
 * whatever checks or builds routes can treat both alike.
 */
import type { RouteConfig } from './config.ts';
import { routeName } from './config.ts';
import type { FileShape, RouteShape } from './schema.ts';

/** A route, and where it is written. */
export interface WrittenRoute {
  /** An alternative route has only the limits and headers that are written in it. */
  readonly route: RouteShape;
  /** The path of its settings, such as `routes/0` or `routes/0/limits/1/otherwise`. */
  readonly path: string;
}

/** An `otherwise`, with the `match`, `priority` and `requireCustomer` of its route. */
export interface WrittenAlternative extends WrittenRoute {
  /** The name of the limit whose denials it gets. */
  readonly limit: string;
}

/** Returns the alternatives of the route at `index`, in the order of its limits. */
export function alternativesOf(route: RouteShape, index: number): WrittenAlternative[] {
  const { match, priority, requireCustomer } = route;
  return route.limits.flatMap(({ name: limit, otherwise }, i) => {
    if (otherwise === undefined) return [];

    const alternative: RouteShape = {
      ...otherwise,
      name: otherwise.name ?? `${routeName(route, index)}/${limit}`,
      match,
      priority,
      requireCustomer,
      usage: undefined,
      limits: otherwise.limits.map((entry) => ({ ...entry, otherwise: undefined })),
    };
    return [{ route: alternative, path: `routes/${index}/limits/${i}/otherwise`, limit }];
  });
}

/** Returns all routes of a file, each followed by its alternatives. */
export function writtenRoutes({ routes }: Pick<FileShape, 'routes'>): WrittenRoute[] {
  return routes.flatMap((route, index) => [
    { route, path: `routes/${index}` },
    ...alternativesOf(route, index),
  ]);
}

/** Returns all routes and alternatives of a file, each with all limits that apply to it. */
export function effectiveRoutes({ routes }: Pick<FileShape, 'routes'>): RouteShape[] {
  return routes.flatMap((route, index) => [
    route,
    ...alternativesOf(route, index).map(({ route: alternative, limit }) => {
      const others = route.limits.filter(({ name }) => name !== limit);
      return { ...alternative, limits: [...others, ...alternative.limits] };
    }),
  ]);
}

type Destination = Pick<RouteShape | RouteConfig, 'upstream' | 'replacePrefix' | 'requestHeaders'>;

/**
 * Whether forward auth can apply an alternative. It can respond in place of the application, but it
 * cannot change what the other proxy forwards, or where to.
 */
export function worksInForwardAuth(alternative: Destination, route: Destination): boolean {
  if (alternative.upstream === undefined) return true;

  const changesHeaders = (alternative.requestHeaders ?? route.requestHeaders) !== undefined;
  const hasSamePath = alternative.replacePrefix === route.replacePrefix;
  return alternative.upstream === route.upstream && hasSamePath && !changesHeaders;
}
