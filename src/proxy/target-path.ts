/** Computes where a request goes: the path for the upstream, or the location of a redirect. */
import type { NormalizedRequest } from '../request/normalized-request.ts';
import type { Route } from './router.ts';

/**
 * The first segment of a path. Segments that the router ignores when it compares paths do not
 * count.
 */
const FIRST_SEGMENT = { loose: /^\/+(?:;[^/]*\/+)*[^/]+/, exact: /^\/+[^/]+/ };

/**
 * The path that the upstream receives, or to which a redirect leads. With `replacePrefix`, drops as
 * many segments as the pattern of the route has. Comparing them would not work, because patterns
 * match several spellings.
 */
export function targetPath(
  { forwardedPath }: NormalizedRequest,
  { match, replacePrefix }: Route,
): string {
  if (replacePrefix === undefined || forwardedPath === '*') return forwardedPath;
  const { path: pattern = '/*', paths } = match;
  let rest = forwardedPath;
  for (const segment of pattern.replace(/\/\*$/, '').split('/')) {
    if (segment !== '') rest = rest.replace(FIRST_SEGMENT[paths], '');
  }

  const path = replacePrefix.replace(/\/$/, '') + rest.replace(/^\/+/, '/');
  return path === '' ? '/' : path;
}

/**
 * The value of Location for a route with `redirect`. What the target omits is taken from the
 * request.
 */
export function redirectLocation(request: NormalizedRequest, route: Route): string {
  const { origin = '', path, query = request.search, fragment = '' } = route.redirect?.to ?? {};
  const kept = path ?? targetPath(request, route);
  return origin + (kept === '*' ? '/' : kept) + query + fragment;
}
