/**
 * Parses and formats the notation of keys. A key consists of parts. A part lists alternative
 * sources, such as `header:x-api-key|ip`, of which the first that a request has applies.
 */
import { suggest } from '../../base/text/suggest.ts';
import { CREDENTIAL_NAMES } from '../../base/vocabulary/credential-names.ts';
import { readCidr } from '../addresses/cidr.ts';
import type { ParseResult } from '../parse-result.ts';
import { withoutFinalLineBreaks } from '../secrets/secrets.ts';

/** One alternative of a key part. */
export type KeySource =
  | { readonly kind: 'ip' | 'path' | 'method' | 'host' | 'route' | 'certificate' | 'global' }
  | { readonly kind: 'header' | 'cookie' | 'query'; readonly name: string }
  | { readonly kind: 'body'; readonly name: string }
  /** The segment `{name}` in the path of the route. */
  | { readonly kind: 'param'; readonly name: string }
  /** Of the client address, from the files of `geoip`. */
  | { readonly kind: 'asn' | 'country' }
  | ClaimSource
  /** From the record of the customer. */
  | { readonly kind: 'customer'; readonly name: 'team' };

/** A claim of the verified token. */
export interface ClaimSource {
  readonly kind: 'jwt';
  readonly name: string;
  /** A name in `jwt.otherIssuers`. Without it, only tokens of the main issuer have the claim. */
  readonly issuer?: string;
}

/** An entry of `block` or `exempt`. The value of `ip` is an address block: `203.0.113.7/32`. */
export interface ClientPattern {
  readonly source: KeySource;
  readonly value: string;
}

type NamedKind = Extract<KeySource, { readonly name: string }>['kind'];
type PlainKind = Exclude<KeySource['kind'], NamedKind>;

/** What the checks of the configuration, the limiter and the library know about a source. */
interface SourceTraits {
  /**
   * Where the value is read. `target` is the host, the path and the query, and `header` the rest of
   * the header. `route` is known after routing, and `caller` after the caller is identified.
   */
  readonly from: 'nowhere' | 'connection' | 'target' | 'header' | 'route' | 'body' | 'caller';
  /**
   * Which values a client can send without proving anything. With `free`, it can invent any value,
   * so the value may be a credential. With `narrow`, the value selects what the client requests.
   */
  readonly choice: 'free' | 'narrow' | 'none';
  /** Whether a request may lack the value. */
  readonly isOptional: boolean;
  /**
   * Who has one value: a `group` of unrelated clients, an `address`, or a `client`. `record` is a
   * client that `block` and `exempt` can name by this source.
   */
  readonly identifies: 'group' | 'address' | 'client' | 'record';
}

const PLAIN_SOURCES: Record<PlainKind, SourceTraits> = {
  ip: { from: 'connection', choice: 'none', isOptional: false, identifies: 'address' },
  asn: { from: 'connection', choice: 'none', isOptional: false, identifies: 'group' },
  country: { from: 'connection', choice: 'none', isOptional: false, identifies: 'group' },
  path: { from: 'target', choice: 'narrow', isOptional: false, identifies: 'group' },
  method: { from: 'header', choice: 'narrow', isOptional: false, identifies: 'group' },
  host: { from: 'target', choice: 'narrow', isOptional: false, identifies: 'group' },
  route: { from: 'route', choice: 'none', isOptional: false, identifies: 'group' },
  certificate: { from: 'connection', choice: 'none', isOptional: true, identifies: 'record' },
  global: { from: 'nowhere', choice: 'none', isOptional: false, identifies: 'group' },
};

const NAMED_SOURCES: Record<NamedKind, SourceTraits> = {
  header: { from: 'header', choice: 'free', isOptional: true, identifies: 'record' },
  cookie: { from: 'header', choice: 'free', isOptional: true, identifies: 'record' },
  query: { from: 'target', choice: 'free', isOptional: true, identifies: 'record' },
  param: { from: 'route', choice: 'narrow', isOptional: true, identifies: 'client' },
  body: { from: 'body', choice: 'free', isOptional: true, identifies: 'client' },
  jwt: { from: 'caller', choice: 'none', isOptional: true, identifies: 'record' },
  customer: { from: 'caller', choice: 'none', isOptional: true, identifies: 'client' },
};

/**
 * The table of all sources: those that are written without a name, and those with one. A new kind
 * of {@link KeySource} does not compile until it has a row.
 */
export const KEY_SOURCES = { ...PLAIN_SOURCES, ...NAMED_SOURCES } as const;

