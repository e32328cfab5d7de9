/**
 * Normalizes paths, so that no alternative spelling bypasses a limit.
 *
 * Routes and limits use a path that is derived from the forwarded one, never from the received one.
 * Otherwise the upstream could interpret the path differently. A path has three spellings:
 *
 * - `forward`: sent to the upstream. Unreserved characters are decoded, dot segments removed (RFC
 *   3986, 5.2.4 and 6.2.2), and invalid bytes escaped. Repeated slashes stay. The proxy restores
 *   `%2E` and `%7E` where that is safe (`proxy/target-path.ts`).
 * - `match`: selects the route. Like `forward`, but all characters that are valid in a segment are
 *   decoded, all others escaped in upper case, and repeated slashes merged.
 * - `decoded`: the key of limits that count by path. Like `match`, but `%2F`, `%5C` and `\` are
 *   slashes, because some upstreams read them that way.
 *
 * Many frameworks ignore case, trailing slashes or `;parameters`. `loose` has the spellings for
 * upstreams that compare paths in this way.
 */
import type { PathMode } from '../base/text/patterns.ts';
import { looseAscii, loosePath } from '../base/text/patterns.ts';
import { PATH_PLAIN, UNRESERVED } from '../http/http-syntax.ts';
import {
  canonicalEscapes,
  decodeAndMergeSlashes,
  decodeUnreserved,
  mergeSlashes,
  removeDotSegments,
} from './path-rewrites.ts';

/** The spellings of one path, as the comment of this file describes them. */
export interface NormalPath {
  readonly forward: string;
  readonly match: string;
  readonly decoded: string;
  /** The spellings for loose mode. They are omitted if that mode makes no difference. */
  readonly loose: LoosePath | undefined;
  /** It is set only if the path has dot segments that some upstreams resolve and others do not. */
  readonly dots?: DotReadings;
  /** `forward` with the received `%2E` and `%7E`, if it had any and no segment was removed. */
  readonly escaped?: string;
}

/** The paths that upstreams serve if they treat dot segments differently than `decoded` does. */
export interface DotReadings {
  /** Django decodes `%2F` and resolves no dots, so `/admin%2F..%2Fx` is below `/admin/`. */
  readonly unresolved: DotReading | undefined;
  /** Servlet containers resolve `..;` and `.;`, so `/x/..;/admin` is `/admin`. */
  readonly resolved: readonly DotReading[];
}

/** A path as routes compare it in each mode. */
type DotReading = Readonly<Record<PathMode, string>>;

/** A path as upstreams in loose mode receive and interpret it. */
export interface LoosePath {
  /**
   * Has one leading slash, because `new URL(target, base)` and PHP's `parse_url` read the `x` of
   * `//x/login` as a host.
   */
  readonly forward: string;
  readonly match: string;
  readonly decoded: string;
  /** Some upstreams interpret it as another path, so limits could be bypassed. */
  readonly ambiguous: boolean;
}

const DOT = '.'.charCodeAt(0);
const SLASH = '/'.charCodeAt(0);
const ANY_SLASHES = /(?:\/|%2F|%5C)+/;
const DOTS_WITH_PARAMETERS = /\/\.\.?;/;
/** These two expressions start only at a slash, so that their time is linear. */
const SLASH_IN_NAME = /\/[^/;]*(?:%2F|%5C)/i;
const SLASH_IN_PARAMETERS = /\/[^/;]*;[^/]*(?:%2F|%5C)/i;
/** A dot segment that has parameters, or that an escaped slash delimits. */
export const HIDDEN_DOT_SEGMENT = /(?:\/|%2F|%5C)\.\.?(?:$|;|\/|%2F|%5C)/;

const ESCAPED_DOT_OR_TILDE = /%[27]E/i;
const UNRESERVED_WITHOUT_DOT_AND_TILDE = UNRESERVED.map((unreserved, code) =>
  '.~'.includes(String.fromCharCode(code)) ? 0 : unreserved,
);

/** Marks the characters in {@link SPELLING} that loose mode changes: upper case and `;`. */
const CHANGED_IF_LOOSE = 2;
/** By character code: 0 if a character must be escaped, 1 if it is plain, or the mark above. */
const SPELLING = PATH_PLAIN.map((plain, code) =>
  /[;A-Z]/.test(String.fromCharCode(code)) ? CHANGED_IF_LOOSE : plain,
);

/**
 * Computes the spellings of a received path.
 *
 * @param path begins with `/` and has no query; or `*`
 * @returns undefined if the path is invalid or ambiguous: it has an unescaped control character,
 *   `%00`, `%0A`, an invalid escape, a `#`, or escaped slashes next to dot segments that upstreams
 *   resolve differently
 */
