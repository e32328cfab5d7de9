/** Checks that each `param:<name>` of a limit is a segment in the paths of its routes. */

import type { KeySource } from '../config.ts';
import { formatPart } from '../keys/key-sources.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { RouteShape } from '../schema/shapes.ts';
import type { SourceUse } from './source-uses.ts';
import { sourceUsesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Reports params that routes lack, or have twice. */
export function checkParams(context: ValidationContext): void {
  const { file } = context;
  const patternsByLimit = new Map<string, string[]>();
  for (const { route } of writtenRoutes(file)) {
    const patterns = route.match.pathPatterns ?? ['/*'];
    for (const limit of limitsNamedBy(route)) {
      const known = patternsByLimit.get(limit);
      if (known === undefined) patternsByLimit.set(limit, [...patterns]);
      else known.push(...patterns);
    }
  }

  for (const [name, limit] of file.limits) {
    const patterns = patternsByLimit.get(name);
    if (patterns === undefined) continue;
    for (const use of sourceUsesOf(limit, context.places)) checkUse(use, patterns, context);
  }
}

function limitsNamedBy({ limits, usage = [] }: RouteShape): readonly string[] {
  return [...limits.map(({ name }) => name), ...usage];
}

function checkUse(
  { setting, path, part }: SourceUse,
  patterns: readonly string[],
  context: ValidationContext,
): void {
  const report = reporter(context, 'bad-param');
  for (const source of part) {
    if (source.kind !== 'param') continue;

    const segment = `{${source.name}}`;
    const repeating = patterns.find((pattern) => countIn(pattern, source) > 1);
    if (repeating !== undefined) {
      const message = `the path ${repeating} has ${segment} more than once`;
      report.atValue(path, message, 'give each segment its own name');
    } else if (patterns.every((pattern) => countIn(pattern, source) === 0)) {
      const message = `no route with this limit has ${segment} in its path`;
      report.atValue(path, message, `name a segment in match.path, such as /items/${segment}/*`);
      return;
    }
  }

  // Without a value for `except` or `fair`, the limit still applies.
  if (setting === 'except' || setting === 'fair') return;
  const lacking = patterns.find((pattern) =>
    part.every((source) => source.kind === 'param' && countIn(pattern, source) === 0),
  );
  if (lacking === undefined) return;

  const message = `requests on the route for ${lacking} never have ${formatPart(part)}`;
  report.atValue(
    path,
    message,
    'name the segment in match.path of that route, or remove the limit from the route',
  );
}

function countIn(pattern: string, param: KeySource & { readonly name: string }): number {
  return pattern.split('/').filter((segment) => segment === `{${param.name}}`).length;
}
