/**
 * Reads the `otherwise` of a limit on a route as a route of its own, an alternative route, so that
 * whatever checks or builds routes can treat both alike.
 */
import type { RouteConfig } from '../config.ts';
import { routeName } from '../config.ts';
import type { FileShape, RouteShape } from '../schema/shapes.ts';

type HeaderSettings = RouteShape['requestHeaders'];

/** A response of an alternative itself depends on a counter, so caches must not keep it. */
const NOT_CACHED: HeaderSettings = { set: { 'Cache-Control': 'no-store' }, remove: [] };

/** A route, and where it is written. */
export interface WrittenRoute {
  /** An alternative route has only the limits, headers and prefix that are written in it. */
  readonly route: RouteShape;
  /** The path of its settings, such as `routes/0` or `routes/0/limits/1/otherwise`. */
  readonly path: string;
}

/** An `otherwise`, with its route's `match`, `maxBodyBytes`, `priority` and `requireCustomer`. */
export interface WrittenAlternative extends WrittenRoute {
  /** The name of the limit whose denials it gets. */
  readonly limit: string;
}

/** Returns the alternatives of the route at `index`, in the order of its limits. */
export function alternativesOf(route: RouteShape, index: number): WrittenAlternative[] {
  const { match, maxBodyBytes, priority, requireCustomer } = route;
  return route.limits.flatMap(({ name: limit, otherwise }, i) => {
    if (otherwise === undefined) return [];

    const alternative: RouteShape = {
      ...otherwise,
      name: otherwise.name ?? `${routeName(route, index)}/${limit}`,
      match,
      maxBodyBytes,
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

/**
 * Returns an alternative with the changes of path and headers that it takes from its route.
 *
 * At the same upstream it makes the same changes, or a client could reach other paths and hosts by
 * exceeding a limit. Elsewhere it removes the headers that the route changes: they may hold the key
 * of another provider, or the upstream may trust them.
 */
export function withInheritedChanges(alternative: RouteShape, route: RouteShape): RouteShape {
  const { upstream, replacePrefix, requestHeaders, responseHeaders } = alternative;
  if (upstream !== undefined && upstream === route.upstream) {
    return {
      ...alternative,
      replacePrefix: replacePrefix ?? route.replacePrefix,
      requestHeaders: overridden(route.requestHeaders, requestHeaders),
      responseHeaders: overridden(route.responseHeaders, responseHeaders),
    };
  }

  const removal = removalOf(route.responseHeaders);
  const inherited = upstream === undefined ? overridden(removal, NOT_CACHED) : removal;
  return {
    ...alternative,
    requestHeaders: overridden(removalOf(route.requestHeaders), requestHeaders),
    responseHeaders: overridden(inherited, responseHeaders),
  };
}

/** Returns the changes of `own`, and those of `inherited` to all other headers. */
function overridden(inherited: HeaderSettings, own: HeaderSettings): HeaderSettings {
  if (inherited === undefined || own === undefined) return own ?? inherited;

  const ownNames = changedNamesOf(own).map((name) => name.toLowerCase());
  const isKept = (name: string): boolean => !ownNames.includes(name.toLowerCase());
  const keptFields = Object.entries(inherited.set).filter(([name]) => isKept(name));
  return {
    set: { ...Object.fromEntries(keptFields), ...own.set },
    remove: [...inherited.remove.filter(isKept), ...own.remove],
  };
}

/** Returns settings that remove all headers that `settings` change. Requests need their `Host`. */
function removalOf(settings: HeaderSettings): HeaderSettings {
  if (settings === undefined) return undefined;
  const remove = changedNamesOf(settings).filter((name) => name.toLowerCase() !== 'host');
  return { set: {}, remove };
}

function changedNamesOf({ set, remove }: NonNullable<HeaderSettings>): string[] {
  return [...Object.keys(set), ...remove];
}

type Destination = Pick<RouteShape | RouteConfig, 'upstream' | 'replacePrefix' | 'requestHeaders'>;

/**
 * Whether forward auth can apply an alternative. It can respond in place of the application, but it
 * cannot change what the other proxy forwards, or where to.
 *
 * @param alternative has the changes that it inherits ({@link withInheritedChanges})
 */
export function worksInForwardAuth(alternative: Destination, route: Destination): boolean {
  if (alternative.upstream === undefined) return true;

  // Texts keep the order of headers, so the result is the same before and after a route is built.
  const hasSameHeaders =
    JSON.stringify(alternative.requestHeaders) === JSON.stringify(route.requestHeaders);
  const hasSamePath = alternative.replacePrefix === route.replacePrefix;
  return alternative.upstream === route.upstream && hasSamePath && hasSameHeaders;
}
