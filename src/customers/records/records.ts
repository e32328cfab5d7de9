/** Reads and changes records: customers, teams, blocked and exempt clients, and overrides. */
import type { Clock, Timer } from '../../base/clock.ts';
import { withDeadline } from '../../base/clock.ts';
import { PeerError, reasonOf, StoreError } from '../../base/errors.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import { DAY_MS } from '../../base/units.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { LabelIndex } from './label-index.ts';
import { PlanIndex } from './plan-index.ts';
import type {
  ClientRecordId,
  ClientRecordKind,
  ClientRecordValues,
  Customer,
  OverrideId,
  OverrideRecord,
  RecordChange,
  RecordEnd,
  RecordId,
  RecordValue,
  Rotation,
  Team,
} from './record.ts';
import { withoutBasis } from './record-basis.ts';
import type { RecordVersion } from './record-format.ts';
import { formatRecordId, parseRecordId } from './record-format.ts';
import { RecordPages } from './record-pages.ts';
import type { RecordReplica } from './record-replica.ts';
import { hasExpired, KEEP_MS, RECORDS_PER_ITERATION } from './record-replica.ts';
import type { RecordStore } from './record-store.ts';
import { MemoryRecordStore, stopIfAbandoned } from './record-store.ts';
import type { RecordUpdate, UpdateCaller, UpdatedRecord } from './record-updates.ts';
import { RecordUpdates } from './record-updates.ts';
import { TEAM_TAG, teamKey } from './team-id.ts';
import { TeamIndex } from './team-index.ts';

const SYNC_EVERY_MS = 500;
/** Records become obsolete once a day. */
const CLEAN_EVERY_MS = DAY_MS;
/** The maximum wait for the first sync. */
const START_WAIT_MS = 2_000;
/** The maximum wait for the latest changes. It is shorter than the timeouts of the commands. */
const CATCH_UP_WAIT_MS = 2_000;

const NOT_RECEIVED = 'records: not received yet, so customers, blocks and overrides may be missing';
const NOT_RECEIVED_HINT =
  'until the records arrive, a missing block has no effect, and a missing customer ' +
  'gets the default rate (or a 503 on routes with requireCustomer)';

/** The ID and the value of a record, as a list contains them. */
export type ListedRecord<Id extends RecordId> = Id & { readonly value: RecordValue };

/**
 * What operators change at run time. Each instance has all records in memory, because a lookup in
 * Redis for each request would cost as much as a check. Instances compare a digest of their
 * records regularly, and only transfer records if it differs, so any loss is found and repaired in
 * the same way.
 *
 * Reads return the same object until the record changes, and undefined once it has expired.
 */
