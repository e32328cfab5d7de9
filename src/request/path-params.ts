/** Reads the segments of a path that the pattern of a route names, such as `{tenant}`. */
import { detached } from '../base/text/detached.ts';
import type { PathMode } from '../base/text/patterns.ts';
import { loosePath } from '../base/text/patterns.ts';
import { percentDecoded } from '../base/text/percent-decoding.ts';
import { trimmed } from './credential-spellings.ts';
import { AmbiguousField } from './limited-request.ts';
import type { NormalPath } from './normalize-path.ts';
import { hasSlashInParameters, pathFor } from './normalize-path.ts';

/** The script that PHP frameworks ignore in a path, and its reading without a format. */
const FRONT_CONTROLLER = ['index.php', 'index'];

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
  const segment = segmentAt(path.match, indexIn(pattern, name));
  return segment === undefined || segment.includes(';') ? undefined : percentDecoded(segment);
}

/**
 * Returns the different values of a segment in the readings whose pattern has this name. They are
 * decoded, trimmed, and in the spelling of the key `path`. A key counts by the first value. Returns
 * an error if servers disagree about where the segment starts or ends.
 */
export function paramValuesOf(
  readings: readonly RoutedPath[],
  name: string,
): readonly string[] | AmbiguousField {
  const segments = new Set<string>();
  for (const { pattern, mode, path } of readings) {
    const index = indexIn(pattern, name);
    if (index === -1) continue;

    // Some servers split a path at `%2F` and drop segments such as `;a`. Others do neither.
    const counted = segmentAt(pathFor(mode, path).decoded, index) ?? '';
    const received = segmentAt(path.match, index) ?? '';
    const isSame = mode === 'loose' ? isLooseSpelling(counted, received) : counted === received;
    // After a front controller, the next segment counts, and that depends on the reading.
    const isShifted =
      mode === 'loose' && counted === FRONT_CONTROLLER[0] && hasSlashInParameters(path);
    if (!isSame || isShifted) {
      return new AmbiguousField(
        `A rate limit depends on the path parameter {${name}}. That ` +
          'parameter and the segments before it must not contain an escaped ' +
          'slash or a segment without a name, such as ";a".',
      );
    }
    segments.add(counted);
  }
  return withCountedValueFirst([...new Set(Array.from(segments, decodedValue))].map(detached));
}

/** A blank segment stays as it is, because an empty value would count as a missing key. */
function decodedValue(segment: string): string {
  const value = percentDecoded(segment);
  return trimmed(value) || value;
}

/**
 * Lets `/index.php/acme` count as `acme` on the route `/{tenant}/*`. This happens only if the
 * segment itself is `index.php`. An application without PHP reads `/report.php/x` as it was sent,
 * and `/index.php/acme/x` on `/{slug}/{tenant}/*`, too, so each `x` would earn a new quota.
 */
function withCountedValueFirst(values: readonly string[]): readonly string[] {
  if (values[0] !== FRONT_CONTROLLER[0]) return values;

  const counted = values.find((value) => !FRONT_CONTROLLER.includes(value));
  return counted === undefined ? values : [...new Set([counted, ...values])];
}

function isLooseSpelling(loose: string, segment: string): boolean {
  // The first comparison is much cheaper, and suffices for the readings of a path.
  return loose === segment.toLowerCase() || loose === loosePath(segment);
}

function segmentAt(path: string, index: number): string | undefined {
  return path.split('/', index + 1)[index];
}

/** Returns the position of `{name}` among the segments of a pattern, or -1. */
function indexIn(pattern: string | undefined, name: string): number {
  return pattern?.split('/').indexOf(`{${name}}`) ?? -1;
}
