/** Checks the records that operators send against the active configuration. */

import assert from 'node:assert/strict';
import type { AdminDeps } from '../admin/admin-deps.ts';
import { invalid } from '../admin/problems.ts';
import { TIME_HINT } from '../admin/schema-errors.ts';
import { withDeadline } from '../base/clock.ts';
import { countedAddress } from '../base/network/counted-address.ts';
import { canonicalIp } from '../base/network/ip-address.ts';
import { untranslated } from '../base/network/translated-address.ts';
import { HASHED } from '../base/text/key-format.ts';
import { plural } from '../base/text/plural.ts';
import { formatRate, MAX_RATES, TOO_MANY_RATES } from '../base/vocabulary/rates.ts';
import type { Config, LimitConfig } from '../config/config.ts';
import { countsMoney, planNamesOf } from '../config/config.ts';
import type { ClientPattern, KeySource } from '../config/keys/key-sources.ts';
import {
  formatPart,
  formatSource,
  isCredential,
  SEVERAL_PARTS,
} from '../config/keys/key-sources.ts';
import type { ListingError } from '../config/keys/user-agent-patterns.ts';
import { MAX_BLOCK_PATTERNS, TOO_MANY_PATTERNS } from '../config/keys/user-agent-patterns.ts';
import { validateConfig } from '../config/load-config.ts';
import { listingErrorOf, readOverridePart } from '../config/mistakes/client-errors.ts';
import { hasShortenedHash, INVALID_HASH } from '../config/mistakes/copied-keys.ts';
import { customerTextErrorOf, strayTextErrorOf } from '../config/mistakes/stray-text.ts';
import {
  blockId,
  clientId,
  isPatternId,
  isReadFrom,
  readBlockOrId,
  readClientOrId,
} from '../customers/client-id.ts';
import { hasRecord } from '../customers/known-clients.ts';
import type {
  ClientRecordId,
  ClientRecordKind,
  Customer,
  OverrideRecord,
  RecordId,
  RecordValue,
} from '../customers/records/record.ts';
import { missingKeyErrorOf } from './customers/new-keys.ts';

/** How long a change waits for counters. It may be urgent precisely because a store is slow. */
const LOOKUP_TIMEOUT_MS = 100;

/** Matches invisible characters, but no format character within a word: some scripts need it. */
const INVISIBLE_IN_NAME = /^[\s\p{Cf}]|\p{Cc}|[\s\p{Cf}]$/u;
/** Matches the end of a network, such as `/56`. */
const PREFIX_LENGTH = /\/\d+$/;

/** Matches a percent escape other than those that messages recommend, for a space and for `%`. */
const UNCLEAR_ESCAPE = /%(?!20|25)[0-9a-f]{2}/i;
/** The schema allows any number of decimals, and the size of a record does not count them. */
const MAX_EXPIRES_LENGTH = 64;

/** The kinds of records whose client an operator writes as in `block`. */
export type WrittenKind = Exclude<ClientRecordKind, 'team' | 'rotation'>;

/**
 * Returns the ID of the record of a client. A customer may be named by the bare value of the first
 * source in `customers`, unless it is new and the value could also be an API key.
 * @param value the new value, or `undefined` if the record is read or deleted
 * @throws ProblemError 400 if the client, a field or a new pattern is invalid, or if the client
 *   of a block is the single address of a trusted proxy
 */
export function idOfClient(
  kind: WrittenKind,
  text: string,
  value: Customer | undefined,
  deps: AdminDeps,
): ClientRecordId {
  const config = deps.config();
  const { customers = [] } = config;
  const [first] = customers;
  const isBare = kind === 'customer' && first !== undefined && !text.includes('=');
  const read = kind === 'block' ? readBlockOrId : readClientOrId;
  const client = read(isBare ? `${formatSource(first)}=${text}` : text);
  if ('error' in client) throw invalid(client.error.message, client.error.hint);

  const id = kind === 'block' ? blockId(client.value) : clientId(client.value);
  if (value === undefined) return { kind, client: id };

  const isStored = deps.records.ofClient(kind, id) !== undefined;
  // Any stored client can be blocked, even if its spelling is refused for a new one.
  const isKnown = isStored || (kind === 'block' && hasRecord(id, deps.records));
  if (!isKnown) checkNewClient(kind, client.value, deps);
  if (isBare && !isStored && first.kind !== 'ip') {
    const prefixes = customers.map((source) => `${formatSource(source)}=`).join(' or ');
    refuseUnclearSource(customers, `write ${prefixes} in front of the value`);
    checkEscapes(text, first);
  }
  // These errors contain the ID, which is only now known not to be a plain API key.
  checkFields(id, value, config);
  checkAccents(value, deps);

  // A network with trusted proxies can be blocked, by the rules in `block-scope.ts`.
  const [, address] = /^ip=([^/]+)$/.exec(id) ?? [];
  if (kind === 'block' && address && deps.addressFiles().proxies.contains(address)) {
    throw invalid(
      'this is a trusted proxy, and blocking it would make its health checks fail',
      'block the address of the client instead',
    );
  }
  return { kind, client: id };
}

