/**
 * Compiles one entry of `match` or `except`. Values are spelled like a key with one part, and the
 * patterns are those of overrides.
 *
 * Both settings err towards limiting, and reject no request. `match` holds if any value that an
 * upstream could read matches, or if a value has not been read. `except` holds only if the request
 * has the field once, and the value matches as it was sent. Any value of a claim that is a list
 * satisfies both settings, because the issuer has signed each value.
 */
import assert from 'node:assert/strict';
import { IPV6_BITS } from '../../base/network/ip-address.ts';
import { GlobIndex } from '../../base/text/glob-index.ts';
import { compileGlob } from '../../base/text/patterns.ts';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import type { KeySource } from '../../config/config.ts';
import { isCredential } from '../../config/keys/key-sources.ts';
import type { ConditionEntry } from '../../config/limits/conditions.ts';
import { possibleKeys } from '../../request/authorization.ts';
import { MAX_CONDITION_VALUES } from '../../request/body/field-values.ts';
import { MAX_TEXT } from '../../request/body/json-tokens.ts';
import { isAuthorization, withoutBearer } from '../../request/credential-sources.ts';
import { folded } from '../../request/folded.ts';
import type { EncodedHasher } from '../../request/keys/key.ts';
import { KeyReader } from '../../request/keys/key.ts';
import { hasHash } from '../../request/keys/key-hash.ts';
import { claimValuesOf, readerOf } from '../../request/keys/key-sources.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import { issuedKeysOf } from '../../request/keys/token-keys.ts';
import { mayContainToken } from '../../request/keys/token-spellings.ts';
import type { Identity, LimitedRequest, SentField } from '../../request/limited-request.ts';
import { AmbiguousField } from '../../request/limited-request.ts';
import { loadsPlainAsset } from '../../request/path-readings.ts';
import type { OverrideLookup } from '../plans/overrides.ts';
import { namesBearer, overrideLookup } from '../plans/overrides.ts';
import type { ComparedText } from './path-texts.ts';
import { foldedText, PathTexts, withOneSigma } from './path-texts.ts';
import type { TextsReader } from './shared-texts.ts';
import { sharedReader } from './shared-texts.ts';
import { isTypedPattern, typedPatternsOf } from './typed-patterns.ts';

/** Returns whether an entry holds for a request. */
export type EntryTest = (request: LimitedRequest, identity: Identity) => boolean;

/** Matches the escapes of `!`, `^`, `|` and `~`. Patterns may need them, but keys have none. */
const ESCAPED_OPERATOR = /%(?:21|5E|7[CE])/gi;

const SENT_KINDS: ReadonlySet<string> = new Set(['header', 'cookie', 'query', 'body']);

/**
 * Compiles an entry of `match`, which ignores case. A claim has a source for each issuer.
 *
 * @param isDeny whether the limit has `deny`, with which `/vendor/*` does not cover `/vendor.js`
 */
export function matchTest(
  { part, patterns }: ConditionEntry,
  isDeny: boolean,
  hashInUse?: EncodedHasher,
): EntryTest {
  const tests = part.map((source): EntryTest => {
    const reader = new KeyReader([[source]], IPV6_BITS, false, {}, hashInUse);
    const closesPaths = isDeny && source.kind === 'path';
    const read = closesPaths ? deniedPathsOf : textsReaderOf(source, reader);
    const textsOf =
      isSentField(source) || source.kind === 'jwt' ? sharedReader(source, read) : read;
    const matchesKey = keyMatcher(keyPatternsOf(source, patterns, reader), reader);
    const foldedPatterns = patterns.map((each) => foldedText(reader.normalizePattern(each)));
    const matchesFolded = anyGlob(foldedPatterns);
    const matchesTyped = anyTypedPattern(foldedPatterns);
    const mayNameToken = patterns.some((each) => hasHash(each) || mayContainToken(each));
    const matches = ({ text, plain }: ComparedText, clientIp: string): boolean =>
      matchesKey(text, clientIp) ||
      matchesFolded(plain) ||
      matchesTyped(plain) ||
      (mayNameToken && issuedKeysOf(text, reader).some((key) => matchesKey(key, clientIp)));

    return (request, identity) =>
      textsOf(request, identity)?.some((text) => matches(text, request.clientIp)) ?? true;
  });
  return (request, identity) =>
    tests.some((test) => unlessAmbiguous(test, request, identity) ?? true);
}

