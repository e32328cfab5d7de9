import { hash } from 'node:crypto';
import { unescape as percentDecoded } from 'node:querystring';
import ipaddr from 'ipaddr.js';
import type { KeySource } from '../config/config.ts';
import { CREDENTIAL_NAMES } from '../core/credential-names.ts';
import { KNOWN_METHODS } from '../core/http.ts';
import { canonicalIp } from '../core/ip-address.ts';
import { canonicalAuthorization, hasExtraWords } from './authorization.ts';
import { folded } from './json-fields.ts';
import type { Identity, LimitedRequest } from './limited-request.ts';
import { AmbiguousField } from './limited-request.ts';

/**
 * Reads the key of a limit from requests, and converts keys between their two formats.
 *
 * The *text* of a key consists of its parts, joined with `,`. In values, `,`, `=`, `%`, spaces and
 * everything outside printable ASCII are percent-encoded (UTF-8). If a part has several sources,
 * values of the first one have no prefix. Others have a tag, such as `ip=10.0.0.1`, so that a
 * header value cannot be mistaken for an address. Different keys never have the same text.
 *
 * Stores, peers and lists of busiest keys contain only the *ID* of a key. Parts from headers,
 * cookies and query parameters may be credentials, so the ID has `sha256=` and 128 bits of their
 * hash instead. If it is still too long, it is hashed as a whole. A hash cannot be mistaken for a
 * value, because `=` is encoded in values.
 */
export class KeyReader {
  readonly #parts: readonly (readonly Alternative[])[];
  readonly #hasCredentials: boolean;
  readonly #ipv6Prefix: number;

