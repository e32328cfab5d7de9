/** Reads the segments of a path that the pattern of a route names, such as `{tenant}`. */
import { unescape as percentDecoded } from 'node:querystring';
import type { PathMode } from '../core/text/patterns.ts';
import { loosePath } from '../core/text/patterns.ts';
import { AmbiguousField } from './limited-request.ts';
import type { NormalPath } from './normalize-path.ts';
import { pathFor } from './normalize-path.ts';

/** A path together with the pattern of a route that matches it. */
export interface RoutedPath {
  readonly pattern: string | undefined;
  readonly mode: PathMode;
  readonly path: NormalPath;
}

/**
 * Returns the decoded segment with its case. It is `undefined` if the pattern lacks the name, or if
 * servers may read less than the whole segment.
 */
export function sentParamOf({ pattern, path }: RoutedPath, name: string): string | undefined {
  const segment = path.match.split('/')[indexIn(pattern, name)];
  return segment === undefined || segment.includes(';') ? undefined : percentDecoded(segment);
}

/**
 * Returns the decoded segment in the spelling of the key `path`, or `undefined` if the pattern has
 * no segment with this name.
 *
 * @throws AmbiguousField if servers disagree about where the segment starts or ends
 */
export function paramOf({ pattern, mode, path }: RoutedPath, name: string): string | undefined {
  const index = indexIn(pattern, name);
  if (index === -1) return undefined;

  // Some servers split a path at `%2F` and drop segments such as `;a`. Others do neither.
  const counted = pathFor(mode, path).decoded.split('/')[index] ?? '';
  const received = path.match.split('/')[index] ?? '';
  if (counted === (mode === 'loose' ? loosePath(received) : received)) {
    return percentDecoded(counted);
  }
  throw new AmbiguousField(
    `The path must have no escaped slash and no segment without a name up to the end of ` +
      `{${name}}: a rate limit depends on it.`,
  );
}

/** Returns the position of `{name}` among the segments of a pattern, or -1. */
function indexIn(pattern: string | undefined, name: string): number {
  return pattern?.split('/').indexOf(`{${name}}`) ?? -1;
}
