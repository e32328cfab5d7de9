/**
 * Validates the name of a time zone. `Intl` alone accepts too much: it reads `BST` as the time of
 * Bangladesh, and `EST` as the time of Panama, which has no daylight saving time.
 */
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';

const HINT = 'use a name such as Europe/Berlin or UTC';

/** Matches `BST` and `CEST`, but not the short names of zones, such as `Cuba` and `Japan`. */
const ABBREVIATION = /^(?!UTC$|GMT$)(?:[A-Z]{2,3}|[A-Z]{2}[SD]T)$/;

/** Calendar windows rely on offsets that are multiples of 15 minutes, and below 15 hours. */
const REAL_OFFSET = /^[+-](?:0\d|1[0-4]):(?:00|15|30|45)$/;

/** Reads a name of the IANA database, or an offset such as `+01:00`. Errors call it `shown`. */
export function readTimeZone(name: string, shown: string): ParseResult<string> {
  if (ABBREVIATION.test(name.toUpperCase())) {
    const message = `${shown} is an abbreviation, and many abbreviations are ambiguous`;
    return invalid('bad-text', message, HINT);
  }

  if (isTimeZone(name)) return { value: name };
  return invalid('bad-text', `${shown} is not a time zone`, HINT);
}

function isTimeZone(name: string): boolean {
  try {
    const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: name }).resolvedOptions();
    const isOffset = /^[+-]/.test(timeZone);
    return !isOffset || REAL_OFFSET.test(timeZone);
  } catch {
    return false;
  }
}