  /** @param isRequired whether requests without the key are denied */
  constructor(parts: readonly (readonly KeySource[])[], ipv6Prefix: number, isRequired = false) {
    this.#parts = parts.map((sources) => {
      const tags = sources.map((source, i) =>
        i === 0
          ? ''
          : `${'name' in source ? `${source.kind}:${escapeValue(source.name)}` : source.kind}=`,
      );
      const hasSeveral = sources.filter(isCredential).length > 1;
      return sources.map((source, i) => {
        const isShared = hasSeveral && isCredential(source);
        const tag = tags[isShared ? sources.findIndex(isCredential) : i] ?? '';
        const isOptional = !isRequired && i === sources.length - 1;
        const read = keyReaderOf(source, ipv6Prefix, isOptional);
        return { source, read, writtenTag: tags[i] ?? '', tag, isShared };
      });
    });
    this.#ipv6Prefix = ipv6Prefix;
    this.#hasCredentials = parts.flat().some(isSecret);
  }

  /** The text of the request's key; undefined if all sources of a part are missing. */
  read(request: LimitedRequest, identity?: Identity): string | undefined {
    let key: string | undefined;
    for (const part of this.#parts) {
      const text = readPart(part, request, identity);
      if (text === undefined) return undefined;
      key = key === undefined ? text : `${key},${text}`;
    }
    return key;
  }

  /**
   * The text of a key that an application gives: a text or number for each part, as its first
   * source would read it. A limit with one part counts by the combination of several values.
   * @throws TypeError
   */
  textOf(given: readonly unknown[]): string {
    const all = given.map((value) =>
      typeof value === 'string' || typeof value === 'bigint' || Number.isSafeInteger(value)
        ? String(value)
        : '',
    );
    const values =
      this.#parts.length === 1 && all.length > 1 ? [all.map(escapeValue).join(',')] : all;
    if (values.length !== this.#parts.length || all.includes('')) {
      const parts = this.#parts.length === 1 ? '' : ` for each of the ${this.#parts.length} parts`;
      throw new TypeError(`key: must be a text or whole number${parts}, and not empty`);
    }
    const texts = values.map((value, i) => {
      const { source, isShared } = (this.#parts[i] as readonly Alternative[])[0] as Alternative;
      if (source.kind === 'global') return source.kind;
      if (source.kind !== 'ip') {
        const canonical = isAuthorization(source) ? canonicalAuthorization(value) : value;
        return escapeValue(isShared ? withoutBearer(canonical) : canonical);
      }
      const clientIp = canonicalIp(value);
      // Anything else, such as the name of a user, may be personal.
      return clientIp === undefined ? hashText(value) : countedAddress(clientIp, this.#ipv6Prefix);
    });
    return texts.join(',');
  }

  /**
   * Describes the first missing part of the key, such as `header x-api-key`; undefined if the key
   * is complete.
   */
  missing(request: LimitedRequest, identity?: Identity): string | undefined {
    const missing = this.#parts.find((part) => readPart(part, request, identity) === undefined);
    return missing
      ?.map(({ source }) => ('name' in source ? `${source.kind} ${source.name}` : source.kind))
      .join(' or ');
  }

  /**
   * Whether a part of the request's key is its client address, so that no other client shares it.
   */
  hasAddress(request: LimitedRequest, identity?: Identity): boolean {
    return this.#parts.some(
      (part) => part.find(({ read }) => read(request, identity))?.source.kind === 'ip',
    );
  }

  /**
   * The ID of a key.
   * @param key its text or its ID
   */
  idOf(key: string): string {
    return hashLong(this.hashCredentials(key));
  }

  /** Replaces each part that may be a credential by its hash. */
  hashCredentials(key: string): string {
    if (!this.#hasCredentials) return key;
    return this.#mapParts(key, (part, used) =>
      used !== undefined && isSecret(used.source) ? hashText(part) : part,
    );
  }

  /**
   * Converts a key or pattern as written by an operator to the format of texts. Encodes characters
   * that texts cannot contain: spaces, non-ASCII, a `%` without an escape, an `=` without a tag,
   * and a `,` if the key has one part. Keeps `*`.
   */
  normalize(text: string): string {
    if (HASHED.test(text)) return text;
    const encoded = text
      .replace(NOT_IN_KEYS, escapeCharacter)
      .replace(ESCAPE, (sequence) =>
        /^%u/i.test(sequence) ? `%u${sequence.slice(2).toUpperCase()}` : sequence.toUpperCase(),
      );
    const whole = this.#parts.length === 1 ? encoded.replaceAll(',', '%2C') : encoded;
    return this.#mapParts(whole, (part, used, all) => {
      const written = part.slice(used?.writtenTag.length).replaceAll('=', '%3D');
      // Without a known tag, the `=` belongs to a value of the first source.
      const alternative = used ?? all[0];
      const sources = alternative?.isShared ? all : [alternative];
      const hasScheme = sources.some((each) => each !== undefined && isAuthorization(each.source));
      const value = hasScheme ? withCanonicalScheme(written) : written;
      const plain = alternative?.isShared ? withoutBearer(value) : value;
      const isFolded = used?.source.kind === 'body';
      return (
        (used?.tag ?? '') +
        (isFolded ? plain.replace(/(?<!%|%.)[A-Z]/g, (letter) => letter.toLowerCase()) : plain)
      );
    });
  }

  /**
   * For each part, the tag of client addresses: '' or `ip=`; undefined if the part is never an
   * address.
   */
  get addressTags(): readonly (string | undefined)[] {
    return this.#parts.map((part) => part.find(({ source }) => source.kind === 'ip')?.tag);
  }

  /**
   * Replaces the parts of a key, except hashes.
   * @param replace called with each part, its source (undefined if the tag is unknown), and all
   * sources of the part
   */
  #mapParts(
    key: string,
    replace: (part: string, used: Alternative | undefined, all: readonly Alternative[]) => string,
  ): string {
    const parts = this.#parts.length === 1 ? [key] : key.split(',');
    return parts
      .map((text, i) => {
        if (HASHED.test(text)) return text;
        const all = this.#parts[i] ?? [];
        const [first, ...others] = all;
        const tagged = others.find(({ writtenTag }) => text.startsWith(writtenTag));
        return replace(text, text.includes('=') ? tagged : first, all);
      })
      .join(',');
  }
}

/** One source of a part of the key. */
interface Alternative {
  readonly source: KeySource;
  /** Returns undefined or '' if the value is missing. */
  readonly read: (request: LimitedRequest, identity?: Identity) => string | undefined;
  /** A tag such as `ip=`; '' for the first source of a part. */
  readonly writtenTag: string;
  /**
   * The tag in keys. Credentials have that of the first one, because clients choose where they send
   * theirs.
   */
  readonly tag: string;
  /** Whether the part has several credentials. They are compared without `Bearer`. */
  readonly isShared: boolean;
}

/** Where requests usually contain an API key or a token. */
export const CREDENTIALS = (['header', 'query', 'cookie'] as const).flatMap((kind) =>
  CREDENTIAL_NAMES.map((name) => ({ kind, name })),
);

export function isCredential(source: KeySource): boolean {
  return CREDENTIALS.some(
    ({ kind, name }) => kind === source.kind && 'name' in source && name === source.name,
  );
}

const BEARER = /^Bearer(?: |%20)+/i;

export function withoutBearer(credential: string): string {
  return BEARER.test(credential) ? credential.replace(BEARER, '') : credential;
}

/** Whether values of this source have the format of an Authorization header. */
export function isAuthorization(source: KeySource): boolean {
  return isCredential(source) && 'name' in source && source.name === 'authorization';
}