/**
 * Checks the new fields of a client's record.
 * @throws ProblemError 400 if the plan, the team or the expiry is invalid
 */
export function checkFields(client: string, fields: Customer, config: Config): void {
  if (fields.plan !== undefined) checkPlan(fields.plan, client, config);
  if (fields.team !== undefined) checkTeam(fields.team, client);
  checkExpiry(fields, client);
}

/** A name that only looks like the name of a team would get a quota and an invoice of its own. */
function checkTeam(team: string, client: string): void {
  if (team === '') {
    throw invalid(`the team of ${client} is empty`, 'name a team, or leave out the field');
  }
  if (!INVISIBLE_IN_NAME.test(team)) return;

  throw invalid(
    `the team of ${client} has white space around it or an invisible character, ` +
      'so it would count as another team',
    'remove that character, which is often the line ending of a file from Windows',
  );
}

/**
 * Checks the name of a new team. An accent can be a part of its letter, or a separate character, as
 * in files from macOS. Both spellings look the same, but each would get its own quota.
 *
 * @param imported the teams of the earlier entries in the same request. The team is added to them
 * @throws ProblemError 400 if the team exists only in the other spelling
 */
export function checkAccents(
  { team }: Customer,
  { records }: AdminDeps,
  imported?: Set<string>,
): void {
  if (team === undefined) return;

  const exists = (name: string): boolean =>
    records.teams.named(name) !== undefined || records.teams.hasKeys(name);
  const form = ['NFC', 'NFD'].find((each) => {
    const other = team.normalize(each);
    return other !== team && (imported?.has(other) || exists(other));
  });
  if (form === undefined || exists(team)) {
    imported?.add(team);
    return;
  }

  throw invalid(
    'another team has the same name, but encodes its accents differently, so the two would not ' +
      'share a quota',
    `copy the name of that team, or convert this name to the Unicode form ${form}`,
  );
}

/** The schema accepts some times that `Date.parse` cannot read, such as with the offset `+00`. */
function checkExpiry({ expires }: RecordValue, subject: string): void {
  if (expires === undefined) return;
  if (expires.length <= MAX_EXPIRES_LENGTH && !Number.isNaN(Date.parse(expires))) return;

  throw invalid(
    `the field expires of ${subject} has an offset without minutes, or a leap second, or too ` +
      'many decimals',
    TIME_HINT,
  );
}

/** @throws ProblemError 400 if a new record would not apply to the intended client */
function checkNewClient(kind: WrittenKind, client: ClientPattern, deps: AdminDeps): void {
  if (kind === 'customer') {
    refuse(customerTextErrorOf(client) ?? missingKeyErrorOf(client));
    checkHash(client.value);
    return;
  }

  refuse(listingErrorOf(kind, client, deps.config().limits.values()));
  checkRoomForPattern(blockId(client), deps);
}

/** @throws ProblemError 400 if there is an error */
export function refuse(error: ListingError | undefined): void {
  if (error !== undefined) throw invalid(error.message, error.hint);
}

/**
 * Checks a new key without a source. Its escapes would be decoded, but a key that was copied from
 * a database is meant literally, and the customer would then never be recognized. Cookies and query
 * parameters are decoded in requests too, so their values can be pasted as they are sent.
 */
function checkEscapes(key: string, source: KeySource): void {
  if (source.kind === 'cookie' || source.kind === 'query' || !UNCLEAR_ESCAPE.test(key)) return;

  throw invalid(
    'it is not clear whether a % in this key belongs to the key or begins an escape',
    `write %25 for a % that belongs to the key, or write ${formatSource(source)}= in front of a ` +
      'key with escapes',
  );
}