export class Records {
  /** The records in their stored format, for the data file and for workers. */
  readonly replica: RecordReplica;
  readonly #clock: Clock;
  readonly #store: RecordStore;
  readonly #updates: RecordUpdates;
  readonly #pages: RecordPages;
  /** The values by kind and client, so that a request does not have to build stored IDs. */
  readonly #clients: { [Kind in ClientRecordKind]: Map<string, ClientRecordValues[Kind]> } = {
    customer: new Map(),
    team: new Map(),
    rotation: new Map(),
    block: new Map(),
    exemption: new Map(),
  };
  /** The values of overrides by limit and key. */
  readonly #overrides = new Map<string, Map<string, OverrideRecord>>();
  /**
   * The teams by the key that limits give them, so that a request does not have to build an ID.
   * This includes the hidden values of removed teams.
   */
  readonly #teamsByKey = new Map<string, Team>();
  /** The ID of each rotated key, by the ID of the key that has replaced it. */
  readonly #predecessors = new Map<string, string>();
  /** Building the indexes of teams and labels on first use would block the event loop. */
  readonly #teams = new TeamIndex(this.#clients.customer);
  readonly #labels = new LabelIndex(this.#clients.customer);
  /** Only the admin API and the status need these indexes, so each is built on its first use. */
  #plans: PlanIndex | undefined;
  /** Counts the customers without a plan of their own, by their team. */
  #heirs: PlanIndex | undefined;
  readonly #firstDays = new Set<number>();
  readonly #firstDaysOfTeams = new Set<number>();
  #hasHadCustomers = false;
  readonly #listeners: ((changed: RecordId) => void)[] = [];
  #timers: readonly Timer[] = [];
  /** The first syncs that have yet to succeed: of this process, and of a worker's supervisor. */
  readonly #firstSyncs = new Set<Promise<void>>();
  readonly #syncListeners: (() => void)[] = [];
  readonly #expectListeners: (() => void)[] = [];
  /** Ends this process's own wait for a sync. It is undefined while the process does not wait. */
  #endWait: (() => void) | undefined;
  /** Why the latest sync has failed, or undefined if it has succeeded. */
  #syncFailure: string | undefined;

  constructor(clock: Clock, store: RecordStore = new MemoryRecordStore(clock)) {
    this.#clock = clock;
    this.#store = store;
    this.#updates = new RecordUpdates(clock, store);
    this.#pages = new RecordPages(clock);
    this.replica = store.replica;

    for (const [storedId, , value] of this.replica.versions()) this.#index(storedId, value);
    this.replica.onChange((changed) => {
      for (const [storedId, , value] of changed) this.#index(storedId, value);
    });
    this.replica.onRemoval(([storedId]) => this.#index(storedId, null));
  }

  /** The number of records, including deleted ones. It is 0 until the first record exists. */
  get size(): number {
    return this.replica.size;
  }

  /** Whether no sync has brought all records since the start, so that any record may be missing. */
  get awaitsFirstSync(): boolean {
    return this.#firstSyncs.size > 0;
  }

  /** Why the latest sync has failed or was incomplete, or undefined if neither is the case. */
  get lastSyncFailure(): string | undefined {
    return this.#syncFailure ?? this.#store.whyIncomplete;
  }

  /** Makes {@link awaitsFirstSync} true until `synced` resolves. */
  expectSync(synced: Promise<void>): void {
    this.#firstSyncs.add(synced);
    for (const listener of this.#expectListeners) listener();
    void synced.then(() => {
      this.#firstSyncs.delete(synced);
      if (!this.awaitsFirstSync) for (const listener of this.#syncListeners) listener();
    });
  }

  /** Calls `listener` when a sync is expected, as when a store turns out to have lost records. */
  onSyncExpected(listener: () => void): void {
    this.#expectListeners.push(listener);
  }

  /** Calls `listener` when {@link awaitsFirstSync} becomes false. */
  onFirstSync(listener: () => void): void {
    this.#syncListeners.push(listener);
  }

  /** Two instances with the same records have the same digest. */
  get digest(): number {
    return this.replica.digest;
  }

  /**
   * Syncs now, and then whenever the store needs it. Resolves after the first complete sync,
   * or after two seconds with a warning.
   */
  async start(logger: Logger, errors: ErrorLog): Promise<void> {
    const clock = this.#clock;
    const synced = this.#beginWait();

    // Failed syncs are not logged, because the checks of limits report an unreachable store.
    const sync = (): Promise<void> =>
      this.#store.sync().then(
        () => this.#synced(),
        (error: unknown) => {
          errors.reportIfBug('records', error);
          this.#syncFailure = reasonOf(error);
        },
      );

    const syncIfNeeded = (): void => {
      // A store whose records equal the replica asks for no sync, so the first one is retried here.
      const isRetry = this.#syncFailure !== undefined && this.awaitsFirstSync;
      if (isRetry || this.#store.needsSync?.() !== false) void sync();
    };

    this.#store.onOutdated?.(() => void sync());
    this.#timers = [
      clock.every(SYNC_EVERY_MS, syncIfNeeded),
      clock.every(CLEAN_EVERY_MS, () => void this.replica.removeObsolete()),
    ];
    void sync();

    const late = (): Error => new Error(this.lastSyncFailure ?? 'no reply');
    await withDeadline(clock, START_WAIT_MS, synced, late).catch((error: unknown) =>
      logger.warn({ reason: reasonOf(error), hint: NOT_RECEIVED_HINT }, NOT_RECEIVED),
    );
  }

  #beginWait(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#endWait = resolve;
    this.expectSync(promise);
    return promise;
  }

  /** Makes {@link awaitsFirstSync} follow what the store knows after a successful sync. */
  #synced(): void {
    this.#syncFailure = undefined;
    if (this.#store.whyIncomplete === undefined) {
      this.#endWait?.();
      this.#endWait = undefined;
    } else if (this.#endWait === undefined) {
      void this.#beginWait();
    }
  }

  /** Stops syncing. The records can still be read. */
  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  /**
   * Fetches the latest changes of other instances, which otherwise take up to a second to arrive.
   * Resolves with false if Redis or a peer does not respond, so that changes may still be missing.
   */
  async catchUp(): Promise<boolean> {
    const fetched = this.#store.catchUp?.();
    if (fetched === undefined) return true;

    try {
      const late = () => new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
      await withDeadline(this.#clock, CATCH_UP_WAIT_MS, fetched, late);
      return true;
    } catch (error) {
      if (error instanceof StoreError || error instanceof PeerError) return false;
      throw error;
    }
  }

  /**
   * Sets or deletes records. Resolves when the changes are stored and apply on this instance.
   *
   * @param isAbandoned see {@link RecordStore.put}
   * @throws StoreError if the store is unavailable
   */
  async put(changes: readonly RecordChange[], isAbandoned?: () => boolean): Promise<void> {
    stopIfAbandoned(isAbandoned);
    const stored = changes.map((each) => this.replica.changeOf(formatRecordId(each), each.value));
    await this.#store.put(stored, isAbandoned);
  }

  /**
   * Computes records from their current values, and stores them, as {@link RecordUpdates} does.
   * @throws StoreError if the store is unavailable
   */
  update<Value extends RecordValue>(
    updates: readonly RecordUpdate<Value>[],
    caller: UpdateCaller = {},
  ): Promise<UpdatedRecord<Value>[]> {
    return this.#updates.run(updates, caller);
  }

  /** See {@link RecordStore.restore}. */
  async restore(records: readonly RecordVersion[]): Promise<void> {
    if (this.#store.restore === undefined) this.replica.merge(records);
    else await this.#store.restore(records);
  }

  /** See {@link RecordStore.waitForCopy}. */
  async waitForCopy(id: RecordId): Promise<boolean> {
    const record = this.replica.get(formatRecordId(id));
    return record !== undefined && (await this.#store.waitForCopy?.(record)) === true;
  }

  /**
   * Resolves with the milliseconds since a change was made, by the clock of the store. Resolves
   * with undefined if this instance has no store, and so knows each change immediately.
   *
   * @throws StoreError if the store is unavailable
   */
  async ageOf([, version]: RecordVersion): Promise<number | undefined> {
    const now = await this.#store.readClock?.();
    return now === undefined ? undefined : now - version;
  }

  /** Returns the value of a record of any kind. */
  read(id: RecordId): RecordValue | undefined {
    if (id.kind === 'override') return this.overrideOf(id.limit, id.key);
    return this.ofClient(id.kind, id.client);
  }

  /** Returns whether a record exists, even if it has expired. */
  has(id: RecordId): boolean {
    if (id.kind === 'override') return this.#overrides.get(id.limit)?.has(id.key) === true;
    return this.#clients[id.kind].has(id.client);
  }

  /**
   * Returns whether an operator has deleted a record. Only a deletion leaves a tombstone, so this
   * is false for a record that has expired, has been purged, or has not arrived yet.
   */
  isDeleted(id: RecordId): boolean {
    const [, , value] = this.replica.get(formatRecordId(id)) ?? [];
    return value === null;
  }

  /** Returns whether a record is so old that a later record may have expired and been purged. */
  predatesPurges(id: RecordId): boolean {
    const [, version] = this.replica.get(formatRecordId(id)) ?? [];
    return version !== undefined && version + KEEP_MS <= this.#clock.now();
  }

  /** Returns the value of a client's record of this kind. */
  ofClient<Kind extends ClientRecordKind>(
    kind: Kind,
    client: string,
  ): ClientRecordValues[Kind] | undefined {
    return this.#unlessExpired(this.#clients[kind].get(client));
  }

  /** Returns the record of a customer, even if it has expired. */
  customerEvenIfExpired(client: string): Customer | undefined {
    return this.#clients.customer.get(client);
  }

  /** Returns the ID of the key that a rotation has replaced with this key. */
  predecessorOf(client: string): string | undefined {
    return this.#predecessors.get(client);
  }

  /** Returns the record of the team with this name. */
  teamNamed(name: string): Team | undefined {
    return this.#clients.team.size === 0 ? undefined : this.teamWithKey(teamKey(name));
  }

  /**
   * Returns the record of a team.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  teamWithKey(team: string): Team | undefined {
    const value = this.#teamsByKey.get(hashLong(team));
    return value?.isRemoved ? undefined : value;
  }

  /**
   * Returns the billing days of a team. They outlast its removal, until its months have ended.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  billingDaysOfTeam(team: string): Pick<Team, 'firstDay' | 'earlierDays'> | undefined {
    return this.#teamsByKey.get(hashLong(team));
  }

  /** Returns whether any customer is in the team with this name, even if it has expired. */
  hasTeamKeys(name: string): boolean {
    return this.#teams.anyMemberOf(teamKey(name)) !== undefined;
  }

  /**
   * Calls `visit` for each customer of these teams that has neither expired nor been rotated.
   * Requests are served in between.
   */
  async visitKeysOfTeams(
    names: readonly string[],
    visit: (client: string, customer: Customer) => void,
  ): Promise<void> {
    // The members are copied, because an edit moves a member to the end, where it would recur.
    const members = names.values().flatMap((name) => [...this.#teams.membersOf(name)]);
    for await (const page of yieldingPages(this.#clock, members, RECORDS_PER_ITERATION)) {
      for (const client of page) {
        const customer = this.#customerInUse(client);
        if (customer !== undefined) visit(client, customer);
      }
    }
  }

  /** Returns the IDs of a team's customers that are in use, and name no plan of their own. */
  heirsOfTeam(name: string): string[] {
    const members = [...this.#teams.membersWithoutPlan(name)];
    return members.filter((client) => this.#isInUse(client));
  }

  /** The record of a rotated key stays for invoices, but its successor stands for the customer. */
  #customerInUse(client: string): Customer | undefined {
    return this.#clients.rotation.has(client) ? undefined : this.ofClient('customer', client);
  }

  #isInUse(client: string): boolean {
    return this.#customerInUse(client) !== undefined;
  }

  /** Returns a customer with the plan of its team, unless it names a plan of its own. */
  withTeamPlan(customer: Customer): Customer {
    if (customer.plan !== undefined || typeof customer.team !== 'string') return customer;

    const plan = this.teamNamed(customer.team)?.plan;
    return plan === undefined ? customer : { ...customer, plan };
  }

  /**
   * Returns the distinct names of the plans that the customers of a team have or inherit. The
   * name is `undefined` for customers without a plan.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  plansOfTeam(team: string): (string | undefined)[] {
    const inherited = this.teamWithKey(team)?.plan;
    const plans = this.#teams.plansOf(team, (client) => this.#isInUse(client));
    return inherited === undefined ? plans : [...new Set(plans.map((plan) => plan ?? inherited))];
  }

  /**
   * Returns the plain name of a team. A hash has no name once the team's record and all its
   * members have been removed.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  nameOfTeam(team: string): string | undefined {
    if (!HASHED.test(team)) return percentDecoded(team);

    const member = this.#teams.anyMemberOf(team);
    if (member === undefined) return this.#teamsByKey.get(team)?.name;
    return this.#clients.customer.get(member)?.team;
  }

  /** Yields the names of the teams that have a customer or a record. A name can occur twice. */
  *teamNames(): Generator<string> {
    for (const team of this.#teams.keys()) {
      const name = this.nameOfTeam(team);
      if (name !== undefined) yield name;
    }
    for (const { name } of this.#clients.team.values()) yield name;
  }

  /** Returns each plan that is not in `known`, with the unexpired customers that get it. */
  unknownPlans(
    known: ReadonlySet<string>,
  ): { readonly plan: string; readonly customers: number }[] {
    const now = this.#clock.now();
    const customers = this.#clients.customer;
    const counts = new Map<string, number>();
    this.#plans ??= new PlanIndex(customers.values(), ({ plan }) => plan);
    for (const plan of this.#plans.plans()) {
      if (!known.has(plan)) counts.set(plan, this.#plans.count(plan, now));
    }

    for (const { name, plan } of this.#clients.team.values()) {
      if (plan === undefined || known.has(plan)) continue;
      this.#heirs ??= new PlanIndex(customers.values(), inheritsFrom);
      counts.set(plan, (counts.get(plan) ?? 0) + this.#heirs.count(name, now));
    }

    for (const client of counts.size === 0 ? [] : this.#clients.rotation.keys()) {
      const { plan = '' } = this.withTeamPlan(this.ofClient('customer', client) ?? {});
      const count = counts.get(plan);
      if (count !== undefined) counts.set(plan, count - 1);
    }
    const all = Array.from(counts, ([plan, customers]) => ({ plan, customers }));
    return all.filter(({ customers }) => customers > 0);
  }

  /** Like {@link customersWithLabelEvenIfExpired}, but without the expired customers. */
  customersWithLabel(label: string): IteratorObject<string> {
    const clients = this.customersWithLabelEvenIfExpired(label);
    return clients.filter((client) => this.ofClient('customer', client) !== undefined);
  }

  /** Iterates over the IDs of the customers with a label. See {@link LabelIndex.clientsWith}. */
  customersWithLabelEvenIfExpired(label: string): IteratorObject<string> {
    return this.#labels.clientsWith(label);
  }

  /** Returns the override of a limit for the key with this ID. */
  overrideOf(limit: string, key: string): OverrideRecord | undefined {
    return this.#unlessExpired(this.#overrides.get(limit)?.get(key));
  }

  /** Returns when a record stops applying, or `undefined` if it is permanent. */
  endOf({ expires = '' }: RecordValue): RecordEnd | undefined {
    const at = Date.parse(expires);
    if (Number.isNaN(at)) return undefined;

    return { expires: new Date(at).toISOString(), remainingMs: at - this.#clock.now() };
  }

  /** Returns whether a limit has ever had an override. If not, its keys need no search. */
  hasOverrides(limit: string): boolean {
    return this.#overrides.has(limit);
  }

  /** Returns whether any customer has a record that has not expired. */
  hasCustomers(): boolean {
    return this.#clients.customer.values().some((value) => !hasExpired(value, this.#clock));
  }

  /** Whether this process has ever had the record of a customer, or the tombstone of one. */
  get hasHadCustomers(): boolean {
    return this.#hasHadCustomers;
  }

  /** The values of `firstDay` that any customer has had since this process started. */
  get firstDays(): ReadonlySet<number> {
    return this.#firstDays;
  }

  /** The first days that the teams have or remember, including all since this process started. */
  get firstDaysOfTeams(): ReadonlySet<number> {
    return this.#firstDaysOfTeams;
  }

  /** See {@link RecordStore.isTooSmall}. */
  get isStoreTooSmall(): boolean {
    return this.#store.isTooSmall === true;
  }

  /** Returns the clients that have a record of this kind, even if it has expired. */
  clientsWith(kind: ClientRecordKind): Iterable<string> {
    return this.#clients[kind].keys();
  }

  /**
   * Returns a page of up to `count` valid records of a kind. Requests are served in between.
   * The records are sorted by their ID, so the next page can come from any instance.
   *
   * @param after the last client of the previous page, or an empty text for the first page
   */
  async list(
    kind: ClientRecordKind,
    after: string,
    count: number,
  ): Promise<ListedRecord<ClientRecordId>[]> {
    const page = await this.#pages.read<RecordValue>(this.#clients[kind], { after, count });
    return page.map(([client, value]) => ({ kind, client, value }));
  }

  /** Returns a page of the customers in the team with this name, as {@link list} does. */
  async listTeam(
    name: string,
    after: string,
    count: number,
  ): Promise<ListedRecord<ClientRecordId>[]> {
    // Sorting a large team for each page would cost more than picking it from all customers.
    const members = [...this.#teams.membersOf(name).take(RECORDS_PER_ITERATION)];
    const among = members.length < RECORDS_PER_ITERATION ? members : undefined;
    const includes = ({ team }: Customer): boolean => team === name;
    const page = await this.#pages.read(this.#clients.customer, { after, count, among, includes });
    return page.map(([client, value]) => ({ kind: 'customer', client, value }));
  }

  /**
   * Returns a page of the overrides of a limit, as {@link list} does for the other kinds.
   *
   * @param after the last key of the previous page, or an empty string for the first page
   */
  async listOverrides(
    limit: string,
    after: string,
    count: number,
  ): Promise<ListedRecord<OverrideId>[]> {
    const overrides = this.#overrides.get(limit);
    if (overrides === undefined) return [];

    const page = await this.#pages.read(overrides, { after, count });
    return page.map(([key, value]) => ({ kind: 'override', limit, key, value }));
  }

  /** Calls `listener` after a record was set or deleted, on whichever instance. */
  onChange(listener: (changed: RecordId) => void): void {
    this.#listeners.push(listener);
  }

  #index(storedId: string, stored: RecordValue | null): void {
    const id = parseRecordId(storedId);
    if (id === undefined) return;

    const value = withoutBasis(stored);
    if (id.kind === 'override') this.#setOrDelete(this.#overridesOf(id.limit), id.key, value);
    else if (id.kind === 'customer') this.#indexCustomer(id.client, value);
    else if (id.kind === 'team') this.#indexTeam(id.client, value as Team | null);
    else if (id.kind === 'rotation') this.#indexRotation(id.client, value as Rotation | null);
    else this.#setOrDelete(this.#clients[id.kind], id.client, value);

    for (const listener of this.#listeners) listener(id);
  }

  #indexCustomer(client: string, value: RecordValue | null): void {
    this.#hasHadCustomers = true;
    const customers = this.#clients.customer;
    const former = customers.get(client);
    if (former !== undefined) {
      this.#teams.remove(client, former);
      this.#labels.remove(client, former);
      this.#plans?.remove(former);
      this.#heirs?.remove(former);
    }

    this.#setOrDelete(customers, client, value);
    const current = customers.get(client);
    if (current !== undefined) {
      this.#teams.add(client, current);
      this.#labels.add(client, current);
      this.#plans?.add(current);
      this.#heirs?.add(current);
      if (current.firstDay !== undefined) this.#firstDays.add(current.firstDay);
    }
  }

  #indexTeam(client: string, team: Team | null): void {
    this.#setOrDelete(this.#teamsByKey, client.slice(TEAM_TAG.length), team);
    this.#setOrDelete(this.#clients.team, client, team?.isRemoved ? null : team);
    for (const { firstDay } of team === null ? [] : [team, ...(team.earlierDays ?? [])]) {
      if (firstDay !== undefined) this.#firstDaysOfTeams.add(firstDay);
    }
  }

  #indexRotation(client: string, rotation: Rotation | null): void {
    const former = this.#clients.rotation.get(client);
    if (former !== undefined) this.#predecessors.delete(former.successor);

    this.#setOrDelete(this.#clients.rotation, client, rotation);
    if (rotation !== null) this.#predecessors.set(rotation.successor, client);
  }

  #setOrDelete(values: Map<string, RecordValue>, name: string, value: RecordValue | null): void {
    if (value === null) values.delete(name);
    else values.set(name, value);
    this.#pages.update(values, name);
  }

  #overridesOf(limit: string): Map<string, OverrideRecord> {
    const overrides = this.#overrides.get(limit) ?? new Map<string, OverrideRecord>();
    this.#overrides.set(limit, overrides);
    return overrides;
  }

  #unlessExpired<Value extends RecordValue>(value: Value | undefined): Value | undefined {
    return value === undefined || hasExpired(value, this.#clock) ? undefined : value;
  }
}

/** Returns the team whose plan a customer gets, unless the customer names its own. */
function inheritsFrom({ plan, team }: Customer): string | undefined {
  return plan === undefined ? team : undefined;
}
