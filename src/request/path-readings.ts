/**
 * Finds what else a framework may serve for a path, such as `/login` for `/login.json`. Such a
 * reading is a loose spelling with its escapes in upper case, or a part of that spelling.
 */
import { loosePath } from '../base/text/patterns.ts';
import type { NormalPath } from './normalize-path.ts';
import { hasSlashInParameters } from './normalize-path.ts';
import { canonicalEscapes } from './path-rewrites.ts';
import { rememberedLast } from './remembered.ts';

/**
 * Each function removes a part that frameworks ignore when they compare a path with their routes.
 * Escaped slashes can surround the parts. The functions run for each reading of a path, so they
 * search for a literal first: an expression that starts with a lookbehind is much slower.
 *
 * If a new function can create a dot segment, extend {@link POSSIBLE_DOT_SEGMENT}.
 */
const IGNORED_PARTS = [
  // This part comes first, because a request counts as its last reading that has a route:
  // `/index.php/login` counts as `/login`, not as `/index.php`.
  withoutPathInfo,
  withoutFrontController,
  withoutFormat,
  withoutDottedFormat,
];
/** Enough for each combination of the parts, in one spelling of the path. */
const READINGS_PER_SPELLING = 2 ** IGNORED_PARTS.length;

/** The paths of files that pages load, such as styles, scripts, images and fonts. */
const ASSET = /\.(?:css|m?js|map|ico|svg|png|jpe?g|gif|webp|avif|woff2?|ttf)$/;

/** Matches a dot segment, or a name that starts with two dots, after a slash or after `.php`. */
const POSSIBLE_DOT_SEGMENT = /(?:\/|%2F|%5C|\.php)\.(?:$|[.;/]|%2F|%5C)/i;

/**
 * Whether a path with canonical escapes, or any of its readings, may have a dot segment. Removing
 * an ignored part can create one: `/..json` is read as `/.`, and `/a.php../b` as `/../b`. If the
 * result is false, no reading needs to be searched for dot segments.
 */
export function mayHideDotSegment(path: string): boolean {
  return POSSIBLE_DOT_SEGMENT.test(path);
}

/**
 * Returns the loose spelling of a path in which a segment such as `;a` remains a segment. The
 * router needs the result twice for one request.
 */
export const withNamelessSegments = rememberedLast((path: string): string =>
  loosePath(path.replaceAll('/;', '/-;')),
);

/** Returns the loose spellings from which {@link addShorterReadings} starts. */
export function firstReadingsOf(path: NormalPath): string[] {
  const { match, loose } = path;
  const spellings = [loose?.match ?? match];
  // A path that has both of these parts is ambiguous, and gets no readings.
  if (match.includes('/;')) spellings.push(withNamelessSegments(match));
  else if (loose !== undefined && hasSlashInParameters(path)) spellings.push(loose.decoded);
  return spellings.map(readingOf);
}

/**
 * Adds the paths that result from removing one of the {@link IGNORED_PARTS}.
 *
 * @param path one of the `readings`
 * @param spellings the most spellings from which `readings` has started, which bounds its length
 */
export function addShorterReadings(readings: string[], path: string, spellings = 2): void {
  // Each of the parts has a dot, and the shortest reading of a path usually has none.
  if (!path.includes('.')) return;

  for (const withoutPart of IGNORED_PARTS) {
    if (readings.length >= spellings * READINGS_PER_SPELLING) return;
    const shorter = withoutPart(path);
    if (!readings.includes(shorter)) readings.push(shorter);
  }
}

/** Returns every path that some upstream may take this path for, including its own spellings. */
export function allReadingsOf({ match, decoded, loose, dots }: NormalPath): readonly string[] {
  const shortened = [...new Set([loose?.match ?? match, loose?.decoded ?? decoded])].map(readingOf);
  // The loop also visits the readings that it adds.
  for (const path of shortened) addShorterReadings(shortened, path);

  // This spelling has its own bound, so that padding cannot use it to displace other readings.
  const unresolved = dots?.unresolved === undefined ? [] : [readingOf(dots.unresolved.loose)];
  for (const path of unresolved) addShorterReadings(unresolved, path, 1);

  const resolved = dots?.resolved.map((path) => readingOf(path.loose)) ?? [];
  return [...new Set([match, decoded, ...shortened, ...unresolved, ...resolved])];
}

/** Whether a request looks like one with which a page loads a script, a style or an image. */
export function loadsAsset(method: string, { match, loose }: NormalPath): boolean {
  return (method === 'GET' || method === 'HEAD') && ASSET.test(loose?.match ?? match);
}

/**
 * Whether a request loads an asset whose readings lack nothing but its suffix. `/vendor.js` is such
 * a file, which lies next to `/vendor/`. `/vendor.php/x.js` is not, because it runs a script.
 */
export function loadsPlainAsset(method: string, path: NormalPath): boolean {
  return loadsAsset(method, path) && hasPlainSegments(path) && !/\.php/i.test(path.match);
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
  const slash = path.indexOf('/', script);
  // The name of the script extends to the last `.php` of its segment that does not end the path:
  // `/a.phpb.php` is read as `/b.php`. The search above has shown that there is such a `.php`.
  const last = path.lastIndexOf('.php', slash === -1 ? path.length : slash);
  const rest = afterScript(path, last) || afterScript(path, path.lastIndexOf('.php', last - 1));
  return path.slice(0, start) + rest;
}

/** Returns what follows the `.php` at an index, without leading slashes. */
function afterScript(path: string, index: number): string {
  return path.slice(index + '.php'.length).replace(/^(?:\/|%2F|%5C)+/, '');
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
