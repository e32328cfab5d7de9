/** Checks that each `param:<name>` of a limit is a segment in the paths of its routes. */
import type { KeySource } from '../config.ts';
import { routeName } from '../config.ts';
import { formatPart } from '../key-sources.ts';
import type { RouteShape } from '../schema.ts';
import type { SourceUse } from './source-uses.ts';
import { sourceUsesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** A route that uses a limit. */
interface UsingRoute {
  readonly name: string;
  readonly segments: readonly string[];
}

/** Reports params that routes lack, or have twice. */
export function checkParams(context: ValidationContext): void {
  const { routes, limits } = context.file;
  const routesByLimit = new Map<string, UsingRoute[]>();
  for (const [index, route] of routes.entries()) {
    const using = { name: routeName(route, index), segments: route.match.path?.split('/') ?? [] };
    for (const limit of limitsNamedBy(route)) {
      const known = routesByLimit.get(limit);
      if (known === undefined) routesByLimit.set(limit, [using]);
      else known.push(using);
    }
  }

  for (const [name, limit] of limits) {
    const using = routesByLimit.get(name);
    if (using === undefined) continue;
    for (const use of sourceUsesOf(limit)) checkUse(use, using, context);
  }
}

function limitsNamedBy({ limits, usage = [] }: RouteShape): readonly string[] {
  return [...limits.map(({ name }) => name), ...usage];
}

function checkUse(
  { setting, path, part }: SourceUse,
  routes: readonly UsingRoute[],
  context: ValidationContext,
): void {
  const report = reporter(context, 'bad-param');
  for (const source of part) {
    if (source.kind !== 'param') continue;

    const segment = `{${source.name}}`;
    const repeating = routes.find((route) => countIn(route, source) > 1);
    if (repeating !== undefined) {
      const message = `the path of route ${repeating.name} has ${segment} more than once`;
      report.atValue(path, message, 'give each segment its own name');
    } else if (routes.every((route) => countIn(route, source) === 0)) {
      const message = `no route with this limit has ${segment} in its path`;
      report.atValue(path, message, `name a segment in match.path, such as /items/${segment}/*`);
      return;
    }
  }

  // Without a value for `except` or `fair`, the limit still applies.
  if (setting === 'except' || setting === 'fair') return;
  const lacking = routes.find((route) =>
    part.every((source) => source.kind === 'param' && countIn(route, source) === 0),
  );
  if (lacking === undefined) return;

  const message = `requests of route ${lacking.name} never have ${formatPart(part)}`;
  report.atValue(path, message, 'name the segment in its match.path, or remove the limit from it');
}

function countIn({ segments }: UsingRoute, param: KeySource & { readonly name: string }): number {
  return segments.filter((segment) => segment === `{${param.name}}`).length;
}
