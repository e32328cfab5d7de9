/**
 * Searches for clients by a label, a plain key, a hash or an IP address. `names/resolve-name.ts`
 * lists whom the text may mean.
 *
 * A candidate matches only if it has a record, a counter, a ban or an override,
 * or is a team or a top key. Any mistyped text would otherwise look like a client with a full
 * quota. `selection.ts` then decides which of the matches is meant.
 */
import assert from 'node:assert/strict';
import { definedFields } from '../../admin/json-values.ts';
import { reasonOf, StoreError } from '../../base/errors.ts';
import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { Config, LimitConfig } from '../../config/config.ts';
import { customersOf, planNamesOf } from '../../config/config.ts';
import { formatPart } from '../../config/keys/key-sources.ts';
import { copiedKeyErrorOf } from '../../config/mistakes/copied-keys.ts';
import { clientId, networksAround, readBlockOrId } from '../../customers/client-id.ts';
import { hashInUseOf } from '../../customers/key-owners.ts';
import { hasRecord, isKnownTeam } from '../../customers/known-clients.ts';
import { TEAM_TAG } from '../../customers/records/team-id.ts';
import { isRetired, oldKeysOf, rotationStateOf } from '../../customers/rotations.ts';
import { teamIdOf } from '../../customers/team-blocks.ts';
import { usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import { KeyReader } from '../../request/keys/key.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { blocksOf } from '../blocks/covering-blocks.ts';
import type { Candidate, LabelOptions } from '../names/resolve-name.ts';
import { resolveName } from '../names/resolve-name.ts';
import { whyTeamIsRequired } from '../writes/record-warnings.ts';
import { keyCandidate, partOfLabelCandidates } from './candidates.ts';
import type { ClientKey } from './client-key.ts';
import { keyOfClient } from './client-key.ts';
import { combinedCandidates, mayEndWithSecret } from './combined-candidates.ts';
import type { ClientQuota, SearchMatch, SearchResult, SkippedLimit } from './search-schema.ts';
import { MAX_MATCHES } from './search-schema.ts';
import { certainMatch, overridePathOf, whyNone, whyNotChangeable } from './selection.ts';
import { hashPrefixIn, recordsWithHash } from './short-hashes.ts';

const EXACT = { exact: true };
/** One more label than a result lists shows that the result is truncated. */
const LABELS: LabelOptions = { precision: 'lenient', among: 'current', max: MAX_MATCHES + 1 };

/** Matches what `sluice top` can print after a source: notes, more parts, or a name that is cut. */
const MORE_THAN_AN_ID = /[ ,]|\.\.\.$/;

const MAY_BE_IN_FILE =
  'an override in the configuration file may apply, because a hash cannot be matched against a ' +
  'pattern (to find out, search for the plain key)';
const LACKS_RECORDS = 'the instance has not received the records yet (try again in a moment)';

/** Selects some of the top keys of a limit. */
type TopKeyFilter = (limit: string) => readonly string[];

/** Searches the busiest keys of the limits. */
export interface TopKeySearch {
  /** Returns the top keys of a limit on this instance that `sluice top` prints as this text. */
  shownAs(text: string, limit: string): readonly string[];
  /** Collects the top keys of all instances, and selects those with a hash that starts so. */
  withHash(prefix: string): Promise<TopKeyFilter>;
}

interface SearchOptions {
  /** The name of the only limit whose counters are read. The default is all limits. */
  readonly limit: string | undefined;
  /** The end of the override that the operator plans, in ISO 8601. */
  readonly until: string | undefined;
  /** The IDs that are compared with the text instead of all records, where no index exists. */
  readonly among?: readonly string[] | undefined;
}

/** A key on which `onFailure` or a substitute decides, because of the state of its Redis node. */
interface KeyInFallback extends Pick<ClientQuota, 'limit' | 'key'> {
  readonly cause: string;
}

type State = ClientQuota | SkippedLimit;
type History = Pick<SearchMatch, 'denials' | 'denialsUnknown'>;

/** One search. It uses no quota, and its result contains no credential. */
export class ClientSearch {
  readonly #deps: AccountsDeps;
  readonly #topKeys: TopKeySearch;
  readonly #options: SearchOptions;
  readonly #config: Config;
  readonly #limits: readonly LimitConfig[];
  /** The IDs of the clients that the configuration file blocks or exempts. */
  readonly #inFile: Record<'block' | 'exemption', ReadonlySet<string>>;
  readonly #plans: ReadonlySet<string>;
  /** The names of the limits whose store has failed during this search. */
  readonly #unavailable = new Set<string>();
  readonly #inFallback: KeyInFallback[] = [];
  /** The top keys that the text means, as `limit key`. They exist, even without a counter. */
  readonly #inTop = new Set<string>();

  constructor(deps: AccountsDeps, topKeys: TopKeySearch, options: SearchOptions) {
    const { limit } = options;
    this.#deps = deps;
    this.#topKeys = topKeys;
    this.#options = options;
    this.#config = deps.config();
    const all = [...this.#config.limits.values()];
    this.#limits = all.filter(({ name }) => limit === undefined || name === limit);
    this.#plans = planNamesOf(this.#config);

    const { block, exempt } = this.#config;
    this.#inFile = {
      block: new Set(block.map((entry) => clientId(entry))),
      exemption: new Set(exempt.map((entry) => clientId(entry))),
    };
  }

  /** Returns the clients that match a text, which must not be empty. */
  async find(text: string): Promise<SearchResult> {
    const { records } = this.#deps;
    const { among } = this.#options;
    const { named, byValue, byLabel: whole } = resolveName(text, LABELS, this.#deps);
    const isId = named !== undefined && text.includes('=');
    const parts = isId ? [] : await partOfLabelCandidates(text, whole, this.#deps, among);
    const byLabel = [...whole, ...parts];

    // An ID or a hash is not compared with the top keys, because a client could send a key that is
    // shown like the ID of another client.
    const skipsTopKeys = named ? !MORE_THAN_AN_ID.test(text) : HASHED.test(text);
    const shownAsText = (limit: string) => this.#topKeys.shownAs(text, limit);
    const byTop = skipsTopKeys ? [] : await this.#topCandidates(shownAsText);
    const combined = await this.#combinedCandidates(text);

    const soleLabels = soleLabelsIn(byLabel);
    const withoutQuotas = byLabel.filter((each) => !soleLabels.includes(each));
    if (named !== undefined && this.#mayRevealSecret(text, named)) withoutQuotas.push(named);
    const needsQuotas = (each: Candidate): boolean => !withoutQuotas.includes(each);

    const byKey = [...combined, ...(named ? [named] : []), ...byValue, ...byTop];
    const candidates = distinct([...byKey, ...byLabel]);
    const described = await Promise.all(
      candidates.map((each) => (needsQuotas(each) ? this.#describe(each) : this.#listed(each))),
    );
    const namedMatch = described.find(({ client }) => client === named?.id);
    const known = withoutRepeatedHash(
      described.filter((each) => this.#exists(each, each === namedMatch)),
    );
    // A pattern that denies or exempts keys also fits labels and typos. So such a key is only
    // listed if nothing else matches, and is never selected.
    const matches =
      known.length > 0
        ? known
        : withoutRepeatedHash(described.filter(({ quotas }) => quotas?.some(isNeverCounted)));

    // A key such as `jwt:sub=42,GET` only looks like one value with its source.
    const isCombined = matches.some(({ client }) => combined.some(({ id }) => id === client));
    const blockable = named && !isCombined ? this.#describeNamed(named) : undefined;
    const isMistake = blockable?.refusal !== undefined && known.length === 0;
    const facts = {
      named: isMistake ? undefined : namedMatch,
      lacksRecords: records.awaitsFirstSync,
    };
    const certain = certainMatch(text, known, facts);
    // A shortened hash selects no client, so that a command cannot change a lookalike.
    const byShortHash = known.length > 0 || certain ? [] : await this.#matchesOfShortHash(text);
    return this.#result(byShortHash.length > 0 ? byShortHash : matches, certain, blockable);
  }

  /** Returns the clients whose hash starts with the shortened hash in a text, if it has one. */
  async #matchesOfShortHash(text: string): Promise<SearchMatch[]> {
    const prefix = hashPrefixIn(text);
    if (prefix === undefined) return [];

    const recorded = await recordsWithHash(prefix, this.#deps, this.#options.among);
    const inTop = await this.#topCandidates(await this.#topKeys.withHash(prefix));
    const candidates = distinct([...recorded, ...inTop]).slice(0, MAX_MATCHES + 1);
    const described = await Promise.all(
      candidates.map((each) => this.#describe({ ...each, matchedBy: 'hash' })),
    );
    return described.filter((each) => this.#exists(each, false));
  }

  /**
   * Selects exactly one key of the limit.
   * @param text may be the plain value behind the hash in the key, which patterns can then match
   */
  async findKey(key: string, text: string): Promise<SearchResult> {
    const [limit] = this.#limits;
    assert(limit !== undefined, 'the route has checked the limit');

    const reader = this.#readerOf(limit);
    const { named, byValue } = resolveName(text, LABELS, this.#deps);
    const meant = named ? [named] : byValue;
    const combined = combinedCandidates(text, [limit], this.#config, this.#deps.records);
    const plain = [...combined, ...meant]
      .map((candidate) => this.#keyOf(candidate, limit))
      .find((each) => each !== undefined && reader.idOf(each.text) === key);

    const candidate = keyCandidate(key, limit, this.#deps);
    const state = await this.#stateOf(limit, plain ?? { text: key });
    const match = withStates(this.#listed(candidate), [state]);
    // A network by which the limit counts has many clients, which must not be blocked by mistake.
    const prefix = key.includes(':') ? limit.ownIpv6Prefix : limit.ipv4Prefix;
    const isOneClient =
      'value' in readBlockOrId(candidate.id) &&
      limit.key.length === 1 &&
      !key.endsWith(`/${prefix}`);
    return this.#result([match], match, isOneClient ? { client: candidate.id } : undefined);
  }

  /** Returns the keys with several parts that can be looked up without revealing a secret. */
  async #combinedCandidates(text: string): Promise<Candidate[]> {
    const { records, clock } = this.#deps;
    const all = combinedCandidates(text, this.#limits, this.#config, records);
    const safe: Candidate[] = all.filter(({ mayRevealSecret }) => !mayRevealSecret);
    const doubtful = all.filter(({ mayRevealSecret }) => mayRevealSecret);

    // The store already has the keys that have an override or are among the top keys.
    for await (const page of yieldingPages(clock, doubtful, 1)) {
      for (const candidate of page) {
        const { limit, id: key } = candidate;
        const hasOverride = records.read({ kind: 'override', limit, key }) !== undefined;
        if (hasOverride || this.#topKeys.shownAs(key, limit).includes(key)) safe.push(candidate);
      }
    }
    return safe;
  }

  /** Returns whether a client that the text names as `source=value` must not be looked up. */
  #mayRevealSecret(text: string, { id, client }: Candidate): boolean {
    if (client === undefined || hasRecord(id, this.#deps.records)) return false;
    return mayEndWithSecret(text, client.source, this.#config);
  }

  /** Searches the top keys in memory, because the text may be a mistyped API key. */
  async #topCandidates(select: TopKeyFilter): Promise<Candidate[]> {
    const candidates: Candidate[] = [];
    for await (const page of yieldingPages(this.#deps.clock, this.#limits, 1)) {
      for (const limit of page) {
        for (const key of select(limit.name)) {
          this.#inTop.add(`${limit.name} ${key}`);
          candidates.push(keyCandidate(key, limit, this.#deps));
        }
      }
    }
    return candidates;
  }

  #result(
    matches: readonly SearchMatch[],
    certain: SearchMatch | undefined,
    named: SearchResult['named'],
  ): SearchResult {
    const mayBeCounted = Boolean(certain?.quotas?.length) || this.#unavailable.size > 0;
    // The history of a customer is an answer, even if all limits count by something else.
    const selected = mayBeCounted || certain?.customer !== undefined ? certain : undefined;
    return {
      matches: matches.slice(0, MAX_MATCHES),
      truncated: matches.length > MAX_MATCHES,
      ...(selected ? { selected } : { reason: whyNone(matches, certain, this.#limits) }),
      ...(named && { named }),
      unavailable: [...this.#unavailable],
      ...this.#fallbackOf(matches),
      ...(this.#deps.records.awaitsFirstSync && { lacksRecords: true }),
    };
  }

  /**
   * Warns if the instance ignores the counters that the result shows, or that it could not read.
   * Without a match, all candidates count, because Redis has no counter of a client that has only
   * come during the failure.
   */
  #fallbackOf(matches: readonly SearchMatch[]): Pick<SearchResult, 'fallback'> {
    const keys = this.#inFallback.filter(
      (key) => matches.length === 0 || hasQuota(matches, key) || this.#unavailable.has(key.limit),
    );
    const [first] = keys;
    if (first === undefined) return {};

    const limits = [...new Set(keys.map(({ limit }) => limit))].join(', ');
    return {
      fallback:
        `the stored counters of ${limits} do not decide right now, and recent denials may be ` +
        `missing. This instance uses onFailure or a substitute instead (${first.cause})`,
    };
  }

  /** Notes a key if its Redis node does not decide. Such a node may still answer reads. */
  #checkNode(limit: LimitConfig, { text }: ClientKey): void {
    if (limit.sharing !== 'redis') return;

    const counter = this.#deps.keys().counterOf(limit.name, text);
    const node = counter === undefined ? undefined : this.#deps.redisNodeOf(counter);
    if (node === undefined || node.state === 'up') return;
    // During a recovery, asking the node is more accurate than allowing every request.
    if (node.state === 'recovering' && limit.onFailure === 'allow') return;

    const cause = `Redis at ${node.node}: ${node.cause ?? 'restoring counters after an outage'}`;
    this.#inFallback.push({ limit: limit.name, key: this.#readerOf(limit).idOf(text), cause });
  }

  #describeNamed({ id, client }: Candidate): NonNullable<SearchResult['named']> {
    const error = client && copiedKeyErrorOf(client, this.#config.limits.values());
    return { client: id, ...(error && { refusal: `${error.message} (${error.hint})` }) };
  }

  /** Returns what the records and the configuration say about a client. */
  #listed({ id, matchedBy }: Candidate): SearchMatch {
    const { records } = this.#deps;
    const address = /^ip=([^/]+)/.exec(id)?.[1];
    const networks = address === undefined ? [] : networksAround(id.slice('ip='.length));
    const isListedAsExempt = [id, ...networks].some(
      (each) => records.ofClient('exemption', each) || this.#inFile.exemption.has(each),
    );
    const isExemptByFile = address !== undefined && this.#deps.addressFiles().isExempt(address);
    const teamName = id.startsWith(TEAM_TAG) && records.teams.nameOf(id.slice(TEAM_TAG.length));
    const customer = records.ofClient('customer', id);
    const team = this.#teamOf(id);
    const rotation = rotationStateOf(id, records);
    const oldKeys = oldKeysOf(id, records).filter((each) => !isRetired(each, records));
    const plan = customer?.plan ?? team?.plan;
    const blocks = blocksOf(id, this.#deps, this.#inFile.block);
    return {
      client: id,
      matchedBy,
      ...(customer && { customer }),
      ...(team && { team }),
      ...(teamName && { teamName }),
      ...(rotation && { rotation }),
      ...(oldKeys.length > 0 && { oldKeys }),
      ...(plan !== undefined && !this.#plans.has(plan) && { hasUnknownPlan: true }),
      ...(blocks.length > 0 && { blocked: true, blocks }),
      ...((isExemptByFile || isListedAsExempt) && { exempt: true }),
    };
  }

  /** Describes a team, or the team of a customer, if it has a record or is blocked. */
  #teamOf(client: string): SearchMatch['team'] {
    const { records } = this.#deps;
    const id = client.startsWith(TEAM_TAG) ? client : teamIdOf(client, records);
    if (id === undefined) return undefined;

    const isBlocked = records.ofClient('block', id) !== undefined || this.#inFile.block.has(id);
    // An expired customer stays blocked with its team, but no longer has the team's plan.
    const isInTeam = id === client || records.ofClient('customer', client) !== undefined;
    const record = isInTeam ? records.ofClient('team', id) : undefined;
    if (record === undefined && !isBlocked) return undefined;

    const { label, plan, firstDay } = record ?? {};
    return { ...definedFields({ label, plan, firstDay }), ...(isBlocked && { blocked: true }) };
  }

  /** Returns a client with its quotas. */
  async #describe(candidate: Candidate): Promise<SearchMatch> {
    const listed = this.#listed(candidate);
    const [history, states] = await Promise.all([
      this.#historyOf(listed),
      Promise.all(this.#limits.map((limit) => this.#stateIn(limit, candidate))),
    ]);
    // Without its source, a key belongs only to the limits that know it.
    const known = states.filter(
      (state) => 'key' in state && (this.#isKnown(state) || isNeverCounted(state)),
    );
    return withStates({ ...listed, ...history }, candidate.client === undefined ? known : states);
  }

  /** Returns whether anything is known about a client. */
  #exists(match: SearchMatch, isNamed: boolean): boolean {
    const { client, customer, rotation, blocked, exempt, quotas = [] } = match;
    if (customer !== undefined || rotation !== undefined || blocked || exempt) return true;
    if (isKnownTeam(client, this.#deps.records)) return true;
    // An override such as `partner-*` also fits mistyped text. It therefore makes a match only if
    // the operator has written an IP address or `source=value`.
    return quotas.some((quota) => this.#isKnown(quota) || (isNamed && quota.origin === 'override'));
  }

  /** Returns the recent denials of a client, or why they are unknown. */
  async #historyOf({ client, customer }: SearchMatch): Promise<History> {
    const { denialHistory } = this.#deps;
    if (denialHistory === undefined) return { denialsUnknown: 'they are recorded only with Redis' };
    if (client.startsWith(TEAM_TAG)) {
      return { denialsUnknown: 'they are recorded for each key, and not for its team' };
    }
    if (customer === undefined) {
      return { denialsUnknown: 'they are recorded only for registered customers' };
    }

    try {
      return { denials: await denialHistory.read(client) };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { denialsUnknown: `they could not be read (${reasonOf(error)})` };
    }
  }

  /** Returns whether a quota shows that its key exists. */
  #isKnown({ limit, key, counters, bannedMs, override }: ClientQuota): boolean {
    if (bannedMs !== undefined || counters.some(({ present }) => present)) return true;
    return override !== undefined || this.#inTop.has(`${limit} ${key}`);
  }

  #readerOf(limit: LimitConfig): KeyReader {
    return KeyReader.ofLimit(limit, hashInUseOf(this.#deps.records));
  }

  #keyOf({ id, client, plainKey }: Candidate, limit: LimitConfig): ClientKey | undefined {
    if (client !== undefined) {
      return keyOfClient(client, this.#deps.records.ofClient('customer', id)?.team, limit);
    }

    const reader = this.#readerOf(limit);
    if (plainKey?.split(',').length === limit.key.length && reader.idOf(plainKey) === id)
      return { text: plainKey };
    if (HASHED.test(id)) return { text: id };

    // This limit may hash a part that the ID has in plain text. The ID would then reveal that part.
    const hashesMore = reader.idOf(id) !== id;
    return limit.key.length === id.split(',').length && !hashesMore ? { text: id } : undefined;
  }

  async #stateIn(limit: LimitConfig, candidate: Candidate): Promise<State> {
    const key = this.#keyOf(candidate, limit);
    const { records } = this.#deps;
    const customer = records.ofClient('customer', candidate.id);
    if (key !== undefined) {
      const state = await this.#stateOf(limit, key);
      const isRegistered = customer !== undefined || isKnownTeam(candidate.id, records);
      const hasBreakdown = isRegistered && 'key' in state && this.#keepsBreakdowns(limit);
      return hasBreakdown ? { ...state, hasBreakdown } : state;
    }

    const denial = customer && whyTeamIsRequired(customer, limit);
    const reason = denial ?? `it counts by ${limit.key.map(formatPart).join(' and ')}`;
    return { limit: limit.name, reason };
  }

  #keepsBreakdowns(limit: LimitConfig): boolean {
    if (this.#deps.storedUsage === undefined) return false;
    return usageUnitOf(limit) === 'mo' && customersOf(this.#config) !== undefined;
  }

  async #stateOf(limit: LimitConfig, key: ClientKey): Promise<State> {
    this.#checkNode(limit, key);
    try {
      return await this.#quotaOf(limit, key);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#unavailable.add(limit.name);
      return { limit: limit.name, reason: 'its store is unreachable' };
    }
  }

  async #quotaOf(limit: LimitConfig, { text, sharedBy, address }: ClientKey): Promise<State> {
    const { keys, records } = this.#deps;
    const customers = customersOf(this.#config) ?? [];
    const [counters = [], bannedMs] = await Promise.all([
      keys().peek(limit.name, text, customers, { ...EXACT, address }),
      keys().remainingBanMs(limit.name, text, EXACT),
    ]);
    const lookup = keys().lookUp(limit.name, text, customers, undefined, address);
    if (lookup === undefined) return { limit: limit.name, reason: 'a reload has removed it' };

    const key = this.#readerOf(limit).idOf(text);
    const override: ClientQuota['override'] = records.read({
      kind: 'override',
      limit: limit.name,
      key,
    });
    const origin = lookup.plan?.origin;
    // Only a denial in the file outranks a record without `unlessInFile`.
    const replacesFile = override !== undefined && !override.unlessInFile;
    const inFile = replacesFile ? lookup.isDeniedByFile : lookup.isInFile;
    // A missing record could be an override without an end.
    const refusal = records.awaitsFirstSync
      ? LACKS_RECORDS
      : whyNotChangeable(lookup, override, this.#options.until);
    return {
      limit: limit.name,
      key,
      ...(sharedBy && { sharedBy }),
      origin: origin?.kind ?? 'unknown',
      ...(origin?.kind === 'plan' && { plan: origin.name }),
      ...(override && { override }),
      overridePath: overridePathOf(limit, key),
      ...(refusal && { refusal }),
      ...(inFile === 'possibly' && { warning: MAY_BE_IN_FILE }),
      ...(lookup.plan?.block !== undefined && { denied: true }),
      counters: [...counters],
      ...(bannedMs > 0 && { bannedMs }),
    };
  }
}

/**
 * Returns the customer and the team that a label selects, if it selects only one of that kind.
 * Quotas are read only for them. For a mere list of 20 customers, they would burden the store.
 */
function soleLabelsIn(byLabel: readonly Candidate[]): Candidate[] {
  const exact = byLabel.filter(({ matchedBy }) => matchedBy === 'label');
  const best = exact.length > 0 ? exact : byLabel;
  const byKind = Map.groupBy(best, ({ id }) => id.startsWith(TEAM_TAG));
  return [...byKind.values()].filter((kind) => kind.length === 1).flat();
}

/** A key that the file exempts or denies never gets a counter, which would show that it exists. */
function isNeverCounted({ origin, counters }: ClientQuota): boolean {
  return origin === 'override' && counters.length === 0;
}

function withStates(match: SearchMatch, states: readonly State[]): SearchMatch {
  const quotas = states.filter((state) => 'key' in state);
  return { ...match, quotas, skipped: states.filter((state) => 'reason' in state) };
}

/** A hash is listed without a source only if that shows an additional counter. */
function withoutRepeatedHash(matches: readonly SearchMatch[]): readonly SearchMatch[] {
  const bareHash = matches.find(({ client }) => HASHED.test(client));
  const withSource = matches.filter((match) => match !== bareHash);
  return bareHash?.quotas?.every((each) => hasQuota(withSource, each)) ? withSource : matches;
}

/** Returns whether one of the matches shows the same key of the same limit. */
function hasQuota(
  matches: readonly SearchMatch[],
  { limit, key }: Pick<ClientQuota, 'limit' | 'key'>,
): boolean {
  const shown = matches.flatMap(({ quotas = [] }) => quotas);
  return shown.some((quota) => quota.limit === limit && quota.key === key);
}

/** Keeps the first candidate of each client. */
function distinct(candidates: readonly Candidate[]): Candidate[] {
  return candidates.filter(({ id }, i) => candidates.findIndex((each) => each.id === id) === i);
}
