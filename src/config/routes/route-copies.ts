/**
 * Expands the lists in `match.host` and `match.path`. A route with lists means the same as one copy
 * of the route for each host and path, so the router and the limiter only know single patterns.
 */
import type { PathMode } from '../../base/text/patterns.ts';
import { loosePath } from '../../base/text/patterns.ts';
import type { RouteConfig, RouteCopy, RouteMatch } from '../config.ts';
import type { RouteShape } from '../schema/shapes.ts';

/**
 * Returns a copy of the route for each combination of a host and a path. All copies have the name
 * of the route.
 */
export function copiesOf(route: RouteConfig): RouteCopy[] {
  return matchesOf(route, route.match.pathMode).map((match) => copyWith(route, match));
}

/**
 * Returns what each copy of a route matches: all paths of the first host, then of the second host,
 * and so on.
 *
 * @param mode how the upstream of the route compares paths
 */
export function matchesOf(
  { match, redirect }: Pick<RouteShape, 'match' | 'redirect'>,
  mode: PathMode,
): RouteMatch[] {
  const { hosts = [undefined], pathPatterns = [undefined], methods } = match;
  return hosts.flatMap((host) =>
    pathPatterns.map((path) => {
      const pathMode = changesOnlySpelling(redirect, host, path) ? 'exact' : mode;
      return { host, path, methods, pathMode };
    }),
  );
}

/** Whether a copy of a route redirects to another spelling of its own path. */
export function isExactRedirect(
  { redirect }: Pick<RouteShape, 'redirect'>,
  { pathMode }: RouteMatch,
): boolean {
  return redirect !== undefined && pathMode === 'exact';
}

/**
 * Whether a redirect leads to another spelling of its own path, as from `/app` to `/app/`. Such a
 * route must compare paths exactly, or it would also match its target.
 */
function changesOnlySpelling(
  redirect: RouteShape['redirect'],
  host: string | undefined,
  path: string | undefined,
): boolean {
  const { origin, path: target } = redirect?.to ?? {};
  if (path === undefined || target === undefined || path === target) return false;

  const staysOnHost = origin === undefined || new URL(origin).hostname === host;
  return staysOnHost && loosePath(path) === loosePath(target);
}

/** The alternatives get the path of the copy too, because their `replacePrefix` depends on it. */
function copyWith(route: RouteConfig, match: RouteMatch): RouteCopy {
  const limits = route.limits.map(({ otherwise, ...limit }) => {
    if (otherwise === undefined) return limit;

    const { pathMode } = otherwise.match;
    return { ...limit, otherwise: copyWith(otherwise, { ...match, pathMode }) };
  });
  return { ...route, match, limits };
}
