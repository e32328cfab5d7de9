/**
 * Compiles one entry of `match` or `except`. The value is read like a key with one part, and the
 * patterns are those of overrides.
 *
 * Both settings err towards limiting. If upstreams may take a value for several others, `match`
 * holds if any of them matches, and `except` only if the value matches as it was sent.
 */
import { unescape as percentDecoded } from 'node:querystring';
import type { ConditionEntry } from '../../config/conditions.ts';
import type { KeySource } from '../../config/config.ts';
import { IPV6_BITS } from '../../core/network/ip-address.ts';
import { compileGlob } from '../../core/text/patterns.ts';
import { possibleKeys } from '../../request/authorization.ts';
import { folded } from '../../request/body/json-fields.ts';
import { isAuthorization } from '../../request/credential-sources.ts';
import { KeyReader } from '../../request/keys/key.ts';
import { hasHash } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { Identity, LimitedRequest } from '../../request/limited-request.ts';
import type { NormalPath } from '../../request/normalize-path.ts';
import { normalizePath } from '../../request/normalize-path.ts';
import { allReadingsOf, hasPlainSegments } from '../../request/path-readings.ts';
import type { OverrideLookup } from '../overrides.ts';
import { overrideLookup } from '../overrides.ts';
import { isTypedPattern, typedPatternsOf } from './typed-patterns.ts';

/**
 * Returns whether an entry holds for a request.
 *
 * @throws AmbiguousField if the application could read another value than the limit
 */
export type EntryTest = (request: LimitedRequest, identity: Identity) => boolean;

/** The sources for which {@link otherReadingsOf} can find something, besides `Authorization`. */
const KINDS_WITH_READINGS: ReadonlySet<string> = new Set(['path', 'method', 'param']);

/** Compiles an entry of `match`, which ignores case. */
export function matchTest({ part, patterns }: ConditionEntry): EntryTest {
  const reader = new KeyReader([part], IPV6_BITS);
  const matchesKey = keyMatcher(patterns, reader);
  const normalized = patterns.map((each) => reader.normalize(each));
  const matchesFolded = anyGlob(normalized.map(foldedText));
  const matchesTyped = anyTypedPattern(normalized);
  const hasReadings = part.some(
    (each) => KINDS_WITH_READINGS.has(each.kind) || isAuthorization(each),
  );
  const matches = (text: string, clientIp: string): boolean =>
    matchesKey(text, clientIp) || matchesFolded(foldedText(text)) || matchesTyped(text);

  return (request, identity) => {
    const text = reader.read(request, identity);
    if (text === undefined) return false;
    if (matches(text, request.clientIp)) return true;
    if (!hasReadings) return false;

    const [source] = reader.sourcesOf(request, identity);
    const readings = otherReadingsOf(source, request).map((reading) => tagIn(text) + reading);
    if (reader.hasSchemes) readings.push(reader.bare(text), reader.withBearer(text));
    return readings.some((reading) => matches(reading, request.clientIp));
  };
}

/** Compiles an entry of `except`, which respects case. */
export function exceptTest({ part, patterns }: ConditionEntry): EntryTest {
  const reader = new KeyReader([part], IPV6_BITS);
  const matchesKey = keyMatcher(patterns, reader);
  const matchesHash = keyMatcher(patterns.filter(hasHash), reader);
  const matchesAsSent = anyGlob(patterns.map((each) => percentDecoded(each)));

  return (request, identity) => {
    const text = reader.read(request, identity);
    if (text === undefined) return false;

    // Keys have paths and fields of the body without their case.
    const [source] = reader.sourcesOf(request, identity);
    if (source?.kind === 'path') {
      const path = pathOf(request);
      if (path === undefined || !hasPlainSegments(path)) return false;
      return matchesAsSent(tagIn(text) + percentDecoded(path.match));
    }
    if (source?.kind === 'param') {
      const value = request.sentParam(source.name);
      return value !== undefined && matchesAsSent(tagIn(text) + value);
    }
    if (source?.kind === 'body') {
      // A query parameter never fulfills `except`: the application may read only the body.
      const value = request.body?.exactField(source.name);
      return value !== undefined && (matchesAsSent(tagIn(text) + value) || matchesHash(text));
    }
    return matchesKey(text, request.clientIp);
  };
}

function keyMatcher(patterns: readonly string[], reader: KeyReader): OverrideLookup<boolean> {
  const rules = patterns.map((pattern) => ({ pattern: reader.normalize(pattern), value: true }));
  return overrideLookup(rules, false, reader);
}

function anyGlob(patterns: readonly string[]): (text: string) => boolean {
  const globs = patterns.map(compileGlob);
  return (text) => globs.some((matches) => matches(text));
}

/**
 * Compiles the patterns that are integers or booleans. A value can be long, so it is converted only
 * once, however many patterns there are.
 */
function anyTypedPattern(patterns: readonly string[]): (text: string) => boolean {
  const plainValueIn = (text: string): string => foldedText(text.slice(tagIn(text).length));
  const typed = patterns.filter((pattern) => isTypedPattern(plainValueIn(pattern)));
  if (typed.length === 0) return () => false;

  const wanted = new Set(typed.map((pattern) => tagIn(pattern) + plainValueIn(pattern)));
  return (text) =>
    typedPatternsOf(plainValueIn(text)).some((each) => wanted.has(tagIn(text) + each));
}

/** Decodes the text of a key before it removes the case, because `É` and `é` have other escapes. */
function foldedText(text: string): string {
  return folded(percentDecoded(text));
}

/** Returns the tag at the start of the text of a key, such as `path=`, or '' if it has none. */
function tagIn(text: string): string {
  return text.slice(0, text.indexOf('=') + 1);
}

/** Returns the values that applications may see in place of the value of a source. */
function otherReadingsOf(
  source: KeySource | undefined,
  request: LimitedRequest,
): readonly string[] {
  if (source?.kind === 'param') return request.paramValues(source.name).map(escapeValue);
  if (source?.kind === 'header' && isAuthorization(source)) {
    return possibleKeys(request.header(source.name) ?? '').map(escapeValue);
  }
  // Applications handle HEAD like GET (RFC 9110, 9.3.2).
  if (source?.kind === 'method') return request.method === 'HEAD' ? ['GET'] : [];

  const path = source?.kind === 'path' ? pathOf(request) : undefined;
  if (path === undefined) return [];
  return allReadingsOf(path).flatMap((reading) => [reading, `${reading}/`]);
}

function pathOf(request: LimitedRequest): NormalPath | undefined {
  return normalizePath(request.forwardedPath ?? request.path);
}