export function normalizePath(path: string): NormalPath | undefined {
  const spelling = spellingOf(path);
  if (spelling === 'normal') return { forward: path, match: path, decoded: path, loose: undefined };
  if (spelling === 'loose') return withLoose(path, path, path);

  const unescaped = decodeUnreserved(path);
  if (unescaped === undefined) return undefined;

  const forward = removeDotSegments(unescaped);
  const canonical = canonicalEscapes(forward);
  // Equal spellings share one string, because a request keeps them for as long as it lasts.
  const normal = spellingsOf(forward, canonical === forward ? forward : canonical, loosePath);
  if (unescaped === path || forward !== unescaped || !ESCAPED_DOT_OR_TILDE.test(path))
    return normal;

  const escaped = decodeUnreserved(path, UNRESERVED_WITHOUT_DOT_AND_TILDE);
  return normal && escaped ? { ...normal, escaped } : normal;
}

/** Estimates the memory of the spellings of a path. Equal spellings usually share a string. */
export function spellingBytes(path: NormalPath): number {
  const { forward, match, decoded, loose, dots, escaped = '' } = path;
  // A path that needed no normalization is a part of the received target.
  if (loose === undefined) return 0;

  let bytes = forward.length + loose.match.length + escaped.length;
  if (match !== forward) bytes += match.length;
  if (loose.forward !== forward) bytes += loose.forward.length;
  if (decoded !== match) bytes += decoded.length + loose.decoded.length;
  if (dots === undefined) return bytes;

  for (const reading of [dots.unresolved, ...dots.resolved]) {
    if (reading !== undefined) bytes += reading.exact.length + reading.loose.length;
  }
  return bytes;
}

/**
 * Like {@link normalizePath}, for a reading from `path-readings.ts`. A path has dozens of readings,
 * and their characters are already in normal form, so this function does not decode them again.
 */
export function normalizeReading(reading: string): NormalPath | undefined {
  const resolved = removeDotSegments(reading);
  return spellingsOf(resolved, resolved, looseAscii);
}

/**
 * The fast path of {@link normalizeReading}, which does only what a comparison with patterns
 * needs. The reading must have no dot segments, and must come from a path that is not ambiguous.
 *
 * @param segments how many segments to decode. The spelling `decoded` may end after these
 *   segments. That is enough to read the `{id}` of a pattern, but not for the key `path`.
 */
export function normalizeStartOfReading(reading: string, segments: number): NormalPath {
  // The first result of `split` is the empty string before the leading slash.
  const decoded = hasHiddenSlash(reading)
    ? reading.split(ANY_SLASHES, 1 + segments).join('/')
    : reading;
  const looseMatch = looseAscii(reading);
  const loose = {
    forward: reading,
    match: looseMatch,
    decoded: decoded === reading ? looseMatch : looseAscii(decoded),
    ambiguous: false,
  };
  return { forward: reading, match: reading, decoded, loose };
}

function spellingsOf(
  forward: string,
  canonicalForward: string,
  toLoose: (path: string) => string,
): NormalPath | undefined {
  const match = mergeSlashes(canonicalForward);
  const decoded = hasHiddenSlash(match) ? decodeHiddenSlashes(canonicalForward) : match;
  if (decoded === undefined) return undefined;

  const path = withLoose(forward, match, decoded, toLoose);
  return HIDDEN_DOT_SEGMENT.test(match) ? { ...path, dots: dotReadingsOf(path, toLoose) } : path;
}

function dotReadingsOf(
  { forward, match, decoded }: NormalPath,
  toLoose: (path: string) => string,
): DotReadings {
  const inBothModes = (path: string): DotReading => ({ exact: path, loose: toLoose(path) });
  const unresolved = decodeAndMergeSlashes(match);
  // Tomcat finds parameters before it decodes a path, but a proxy in front of it may decode first.
  const withParameters = [forward, decoded].filter((path) => DOTS_WITH_PARAMETERS.test(path));
  return {
    unresolved: unresolved === decoded ? undefined : inBothModes(unresolved),
    resolved: [...new Set(withParameters.map(servletPathOf))].map(inBothModes),
  };
}

/** Removes parameters, merges slashes and resolves dot segments, in the order of Tomcat. */
function servletPathOf(path: string): string {
  return canonicalEscapes(removeDotSegments(mergeSlashes(path.replace(/;[^/]*/g, ''))));
}

/** The spellings for an upstream in this mode. */
export function pathFor(
  mode: PathMode,
  path: NormalPath,
): Pick<NormalPath, 'forward' | 'match' | 'decoded'> {
  if (mode === 'exact' || path.loose === undefined) return path;
  return { forward: path.loose.forward, match: path.match, decoded: path.loose.decoded };
}