/**
 * Rejects `Bearer key x`, in which some applications find the key and others do not.
 *
 * @param name of the header, parameter or cookie
 * @throws AmbiguousField
 */
export function checkCredential(name: string, value: string | undefined): void {
  if (value === undefined) return;
  const hasScheme = name === 'authorization' || BEARER.test(value);
  if (!hasScheme || !hasExtraWords(value)) return;

  const fix = 'Send one word after the scheme: a rate limit depends on it.';
  throw new AmbiguousField(`The credential in ${name} contains white space. ${fix}`);
}

/** Patterns for schemes whose values do not become `Bearer …` in keys. */
const PATTERN_OF_OTHER_SCHEME = /^(?:Basic|Digest|OAuth|Hawk|Signature|AWS4).*\*/i;

/** Applies {@link canonicalAuthorization} to the text of a key or pattern. */
function withCanonicalScheme(text: string): string {
  if (!text.includes('%20') || PATTERN_OF_OTHER_SCHEME.test(text)) return text;
  return escapeValue(canonicalAuthorization(percentDecoded(text)));
}

type KeyPartReader = Alternative['read'];

/**
 * Like {@link readerOf}, but a credential has one spelling, or is an error.
 *
 * @param isOptional whether the limit does not apply to a request without this source
 */
function keyReaderOf(source: KeySource, ipv6Prefix: number, isOptional: boolean): KeyPartReader {
  if (source.kind === 'body' && isOptional) return optionalBodyReader(source.name);

  const read = readerOf(source, ipv6Prefix);
  if (!isCredential(source) || !('name' in source)) return read;

  const hasScheme = isAuthorization(source);
  return (request) => {
    const value = read(request);
    checkCredential(source.name, value);
    return hasScheme && value !== undefined ? canonicalAuthorization(value) : value;
  };
}

/** Whether values of this source may be credentials. */
function isSecret({ kind }: KeySource): boolean {
  return kind === 'header' || kind === 'cookie' || kind === 'query' || kind === 'body';
}

export function readerOf(source: KeySource, ipv6Prefix: number): Alternative['read'] {
  switch (source.kind) {
    case 'ip':
      return (request) => countedAddress(request.clientIp, ipv6Prefix);
    case 'global':
      return () => 'global';
    case 'method':
      // Clients can invent methods, and each name would be a new counter.
      return ({ method }) => (KNOWN_METHODS.has(method) ? method : 'OTHER');
    case 'body':
      return bodyReader(source.name);
    case 'header':
    case 'cookie':
    case 'query':
      return (request) => request[source.kind](source.name);
    case 'jwt':
      return (_request, identity) => identity?.claims?.get(source.name);
    case 'customer':
      return (_request, identity) => identity?.customer?.team;
    default: {
      const { kind } = source;
      return (request) => request[kind];
    }
  }
}

/**
 * Reads a field of the body. Frameworks such as Rails and Laravel merge body and query, so the
 * query counts in requests without a body. Next to a body, it could be a decoy that avoids
 * `whenMissing: deny` or a later source, while the application finds another value in the body.
 */
function bodyReader(path: string): KeyPartReader {
  const read = optionalBodyReader(path);
  return (request) => {
    if (request.body === undefined || request.queryField(path) === undefined) return read(request);
    throw new AmbiguousField(
      `The field ${path} must be in the body, and not in the query: a rate limit depends on it.`,
    );
  };
}

/**
 * Reads a field of the body, or else of the query, for a limit that does not apply without it. A
 * decoy in the query gains nothing there.
 */
function optionalBodyReader(path: string): KeyPartReader {
  return (request) => {
    const inBody = request.body?.field(path);
    const inQuery = request.queryField(path);
    const value = String(inBody ?? inQuery ?? '');
    if ((inBody !== undefined && inQuery !== undefined) || value.includes('\0')) {
      throw new AmbiguousField(
        `The field ${path} must be either in the body or in the query: a rate limit depends on it.`,
      );
    }
    return folded(value);
  };
}

function readPart(
  part: readonly Alternative[],
  request: LimitedRequest,
  identity?: Identity,
): string | undefined {
  for (const { read, tag, isShared } of part) {
    const value = read(request, identity);
    if (value) return tag + escapeValue(isShared ? withoutBearer(value) : value);
  }
  return undefined;
}

/**
 * Prefixes of up to this length are cut from the text, which is ten times as fast as parsing the
 * address.
 */
const MAX_CUT_PREFIX = 64;

