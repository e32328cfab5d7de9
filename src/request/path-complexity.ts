/**
 * Finds the paths whose readings would take too long, before any of that work is done.
 *
 * Each step of normalization takes linear time, but the steps multiply. Escaping can triple the
 * length of a path, its dots give it up to 32 readings, and a reading with a hidden dot segment is
 * resolved in up to seven ways. A reading cannot be skipped, because it might match a limit. So
 * two bounds on the length apply to the whole path, and with it to routes and conditions alike.
 */
import { ESCAPE_LENGTH } from '../base/text/percent-encoding.ts';
import { mayHideDotSegment } from './path-readings.ts';
import { canonicalEscapes, removeDotSegments } from './path-rewrites.ts';

/** The longest path in escaped form. By default, nginx accepts no longer request line. */
const MAX_LENGTH = 8_192;
/**
 * Matches a path with more than four dots, semicolons and escapes in all. Other paths, such as
 * those that end in a JWT, are cheap at any length.
 */
const MANY_SPECIAL_CHARACTERS = /^(?:[^.;%]*[.;%]){5}/;
/** The longest path in escaped form that may hide a dot segment. */
const MAX_LENGTH_WITH_HIDDEN_DOTS = 512;

/** A received path of up to this length is within both bounds, even if every byte is escaped. */
export const MAX_UNCHECKED_LENGTH = Math.floor(MAX_LENGTH_WITH_HIDDEN_DOTS / ESCAPE_LENGTH);

/** Whether a received path, without its query, must be refused because of its cost. */
export function isTooComplex(path: string): boolean {
  const escaped = canonicalEscapes(path);
  if (escaped.length > MAX_LENGTH && MANY_SPECIAL_CHARACTERS.test(escaped)) return true;

  // Ordinary dot segments are cheap, because they are removed once, before there are readings.
  const resolved = removeDotSegments(escaped);
  return resolved.length > MAX_LENGTH_WITH_HIDDEN_DOTS && mayHideDotSegment(resolved);
}