/** Extends the test of an entry's patterns to the IP addresses in its files. */
export function withFiles({ files }: ConditionEntry, test: EntryTest): EntryTest {
  if (files.length === 0) return test;
  return (request, identity) =>
    request.addressFiles?.contains(files, request.clientIp) === true || test(request, identity);
}

/** Compiles an entry of `except`, which respects case. */
export function exceptTest(
  { part, patterns }: ConditionEntry,
  hashInUse?: EncodedHasher,
): EntryTest {
  const [source] = part;
  assert(source !== undefined, 'an entry of except has one source');
  const reader = new KeyReader([part], IPV6_BITS, false, {}, hashInUse);
  const literals = patterns.map((each) => each.replace(ESCAPED_OPERATOR, decodeURIComponent));
  const matchesKey = keyMatcher(literals, reader);
  const matchesHash = keyMatcher(patterns.filter(hasHash), reader);
  const matchesAsSent = anyGlob(patterns.map((each) => percentDecoded(each)));

  // Keys have `OTHER` in place of an unknown method, and no value for a claim that is a list.
  if (source.kind === 'method') return ({ method }) => matchesAsSent(method);
  if (source.kind === 'jwt') {
    return ({ clientIp }, identity) =>
      claimValuesOf(source, identity).some((value) => matchesKey(escapeValue(value), clientIp));
  }

  const test: EntryTest = (request, identity) => {
    // Keys have paths and fields of the body without their case.
    if (source.kind === 'body') {
      const value = exactFieldOf(request, source.name);
      if (!value) return false;
      return matchesAsSent(value) || matchesHash(escapeValue(folded(value)));
    }
    if (source.kind === 'path') {
      const path = PathTexts.of(request).asSent;
      return path !== undefined && matchesAsSent(path);
    }
    if (isSentField(source) && request.sentValues(source).length !== 1) return false;

    const text = reader.read(request, identity);
    if (text === undefined) return false;

    if (source.kind === 'param') {
      const value = request.sentParam(source.name);
      return value !== undefined && matchesAsSent(value);
    }
    return matchesKey(text, request.clientIp);
  };
  return (request, identity) => unlessAmbiguous(test, request, identity) ?? false;
}

/** Runs a test. Returns `undefined` if servers disagree about the value that it reads. */
function unlessAmbiguous(
  test: EntryTest,
  request: LimitedRequest,
  identity: Identity,
): boolean | undefined {
  try {
    return test(request, identity);
  } catch (error) {
    if (error instanceof AmbiguousField) return undefined;
    throw error;
  }
}

/** Returns the value of a field of the body, if every server reads this value. */
function exactFieldOf(request: LimitedRequest, name: string): string | undefined {
  // Some applications read only the body, and others prefer a parameter of the query.
  if (request.sentValues({ kind: 'body', name }).length > 0) return undefined;

  const [value, ...others] = request.body?.values(name) ?? [];
  if (value === undefined || others.length > 0 || value.includes('\0')) return undefined;
  return request.body?.isExact(name) ? value : undefined;
}

function isSentField(source: KeySource): source is KeySource & SentField {
  return SENT_KINDS.has(source.kind);
}

/**
 * Returns the patterns that `match` must also compare with values that are not folded. A path has
 * dozens of readings, and a pattern without an escape or a hash fits their folded texts anyway.
 */
function keyPatternsOf(
  source: KeySource,
  patterns: readonly string[],
  reader: KeyReader,
): readonly string[] {
  // The user name in `Basic` credentials is a possible key, but it must not fit `Bearer *`.
  if (isAuthorization(source)) {
    return patterns.filter((each) => !namesBearer(reader.normalizePattern(each)));
  }
  if (source.kind !== 'path' && source.kind !== 'param') return patterns;
  return patterns.filter((each) => hasHash(each) || reader.normalize(each).includes('%'));
}