/**
 * The part of a client address that limits use as a key: an IPv4 address, or the first `ipv6Prefix`
 * bits of an IPv6 address. Internet providers assign whole IPv6 blocks to customers (RFC 6177).
 * Otherwise, each address of a block would have its own quota.
 *
 * @param address as `canonicalIp` returns it
 */
export function countedAddress(address: string, ipv6Prefix: number): string {
  if (!address.includes(':')) return address;
  if (ipv6Prefix === 128) return address;
  if (ipv6Prefix > MAX_CUT_PREFIX) {
    return `${ipaddr.IPv6.networkAddressFromCIDR(`${address}/${ipv6Prefix}`).toRFC5952String()}/${ipv6Prefix}`;
  }
  const count = Math.ceil(ipv6Prefix / 16);
  const groups = groupsOf(address).slice(0, count);
  const bits = ipv6Prefix % 16;
  if (bits > 0) {
    const last = Number.parseInt(groups[count - 1] ?? '0', 16);
    groups[count - 1] = ((last >> (16 - bits)) << (16 - bits)).toString(16);
  }
  while (groups.at(-1) === '0') groups.pop();
  return `${groups.join(':')}::/${ipv6Prefix}`;
}

/** The eight groups of an IPv6 address. The last one may be empty instead of 0. */
function groupsOf(address: string): string[] {
  const gap = address.indexOf('::');
  if (gap === -1) return address.split(':');
  const head = gap === 0 ? [] : address.slice(0, gap).split(':');
  const tail = address.slice(gap + 2).split(':');
  while (head.length + tail.length < 8) head.push('0');
  return head.concat(tail);
}

const UNSAFE = /[^!-~]|[,=%]/u;
const UNSAFE_ALL = /[^!-~]|[,=%]/gu;

/** Encodes a value for the text of a key. Different values have different encodings. */
export function escapeValue(value: string): string {
  return UNSAFE.test(value) ? value.replace(UNSAFE_ALL, escapeCharacter) : value;
}

function escapeCharacter(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  if (code < 0x80) return `%${code.toString(16).toUpperCase().padStart(2, '0')}`;
  // An unpaired surrogate has no UTF-8 encoding. encodeURIComponent never returns `%u`, so this is
  // unambiguous.
  if (code >= 0xd800 && code <= 0xdfff) return `%u${code.toString(16).toUpperCase()}`;
  return encodeURIComponent(character);
}

/** Characters that are invalid in the text of a key, and `%` without an escape. */
const NOT_IN_KEYS = /[^!-~]|%(?![0-9A-Fa-f]{2}|u[Dd][89A-Fa-f][0-9A-Fa-f]{2})/gu;
const ESCAPE = /%(?:[0-9a-f]{2}|u[0-9a-f]{4})/gi;

const HASH_TAG = 'sha256=';
/** The hash of a credential. */
export const HASHED = /^sha256=[\w-]{22}$/;

/** Whether a pattern contains a hash. */
export function hasHash(pattern: string): boolean {
  return pattern.includes(HASH_TAG);
}

const BASE64URL = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/** Results that are not used while this many others are added are dropped. */
const MAX_RECENT = 4_096;
/** Results for longer texts would occupy too much memory. */
const MAX_RECENT_LENGTH = 256;

/**
 * Keeps recent results of `compute`, because finding one takes a tenth of the time of hashing a
 * credential.
 */
export function remembered<T extends object | string>(
  compute: (text: string) => T,
): (text: string) => T {
  let recent = new Map<string, T>();
  let older = new Map<string, T>();
  return (text) => {
    const known = recent.get(text);
    if (known !== undefined) return known;
    const result = older.get(text) ?? compute(text);
    // The copy below would replace unpaired surrogates.
    if (text.length > MAX_RECENT_LENGTH || !text.isWellFormed()) return result;
    if (recent.size >= MAX_RECENT) [older, recent] = [recent, new Map()];
    // A copy, because a part of the request header would keep all of it in memory.
    recent.set(Buffer.from(text).toString(), result);
    return result;
  };
}

/** `sha256=` and the first 16 bytes of the hash in base64url. */
export const hashText = remembered((text) => {
  // Four times as fast as slicing a buffer. 16 bytes are 21 characters and two bits of the next
  // one.
  const digest = hash('sha256', text, 'base64url');
  return (
    HASH_TAG +
    digest.slice(0, 21) +
    BASE64URL.charAt(BASE64URL.indexOf(digest.charAt(21)) & 0b110000)
  );
});

/** Longer texts are hashed as a whole. */
export const MAX_PLAIN = 64;

/** Hashes texts that are longer than {@link MAX_PLAIN}. */
export function hashLong(text: string): string {
  return text.length <= MAX_PLAIN ? text : hashText(text);
}
