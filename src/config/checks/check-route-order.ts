/**
 * Checks routes against the routes before them, because the first match applies. A route with lists
 * is checked as its copies, one for each host and path.
 */

import { ANY_SEGMENT } from '../../base/text/patterns.ts';
import { routeName } from '../config.ts';
import { isExactRedirect, matchesOf } from '../routes/route-copies.ts';
import type { FileShape, RouteShape } from '../schema/shapes.ts';
import { checkRedirectLoops } from './check-redirect-loops.ts';
import { hasTrailingSlash, warnOfTrailingSlash } from './check-trailing-slash.ts';
import type { CheckedRoute } from './route-table.ts';
import { RouteTable } from './route-table.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** A copy of a route, with the earlier copies that take all of its requests, if there are any. */
interface ComparedCopy {
  readonly copy: CheckedRoute;
  readonly shadowing: readonly CheckedRoute[];
}

const ORDER_HINT =
  'put the more specific route first; note that GET also matches HEAD, and that paths ' +
  'ignore case, trailing slashes and ;parameters unless the upstream has paths: exact';

/**
 * Reports duplicate names, unreachable routes and redirects that loop. Warns of paths that differ
 * only in spelling, and of trailing slashes that have no effect.
 */
export function checkRouteOrder(context: ValidationContext): void {
  const { file } = context;
  const indexByName = new Map<string, number>();
  const table = new RouteTable();

  for (const [index, written] of file.routes.entries()) {
    const name = routeName(written, index);
    const firstIndex = indexByName.get(name);
    if (firstIndex === undefined) indexByName.set(name, index);
    else reportDuplicateName(name, firstIndex, index, context);

    const compared: ComparedCopy[] = [];
    for (const copy of checkedCopiesOf(written, index, table.routes.length, file)) {
      const shadowing = table.shadowing(copy);
      if (shadowing.length === 0) checkSpelling(copy, table, context);
      compared.push({ copy, shadowing });
      table.add(copy);
    }
    checkReachable(index, compared, context);
  }

  for (const route of table.routes) checkTrailingSlash(route, table, context);
  checkRedirectLoops(table, context);
}

function checkTrailingSlash(
  route: CheckedRoute,
  allRoutes: RouteTable,
  context: ValidationContext,
): void {
  if (route.path === undefined || !hasTrailingSlash(route.path)) return;

  // The slash has an effect if it distinguishes two routes.
  if (route.mode === 'exact' || allRoutes.respellings(route).length > 0) return;

  const path = context.places.ofEntry(`routes/${route.index}/match/path`, route.pathIndex);
  const shown = context.places.show(path, route.path).replaceAll('"', '');
  warnOfTrailingSlash(shown, path, context);
}

function checkedCopiesOf(
  route: RouteShape,
  index: number,
  firstOrder: number,
  file: FileShape,
): CheckedRoute[] {
  const upstream = route.upstream === undefined ? undefined : file.upstreams.get(route.upstream);
  return matchesOf(route, upstream?.paths ?? 'loose').map((match, i) => ({
    order: firstOrder + i,
    index,
    pathIndex: route.match.pathPatterns?.indexOf(match.path ?? '') ?? 0,
    host: match.host,
    path: match.path,
    methods: match.methods,
    pattern: (match.path ?? '/*').replace(ANY_SEGMENT, '{}'),
    mode: match.pathMode,
    isExactRedirect: isExactRedirect(route, match),
  }));
}

function reportDuplicateName(
  name: string,
  first: number,
  second: number,
  context: ValidationContext,
): void {
  const { places } = context;
  // One of the two routes may have a default name, which has no position in the file.
  const index = places.written(`routes/${second}/name`) ? second : first;
  const path = `routes/${index}/name`;

  const message = `two routes are named ${places.show(path, name)}`;
  const hint =
    `rename route ${first + 1} or ${second + 1}; ` +
    'a route without a name is called route-<position>';
  reporter(context, 'duplicate-route').atValue(path, message, hint);
}

/**
 * Reports an unreachable route. If only a part of it is unreachable, reports each host or path that
 * gets no requests at all. It is not an error if an earlier route takes one pair of a host and a
 * path, just as it is not an error if it takes one of several methods.
 */
function checkReachable(
  index: number,
  compared: readonly ComparedCopy[],
  context: ValidationContext,
): void {
  const routePath = `routes/${index}`;
  if (compared.every(isShadowed)) {
    reportUnreachable(nameOf(index), routePath, compared, context);
    return;
  }

  for (const key of ['host', 'path'] as const) {
    const byEntry = Map.groupBy(compared, ({ copy }) => copy[key]);
    for (const [i, [entry, copies]] of [...byEntry].entries()) {
      if (entry === undefined || !copies.every(isShadowed)) continue;

      const path = `${routePath}/match/${key}/${i}`;
      const subject = `the ${key} ${context.places.show(path, entry)} of ${nameOf(index)}`;
      reportUnreachable(subject, path, copies, context);
    }
  }
}

function isShadowed({ shadowing }: ComparedCopy): boolean {
  return shadowing.length > 0;
}

function reportUnreachable(
  subject: string,
  path: string,
  copies: readonly ComparedCopy[],
  context: ValidationContext,
): void {
  const otherRoutes = copies.flatMap(({ copy, shadowing }) =>
    shadowing.map(({ index }) => index).filter((index) => index !== copy.index),
  );
  const names = [...new Set(otherRoutes)].sort((a, b) => a - b).map(nameOf);
  const isShadowedByItself = copies.some(({ copy, shadowing }) =>
    shadowing.some(({ index }) => index === copy.index),
  );
  if (isShadowedByItself) names.push('an earlier entry');

  const verb = names.length === 1 ? 'matches' : 'match';
  const message = `${subject} is unreachable: ${names.join(' and ')} always ${verb} first`;
  const hint = isShadowedByItself ? 'remove this entry' : ORDER_HINT;
  reporter(context, 'shadowed-route').atValue(path, message, hint);
}

function checkSpelling(
  route: CheckedRoute,
  earlierRoutes: RouteTable,
  context: ValidationContext,
): void {
  // A redirect to another spelling is meant to differ from the route of its target.
  if (route.isExactRedirect) return;
  const other = earlierRoutes.respellings(route).find((each) => !each.isExactRedirect);
  if (other === undefined) return;

  const { atValue } = warner(context, 'respelled-route');
  const entryPath = `routes/${route.index}/match/path/${route.pathIndex}`;
  const path = context.places.written(entryPath) ? entryPath : `routes/${route.index}`;
  const difference = 'differ only in case, trailing slashes or ;parameters';
  if (other.index === route.index) {
    const hint = 'remove one of them, because each path also matches the other spelling';
    atValue(path, `two paths of ${nameOf(route.index)} ${difference}`, hint);
    return;
  }

  const message = `the paths of ${nameOf(other.index)} and ${nameOf(route.index)} ${difference}`;
  const hint =
    'a request uses the route that matches its path exactly, or else the first route; remove ' +
    'one route, or set paths: exact for the upstreams';
  atValue(path, message, hint);
}

function nameOf(index: number): string {
  return `route ${index + 1}`;
}