function keyMatcher(patterns: readonly string[], reader: KeyReader): OverrideLookup<boolean> {
  const rules = patterns.map((pattern) => ({
    pattern: reader.normalizePattern(pattern),
    value: true,
  }));
  return overrideLookup(rules, false, reader);
}

function anyGlob(patterns: readonly string[]): (text: string) => boolean {
  const globs = new GlobIndex<(text: string) => boolean>();
  for (const pattern of patterns) globs.add(pattern.split('*'), compileGlob(pattern));
  return (text) => globs.find(text, (matches) => matches(text)) !== undefined;
}

/** Compiles the folded patterns that are integers or booleans. */
function anyTypedPattern(patterns: readonly string[]): (plain: string) => boolean {
  const wanted = new Set(patterns.filter(isTypedPattern));
  if (wanted.size === 0) return () => false;
  return (plain) => typedPatternsOf(plain).some((each) => wanted.has(each));
}

function comparedText(text: string): ComparedText {
  return { text, plain: foldedText(text) };
}

/** Returns the readings of the path that a `deny` refuses. */
function deniedPathsOf(request: LimitedRequest): readonly ComparedText[] {
  const texts = PathTexts.of(request);
  const isAsset = loadsPlainAsset(request.method, request.spellings);
  return isAsset ? texts.readingsOfAsset : texts.readings;
}

/** Creates the reader of all values that applications may see for a source. */
function textsReaderOf(source: KeySource, reader: KeyReader): TextsReader {
  if (source.kind === 'path') return (request) => PathTexts.of(request).readings;
  if (source.kind === 'param') {
    return (request) => {
      const values = request.paramValues(source.name);
      return values[0] ? PathTexts.of(request).ofParam(values) : [];
    };
  }
  if (source.kind === 'body') {
    return (request) => valuesOf(source, request)?.map(comparedBodyText);
  }
  if (isSentField(source)) {
    return (request) =>
      valuesOf(source, request)
        ?.flatMap((value) => spellingsOf(value, source, reader))
        .map(comparedText);
  }

  if (source.kind === 'jwt') {
    return (_request, identity) =>
      claimValuesOf(source, identity).map(escapeValue).map(comparedText);
  }
  if (source.kind === 'method') {
    // Applications handle HEAD like GET (RFC 9110, 9.3.2).
    return ({ method }) => (method === 'HEAD' ? ['HEAD', 'GET'] : [method]).map(comparedText);
  }

  const read = readerOf(source, IPV6_BITS);
  return (request, identity) => {
    const value = read(request, identity);
    return value ? [comparedText(escapeValue(value))] : [];
  };
}

/** Returns the values of a field that are not empty, or `undefined` if some have not been read. */
function valuesOf(field: SentField, request: LimitedRequest): readonly string[] | undefined {
  const inBody = field.kind === 'body' && request.body ? request.body.values(field.name) : [];
  const sent = new Set(request.sentValues(field));
  if (inBody === undefined || sent.size > MAX_CONDITION_VALUES) return undefined;

  // Some servers end a value at a zero byte.
  return [...inBody, ...sent]
    .flatMap((value) => (value.includes('\0') ? [value, ...value.split('\0', 1)] : value))
    .filter((value) => value !== '');
}

/** Folds a value of the body only once, because it can grow to 18 times its length. */
function comparedBodyText(value: string): ComparedText {
  const key = folded(value);
  // A hash in a pattern is that of a key, which is folded and short.
  return { text: escapeValue(key.length > MAX_TEXT ? value : key), plain: withOneSigma(key) };
}

/** Returns the text that a key has for a value, and the API keys that applications find in it. */
function spellingsOf(value: string, source: KeySource, reader: KeyReader): readonly string[] {
  const text = reader.textOf([value]);
  if (!isCredential(source)) return [text];

  const hasScheme = isAuthorization(source) || withoutBearer(value) !== value;
  const keys = hasScheme ? possibleKeys(value).map(escapeValue) : [];
  return [...new Set([text, ...keys, reader.withBearer(text)])];
}