const PLAIN_KINDS = Object.keys(PLAIN_SOURCES) as PlainKind[];
const NAMED_KINDS = Object.keys(NAMED_SOURCES) as NamedKind[];

/** A token of RFC 9110, section 5.6.2, without the | that separates alternatives. */
export const HEADER_NAME = /^[!#$%&'*+.^_`~0-9A-Za-z-]+$/;
/** Visible ASCII without `|`. The name of a client's source becomes part of the ID of a record. */
const NAME_IN_RECORD_ID = /^[!-{}~]+$/;

/**
 * Short groups between dots or colons. The error for an address quotes it, so this must not match a
 * credential with a typo, such as `header:x-api-key:secret`.
 */
const LOOKS_LIKE_ADDRESS = /^[^.:/=]{0,4}[.:](?:[^.:/=]{0,4}[.:/])*[^.:/=]{0,4}$/;

/** A claim of one issuer, such as `jwt@partner:sub`. */
const CLAIM_OF_ISSUER = /^jwt@([\w.-]+):\s*(\S.*)$/;

/** A team, such as `customer:team=acme`. */
const TEAM = /^customer:team=(.+)$/s;

/** How each source is written in hints and descriptions, such as `ip` and `header:<name>`. */
export const SOURCE_NOTATIONS: readonly string[] = [...PLAIN_KINDS, ...NAMED_KINDS.map(notationOf)];

/** A regular expression that matches any one source, for the JSON Schema. */
export const SOURCE_PATTERN = [...PLAIN_KINDS, ...NAMED_KINDS.map(patternOf)].join('|');

const HINT = `use ${SOURCE_NOTATIONS.join(', ')}, or a|b to fall back to b if a is missing`;

function notationOf(kind: NamedKind): string {
  if (kind === 'body') return 'body:<field>';
  if (kind === 'jwt') return 'jwt:<claim>';
  if (kind === 'customer') return 'customer:team';
  return `${kind}:<name>`;
}

function patternOf(kind: NamedKind): string {
  if (kind === 'jwt') return 'jwt(?:@[^:|]+)?:[^|]+';
  if (kind === 'customer') return 'customer:team';
  return `${kind}:[^|]+`;
}

/**
 * Reads one part of a key: `ip`, `header:x-api-key`, `header:x-api-key|ip`. Header names are
 * converted to lower case.
 */
export function readKeyPart(text: string): ParseResult<readonly KeySource[]> {
  const sources: KeySource[] = [];
  for (const alternative of text.split('|').map((a) => a.trim())) {
    const source = readSource(alternative);
    if (typeof source === 'string') {
      const message =
        alternative === ''
          ? `"${text}" has an empty alternative`
          : `"${alternative}" is not a valid key part`;
      return { error: { code: 'bad-key-part', message, hint: source } };
    }
    sources.push(source);
  }
  return { value: sources };
}

/** The error for a key such as `42,orders` in the place of a client. */
export const SEVERAL_PARTS = {
  message: 'a key with several parts does not identify a client',
  hint: 'use one part with its source, such as an IP address, jwt:sub=42 or header:x-api-key=<key>',
};

/**
 * Reads a client to block or exempt: an address or an address block, with or without `ip=`, or
 * `jwt:sub=42`. Messages do not contain credentials. The IDs of stored records must always pass,
 * so `client-errors.ts` has the additional checks of new entries.
 */
export function readClient(written: string): ParseResult<ClientPattern> {
  const text = withoutFinalLineBreaks(written);
  const address = text.replace(/^ip=/, '');
  const hasParts = /,\S/.test(text);
  if (!hasParts && LOOKS_LIKE_ADDRESS.test(address)) {
    const block = readCidr(address);
    return 'error' in block ? block : { value: { source: { kind: 'ip' }, value: block.value } };
  }

  const equals = text.indexOf('=');
  const source = readSource(text.slice(0, equals));
  const value = text.slice(equals + 1);
  // `query:key:c2VjcmV0==` splits at the padding, so the secret is in the name, which IDs show.
  const hasValue = equals !== -1 && /[^=]/.test(value);
  if (hasValue && typeof source === 'object' && identifiesClient(source)) {
    return { value: { source, value } };
  }
  if (hasParts) return { error: { code: 'bad-client', ...SEVERAL_PARTS } };
  if (TEAM.test(text)) {
    const message = 'a team can be blocked, but cannot be exempt or a customer';
    const hint = 'name one of its keys, or give the team a plan or an override';
    return { error: { code: 'bad-client', message, hint } };
  }

  const hint = 'use an address, an address block, header:<name>=<value>, or jwt:<claim>=<value>';
  return { error: { code: 'bad-client', message: 'this value does not identify a client', hint } };
}

/**
 * Reads an entry of `block`, which is a client as in {@link readClient}, or a team. A team cannot
 * be exempt, because the scope `customers` could then exempt any key.
 */
export function readBlockedClient(text: string): ParseResult<ClientPattern> {
  const [, team] = TEAM.exec(withoutFinalLineBreaks(text)) ?? [];
  if (team === undefined) return readClient(text);
  return { value: { source: { kind: 'customer', name: 'team' }, value: team } };
}

/** Whether a record can name a client by this source. Addresses have their own notation. */
export function identifiesClient(source: KeySource): boolean {
  if (KEY_SOURCES[source.kind].identifies !== 'record') return false;
  return !('name' in source) || NAME_IN_RECORD_ID.test(source.name);
}

/** Reads a source such as `ip` or `header:x-api-key`. Returns a hint if the source is invalid. */
export function readSource(text: string): KeySource | string {
  const colon = text.indexOf(':');
  if (colon < 0) return readPlainSource(text);

  const [, issuer, claim] = CLAIM_OF_ISSUER.exec(text) ?? [];
  if (issuer !== undefined && claim !== undefined)
    return { kind: 'jwt', name: claim.trim(), issuer };

  const writtenKind = text.slice(0, colon);
  const name = text.slice(colon + 1).trim();
  const kind = NAMED_KINDS.find((known) => known === writtenKind);
  if (kind !== undefined) return readNamedSource(kind, name);
  if (PLAIN_KINDS.some((plain) => plain === writtenKind))
    return `${writtenKind} cannot be followed by a name`;

  const near = suggest(writtenKind, NAMED_KINDS);
  return near === undefined ? HINT : `did you mean "${near}:${name}"?`;
}

function readPlainSource(text: string): KeySource | string {
  const kind = PLAIN_KINDS.find((known) => known === text);
  if (kind !== undefined) return { kind };
  if (NAMED_KINDS.some((named) => named === text)) return `use ${text}:<name>`;

  const near = suggest(text, PLAIN_KINDS);
  if (near !== undefined) return `did you mean "${near}"?`;

  const looksLikeHeader = /^[a-z0-9_]*-[a-z0-9_-]*$/i.test(text);
  return looksLikeHeader ? `did you mean "header:${text}"?` : HINT;
}

function readNamedSource(kind: NamedKind, name: string): KeySource | string {
  if (name === '') return `use ${kind}:<name>`;

  switch (kind) {
    case 'customer':
      return name === 'team' ? { kind, name } : 'use customer:team';
    case 'body': {
      const hasEmptyField = name.split('.').includes('');
      return hasEmptyField ? 'use body:<field>, or body:<object>.<field>' : { kind, name };
    }
    case 'param':
      return /^[\w-]+$/.test(name)
        ? { kind, name }
        : 'use param:id for {id} in the path of a route';
    case 'query':
    case 'jwt':
      return { kind, name };
    case 'header':
    case 'cookie':
      if (!HEADER_NAME.test(name)) return `"${name}" is not a valid ${kind} name`;
      return { kind, name: kind === 'header' ? name.toLowerCase() : name };
  }
}

/** Whether requests usually have an API key or a token in this source. */
export function isCredential(source: KeySource): boolean {
  const isSent = source.kind === 'header' || source.kind === 'query' || source.kind === 'cookie';
  return isSent && CREDENTIAL_NAMES.includes(source.name);
}

/** Whether a request may lack this part. */
export function mayBeMissing(part: readonly KeySource[]): boolean {
  return part.every(({ kind }) => KEY_SOURCES[kind].isOptional);
}

/** Formats a source as it is written, such as `header:x-api-key`. */
export function formatSource(source: KeySource): string {
  return 'name' in source ? `${formatKind(source)}:${source.name}` : source.kind;
}

/** Formats what precedes the name of a source, such as `header` or `jwt@partner`. */
export function formatKind(source: KeySource): string {
  return source.kind === 'jwt' && source.issuer !== undefined
    ? `jwt@${source.issuer}`
    : source.kind;
}

/** Formats a part of a key as it is written, such as `header:x-api-key|ip`. */
export function formatPart(part: readonly KeySource[]): string {
  return part.map(formatSource).join('|');
}