/** @throws ProblemError 400 if the key has a shortened hash, which would count as a plain value */
function checkHash(key: string): void {
  if (hasShortenedHash(key)) throw invalid(INVALID_HASH.message, 'copy the whole hash');
}

interface WholeKeyOptions {
  /** Whether `sluice top` lists a key, which it does for longer than a short counter lasts. */
  isTopKey(limit: string, key: string): boolean;
  /** Whether the error may describe the limit, which needs the scope `read`. */
  readonly namesLimit: boolean;
}

/**
 * Checks the hash in a block or an exemption. A long key with several parts is hashed as a whole,
 * and only its traffic distinguishes it from the hash of one value. A store that fails or is slow
 * does not prevent the change.
 * @throws ProblemError 400 if the hash is a top key or has a counter in a limit with several parts
 */
export async function refuseHashOfWholeKey(
  id: RecordId,
  { isTopKey, namesLimit }: WholeKeyOptions,
  deps: AdminDeps,
): Promise<void> {
  if (id.kind !== 'block' && id.kind !== 'exemption') return;

  const hash = id.client.slice(id.client.indexOf('=') + 1);
  if (!HASHED.test(hash)) return;

  const limits = [...deps.config().limits.values()].filter(({ key }) => key.length > 1);
  const found = await Promise.all(
    limits.map(({ name }) => isTopKey(name, hash) || hasCounter(name, hash, deps)),
  );
  const limit = limits.find((_, i) => found[i]);
  if (limit === undefined) return;
  if (!namesLimit) throw invalid(SEVERAL_PARTS.message, SEVERAL_PARTS.hint);

  const parts = limit.key.map(formatPart).join(' and ');
  throw invalid(
    `${SEVERAL_PARTS.message}: in the limit "${limit.name}", this hash stands for ${parts}`,
    SEVERAL_PARTS.hint,
  );
}

/** Returns whether a limit has a counter for a key. A store that fails or is slow has none. */
export async function hasCounter(limit: string, key: string, deps: AdminDeps): Promise<boolean> {
  const lookup = deps.keys().peek(limit, key, [], { exact: true });
  const late = () => new Error('the lookup of a counter timed out');
  const counters = await withDeadline(deps.clock, LOOKUP_TIMEOUT_MS, lookup, late).catch(() => []);
  return counters?.some(({ present }) => present) === true;
}

/**
 * Checks the source that a new customer gets without naming one. Only credentials are hashed. As a
 * claim, an API key would be stored and logged in plain text.
 * @param hint says how the request can name a source
 * @throws ProblemError 400 if an API key could be mistaken for a value of the first source
 */
export function refuseUnclearSource([first, ...others]: readonly KeySource[], hint: string): void {
  if (first === undefined || isCredential(first) || !others.some(isCredential)) return;
  throw invalid(
    `it is not clear whether this is an API key or a value of ${formatSource(first)}`,
    hint,
  );
}

/** @throws ProblemError 400 if a new block is a pattern, and the list has no room for it */
function checkRoomForPattern(id: string, deps: AdminDeps): void {
  if (!isPatternId(id)) return;

  const { records } = deps;
  const stored = Array.from(records.clientsWith('block'))
    .filter(isPatternId)
    .filter((each) => records.ofClient('block', each) !== undefined);
  const inFile = deps.config().block.map(blockId).filter(isPatternId);
  if (new Set([...inFile, ...stored, id]).size > MAX_BLOCK_PATTERNS) {
    throw invalid(TOO_MANY_PATTERNS.message, TOO_MANY_PATTERNS.hint);
  }
}

/** @throws ProblemError 400 if no limit has the plan, or the client could never get it */
function checkPlan(plan: string, client: string, { customers = [], limits }: Config): void {
  const known = planNamesOf({ limits });
  if (!known.has(plan)) {
    const choice = known.size === 0 ? '' : `, or use one of: ${[...known].join(', ')}`;
    throw invalid(
      `no limit has the plan ${JSON.stringify(plan)}`,
      `first add the plan to the plans setting of a limit${choice}; without a plan, a customer ` +
        'gets the default rate',
    );
  }

  if (!customers.some((source) => isReadFrom(client, source))) {
    throw invalid(
      `${client} would never get the plan: customers are identified by ${formatPart(customers)}`,
      'use a single value from that source, or change the customers setting first',
    );
  }
}

