/**
 * Finds what else a framework may serve for a path, such as `/login` for `/login.json`. Such a
 * reading is a loose spelling with its escapes in upper case, or a part of that spelling.
 */
import { loosePath } from '../core/text/patterns.ts';
import type { NormalPath } from './normalize-path.ts';
import { canonicalEscapes } from './normalize-path.ts';

/**
 * Each function removes a part that frameworks ignore when they compare a path with their routes.
 * Escaped slashes can surround the parts. The functions run for each reading of a path, so they
 * search for a literal first: an expression that starts with a lookbehind is much slower.
 */
const IGNORED_PARTS = [
  // This part comes first, because a request counts as its last reading that has a route:
  // `/index.php/login` counts as `/login`, not as `/index.php`.
  withoutPathInfo,
  withoutFrontController,
  withoutFormat,
  withoutDottedFormat,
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
  for (const withoutPart of IGNORED_PARTS) {
    if (readings.length >= MAX_READINGS) return;
    const shorter = withoutPart(path);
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

/** Removes what follows the script in `/wp-login.php/x`. */
function withoutPathInfo(path: string): string {
  const script = path.search(/\.php(?:\/|%2F|%5C)/);
  return script === -1 ? path : path.slice(0, script + '.php'.length);
}

/** Removes the script from `/index.php/login`. Symfony also ignores it in `/index.phplogin`. */
function withoutFrontController(path: string): string {
  const script = path.search(/\.php(?<!\/\.php)(?:\/|%2F|%5C)*(?!\/|%2F|%5C|$)/);
  if (script === -1) return path;

  const start = path.lastIndexOf('/', script) + 1;
  const rest = path.slice(start).replace(/^[^/]+\.php(?:\/|%2F|%5C)*(?!\/|%2F|%5C|$)/, '');
  return path.slice(0, start) + rest;
}

/** Removes the format from `/login.json`. */
function withoutFormat(path: string): string {
  return withoutFormatAt(path, path.lastIndexOf('.'));
}

/** Removes a format that has dots, as Symfony does for `/login.tar.gz`. */
function withoutDottedFormat(path: string): string {
  const lastDot = path.lastIndexOf('.');
  if (lastDot === -1) return path;
  return withoutFormatAt(path, path.indexOf('.', path.lastIndexOf('/', lastDot)));
}

/** Ends a path before a dot, if the dot follows a name and only slashes follow its segment. */
function withoutFormatAt(path: string, dot: number): string {
  if (dot < 1 || path[dot - 1] === '/') return path;

  const slash = path.indexOf('/', dot);
  const isLastSegment = slash === -1 || /^(?:\/|%2F|%5C)*$/.test(path.slice(slash));
  return isLastSegment ? path.slice(0, dot) : path;
}
