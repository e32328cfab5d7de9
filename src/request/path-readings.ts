/**
 * Finds what else a framework may serve for a path, such as `/login` for `/login.json`. Such a
 * reading is a loose spelling with its escapes in upper case, or a part of that spelling.
 */
import { loosePath } from '../core/text/patterns.ts';
import type { NormalPath } from './normalize-path.ts';
import { canonicalEscapes } from './normalize-path.ts';

/**
 * Parts of a path that frameworks ignore when they compare it with their routes. Escaped slashes
 * can surround them. The expressions take linear time.
 */
const IGNORED_PARTS = [
  // What follows the script in `/wp-login.php/x`. It comes first, because a request counts as its
  // last reading that has a route: `/index.php/login` counts as `/login`, not as `/index.php`.
  /(?<=\.php)(?:\/|%2F|%5C).*/,
  // The front controller in `/index.php/login`. Symfony also ignores it in `/index.phplogin`.
  /(?<=\/)[^/]+\.php(?:\/|%2F|%5C)*(?!\/|%2F|%5C|$)/,
  // The format in `/login.json`
  /(?<=[^/])\.[^./]*(?:\/(?:%2F|%5C)*)*$/,
  // A format with dots (Symfony)
  /(?<=\/[^./]+)\.[^/]*(?:\/(?:%2F|%5C)*)*$/,
];
/** Enough for each combination of the parts, in two spellings of the path. */
const MAX_READINGS = 2 * 2 ** IGNORED_PARTS.length;

/** Returns the loose spelling of a path in which a segment such as `;a` remains a segment. */
export function withNamelessSegments(path: string): string {
  return loosePath(path.replaceAll('/;', '/-;'));
}

/** Returns the loose spellings from which {@link addShorterReadings} starts. */
export function firstReadingsOf({ match, loose }: NormalPath): string[] {
  const received = loose?.match ?? match;
  const spellings = match.includes('/;') ? [received, withNamelessSegments(match)] : [received];
  return spellings.map(readingOf);
}

/** Adds the paths that result from removing one of the {@link IGNORED_PARTS}. */
export function addShorterReadings(readings: string[], path: string): void {
  for (const part of IGNORED_PARTS) {
    if (readings.length >= MAX_READINGS) return;
    const shorter = path.replace(part, '');
    if (!readings.includes(shorter)) readings.push(shorter);
  }
}

/** Returns every path that some upstream may take this path for, including its own spellings. */
export function allReadingsOf({ match, decoded, loose }: NormalPath): readonly string[] {
  const shortened = [...new Set([loose?.match ?? match, loose?.decoded ?? decoded])].map(readingOf);
  // The loop also visits the readings that it adds.
  for (const path of shortened) addShorterReadings(shortened, path);
  return [...new Set([match, decoded, ...shortened])];
}

function readingOf(looseSpelling: string): string {
  return looseSpelling.includes('%') ? canonicalEscapes(looseSpelling) : looseSpelling;
}

/** Whether all upstreams find the same segments in a path. */
export function hasPlainSegments({ match, decoded }: NormalPath): boolean {
  return match === decoded && !match.includes(';');
}