/** @throws ProblemError 400 if the key, the expiry or the numbers of an override are invalid */
export function checkOverride(limit: LimitConfig, key: string, value: OverrideRecord): void {
  if (key.includes('*'))
    throw invalid('patterns are not supported here', 'use overrides in the configuration file');
  checkHash(key);
  if (limit.deny)
    throw invalid(
      'a limit that sets deny cannot have overrides',
      'use the except setting of the limit in the configuration file',
    );

  checkOverrideKey(key, limit);
  checkExpiry(value, 'the override');
  // The validation would find this too, but only after it has parsed all rates.
  if (Array.isArray(value.rate) && value.rate.length > MAX_RATES) {
    throw invalid(TOO_MANY_RATES.message, TOO_MANY_RATES.hint);
  }
  checkNumbers(value, limit);
}

/** @throws ProblemError 400 if no request can have this key. Errors do not contain a credential. */
function checkOverrideKey(key: string, limit: LimitConfig): void {
  // A long key with several parts is hashed as a whole.
  if (HASHED.test(key)) return;

  const texts = limit.key.length === 1 ? [key] : key.split(',');
  if (texts.length !== limit.key.length) {
    const count = plural(texts.length, 'part');
    throw invalid(
      `the key has ${count}, but this limit counts by ${limit.key.map(formatPart).join(' and ')}`,
      'separate the parts with commas, and write %2C for a comma that belongs to a value',
    );
  }

  for (const [i, sources] of limit.key.entries()) {
    const text = texts[i];
    assert(text !== undefined, 'the key has as many parts as the key of the limit');
    checkOverridePart(text, sources, limit);
  }
}

function checkOverridePart(text: string, sources: readonly KeySource[], limit: LimitConfig): void {
  const part = readOverridePart(text, sources);
  if ('error' in part) throw invalid(part.error.message, part.error.hint);

  const { source, value, isNamed } = part.value;
  const { kind } = source;
  refuse(strayTextErrorOf(part.value));
  if (HASHED.test(value)) return;

  if (kind === 'global' && value !== 'global') {
    throw invalid('in this limit, all requests have the key global', 'use that as the key');
  }

  const address = canonicalIp(value.replace(PREFIX_LENGTH, ''));
  if (address === undefined) {
    if (kind !== 'ip') return;
    throw invalid(
      'this limit counts by IP address, but the key is not an address',
      'use an address, or a limit that counts by this kind of key',
    );
  }

  const counted = countedAddress(untranslated(address), limit.ipv6Prefix, limit.ipv4Prefix);
  if (kind === 'ip') {
    if (counted === value) return;
    throw invalid(`this limit counts the address as ${counted}`, 'use that as the key');
  }
  if (isNamed) return;

  if (sources.some((source) => source.kind === 'ip')) {
    throw invalid(
      'the address needs the prefix ip=, because ip is not the first alternative',
      `use ip=${counted} as the key`,
    );
  }
  if (PREFIX_LENGTH.test(value)) {
    throw invalid(
      `the key is a network, but this limit counts by ${formatPart(sources)}`,
      'use a limit that counts by ip',
    );
  }
}

/** Checks numbers like those of an override in a file, by validating a file with one limit. */
function checkNumbers(
  { expires: _expires, unlessInFile: _unlessInFile, ...numbers }: OverrideRecord,
  { algorithm, rates, max, sharing, calendar }: LimitConfig,
): void {
  const own = rates.length === 0 ? { max } : { rate: rates.map(formatRate) };
  const limit = {
    ...own,
    ...(countsMoney({ rates }) && { cost: 'llm-price' }),
    key: 'path',
    algorithm,
    sharing,
    calendar,
    overrides: [{ ...numbers, key: '/' }],
  };
  const file = { routes: [{ respond: {}, limits: ['limit'] }], limits: { limit } };
  const result = validateConfig(file, '');
  if (!('errors' in result)) return;

  // The sharing of the limit is always an error here, because Redis and peers are left out.
  const error = result.errors.find(({ path }) => path !== 'limits/limit/sharing');
  if (error) throw invalid(error.message, error.hint);
}
