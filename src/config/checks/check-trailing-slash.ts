/** Finds paths such as `/api/`, which are a prefix in nginx, but only one path in Sluice. */
import type { FileShape, RouteShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { warner } from './validation-context.ts';

/** Whether a route distinguishes paths by their case and by a trailing slash. */
export function hasExactPaths({ upstream }: RouteShape, file: FileShape): boolean {
  return upstream !== undefined && file.upstreams.get(upstream)?.paths === 'exact';
}

/** Whether a pattern is one path with a trailing slash. The root path has no other spelling. */
export function hasTrailingSlash(pattern: string): boolean {
  return pattern !== '/' && pattern.endsWith('/') && !pattern.includes('*');
}

/**
 * Warns that the trailing slash of the setting at `path` has no effect.
 *
 * @param example the pattern that the hint corrects, such as `/api/`
 */
export function warnOfTrailingSlash(
  example: string,
  path: string,
  context: ValidationContext,
): void {
  const onePath = example.replace(/(?<!\/)\/+$/, '');
  const message = 'the trailing slash has no effect: this matches one path, and nothing below it';
  const hint = `write ${onePath}/* for the prefix, or ${onePath} for the one path`;
  warner(context, 'trailing-slash').atValue(path, message, hint);
}