/**
 * Whether the spelling `match` of a path has an escaped control character. Frameworks that trim
 * segments read `/login%09` as `/login`.
 */
export function hasControlCharacter(match: string): boolean {
  return /%(?:[01]|7F)/.test(match);
}

function withLoose(
  forward: string,
  match: string,
  decoded: string,
  toLoose = loosePath,
): NormalPath {
  const looseMatch = toLoose(match);
  const loose = {
    forward: forward.startsWith('//') ? forward.replace(/^\/+/, '/') : forward,
    match: looseMatch,
    decoded: decoded === match ? looseMatch : toLoose(decoded),
    ambiguous:
      forward.includes('\\') ||
      hasControlCharacter(match) ||
      hasAmbiguousParameters(forward, match, decoded),
  };
  return { forward, match, decoded, loose };
}

/**
 * Servlet containers remove `;parameters` before they resolve dot segments and decode escapes;
 * others do so afterwards or never. Some upstreams therefore read `/x/..;/login` as `/login`.
 *
 * With an escaped slash, the order gives a path two readings, which are its loose spellings `match`
 * and `decoded`. The path is ambiguous if it may have more readings than these two.
 */
function hasAmbiguousParameters(forward: string, match: string, decoded: string): boolean {
  if (!match.includes(';')) return false;
  if (!hasHiddenSlash(match)) return DOTS_WITH_PARAMETERS.test(match);

  // Some upstreams drop a segment without a name, such as `;a`, and others keep it.
  if (HIDDEN_DOT_SEGMENT.test(match) || decoded.includes('/;')) return true;
  if (!SLASH_IN_PARAMETERS.test(match)) return false;

  // An upstream could split the path at some escaped slashes, and drop the others as parameters.
  const hasBothKinds = match.includes('%2F') && match.includes('%5C');
  const isInBothPlaces = (path: string): boolean =>
    SLASH_IN_NAME.test(path) && SLASH_IN_PARAMETERS.test(path);
  // `%3B` starts parameters in `match`, but not for a servlet container.
  return hasBothKinds || isInBothPlaces(match) || isInBothPlaces(forward);
}

/**
 * Whether `;parameters` contain an escaped slash, as in Angular's `/login;returnPath=%2Ftrack`.
 * Upstreams serve either `/login` or `/login/track`.
 */
export function hasSlashInParameters({ match, decoded }: NormalPath): boolean {
  return match !== decoded && match.includes(';') && SLASH_IN_PARAMETERS.test(match);
}

/**
 * A fast check for common paths. `normal`: all spellings are equal. `loose`: only the spellings for
 * loose mode differ. `other`: the path needs to be normalized.
 */
function spellingOf(path: string): 'normal' | 'loose' | 'other' {
  const length = path.length;
  let spelling: 'normal' | 'loose' = 'normal';
  let afterSlash = false;
  for (let i = 0; i < length; i++) {
    const c = path.charCodeAt(i);
    if (c === SLASH) {
      if (afterSlash) return 'other';
      afterSlash = true;
    } else {
      const plain = SPELLING[c];
      if (!plain || (afterSlash && c === DOT)) return 'other';
      if (plain === CHANGED_IF_LOOSE) spelling = 'loose';
      afterSlash = false;
    }
  }
  return afterSlash && length > 1 ? 'loose' : spelling;
}

function hasHiddenSlash(canonicalPath: string): boolean {
  // In a path that is full of escapes, `includes` is several times slower.
  return /%2F|%5C/.test(canonicalPath);
}

const HIDDEN_SLASH = /%2F|%5C/g;

/**
 * Replaces escaped slashes and backslashes by slashes. If this creates dot segments, the result
 * depends on the order in which an upstream decodes, merges slashes and resolves segments. Returns
 * undefined unless every order has the same result.
 */
function decodeHiddenSlashes(path: string): string | undefined {
  const unresolved = decodeAndMergeSlashes(path);
  if (!HIDDEN_DOT_SEGMENT.test(path)) return unresolved;

  const plain = path.replace(HIDDEN_SLASH, '/');
  const decoded = mergeSlashes(removeDotSegments(plain));
  if (decoded === unresolved) return decoded;

  const bothKinds = path.includes('%2F') && path.includes('%5C');
  const partlyDecoded = bothKinds ? [path.replaceAll('%2F', '/'), path.replaceAll('%5C', '/')] : [];
  const orders = [plain, ...partlyDecoded].flatMap((reading) => [reading, mergeSlashes(reading)]);
  // `plain` has been resolved above. Most paths have no other order.
  const agrees = (order: string): boolean =>
    order === plain || decodeAndMergeSlashes(removeDotSegments(order)) === decoded;
  return orders.every(agrees) ? decoded : undefined;
}
