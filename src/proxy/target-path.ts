/** Computes where a request goes: the path for the upstream, or the location of a redirect. */

import { percentDecoded } from '../base/text/percent-decoding.ts';
import type { NormalPath } from '../request/normalize-path.ts';
import { HIDDEN_DOT_SEGMENT } from '../request/normalize-path.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import { allReadingsOf, mayHideDotSegment } from '../request/path-readings.ts';
import type { Route } from './router.ts';

/**
 * The first segment of a path. Segments that the router ignores when it compares paths do not
 * count.
 */
const FIRST_SEGMENT = { loose: /^\/+(?:;[^/]*\/+)*[^/]+/, exact: /^\/+[^/]+/ };

const ESCAPES = Object.entries({ '.': /%2E/gi, '~': /%7E/gi });

/**
 * Rails takes all of `x%2Ex%2Ex` in `/a.csv.x%2Ex%2Ex` for a format. The number of readings is
 * bounded, so enough of these dots would hide `/a.csv` from its limits.
 */
const PADDED_FORMAT = /\.[^/.]*%2E[^/.]*%2E/i;

/**
 * The path that the upstream receives, or to which a redirect leads. With `replacePrefix`, drops as
 * many segments as the pattern of the route has. Comparing them would not work, because patterns
 * match several spellings.
 *
 * @param use a path that is `compared` or priced never has `%2E` or `%7E`
 */
export function targetPath(
  request: NormalizedRequest,
  route: Route,
  use: 'sent' | 'compared' = 'sent',
): string {
  const { match, replacePrefix } = route;
  const hasEscapes = request.spellings.escaped !== undefined && use === 'sent';
  const forwardedPath = hasEscapes ? withSafeEscapes(request, route) : request.forwardedPath;
  if (replacePrefix === undefined || forwardedPath === '*') return forwardedPath;
  const { path: pattern = '/*', pathMode } = match;
  let rest = forwardedPath;
  for (const segment of pattern.replace(/\/\*$/, '').split('/')) {
    if (segment !== '') rest = rest.replace(FIRST_SEGMENT[pathMode], '');
  }

  const path = replacePrefix.replace(/\/$/, '') + rest.replace(/^\/+/, '/');
  return path === '' ? '/' : path;
}

/**
 * Restores `%2E` and `%7E`, because Rails reads `/users/ann.lee` as the user `ann` with a format.
 *
 * A character stays decoded if the request fits a route, `except` or override that contains it.
 * Express compares paths before it decodes them, so `/robots%2Etxt` would run the handler of
 * `/:page` with the limits of `/robots.txt`.
 */
function withSafeEscapes(request: NormalizedRequest, { match, limits }: Route): string {
  let path = request.escapedPath;
  const isAmbiguous = PADDED_FORMAT.test(path) || hasReadingWithDotSegment(request.spellings);
  if (isAmbiguous) return request.forwardedPath;

  const pattern = percentDecoded(match.path ?? '/*');
  for (const [character, escaped] of ESCAPES) {
    if (pattern.includes(character) || limits.composition.exceptsPathWith(character, request))
      path = path.replace(escaped, character);
  }
  return path;
}

function hasReadingWithDotSegment(path: NormalPath): boolean {
  if (!mayHideDotSegment(path.match)) return false;
  return allReadingsOf(path).some((reading) => HIDDEN_DOT_SEGMENT.test(reading));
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
