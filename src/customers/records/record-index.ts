/** Answers questions about the records in the memory of this process. */
import type { Clock } from '../../base/clock.ts';
import { list } from '../../config/schema/setting.ts';
import { comparableLabel } from './labels.ts';
import { NameIndex } from './name-index.ts';
import type { PlanCount } from './plan-counts.ts';
import { PlanCounts } from './plan-counts.ts';
import type {
  ClientRecordId,
  ClientRecordKind,
  ClientRecordValues,
  Customer,
  OverrideId,
  OverrideRecord,
  RecordEnd,
  RecordId,
  RecordValue,
  Rotation,
  Team,
} from './record.ts';
import { withoutBasis } from './record-basis.ts';
import { formatRecordId, parseRecordId } from './record-format.ts';
import { RecordPages } from './record-pages.ts';
import type { RecordReplica } from './record-replica.ts';
import { hasExpired, KEEP_MS, RECORDS_PER_ITERATION } from './record-replica.ts';
import { TEAM_TAG } from './team-id.ts';
import { Teams } from './teams.ts';

/** The ID and the value of a record, as a list contains them. */
export type ListedRecord<Id extends RecordId> = Id & { readonly value: RecordValue };

/**
 * Follows a replica, and finds its records by their ID, label or team. It never waits for a store.
 * Reads return the same object until the record changes, and undefined once it has expired.
 */
export class RecordIndex {
  /** The records in their stored format, for the data file and for workers. */
  readonly replica: RecordReplica;
  /** The teams, with their members. */
  readonly teams: Teams;
  readonly #clock: Clock;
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
  /** The ID of each rotated key, by the ID of the key that has replaced it. */
  readonly #predecessors = new Map<string, string>();
  /** Building the index of labels on first use would block the event loop. */
  readonly #labels = new NameIndex(comparableLabel, (id) => this.#labeledRecord(id)?.label);
  /** Only the status and reloads need the counts. They are cheap to build on first use. */
  #planCounts: PlanCounts | undefined;
  readonly #firstDays = new Set<number>();
  #hasHadCustomers = false;
  readonly #listeners: ((changed: RecordId) => void)[] = [];

  constructor(clock: Clock, replica: RecordReplica) {
    this.#clock = clock;
    this.#pages = new RecordPages(clock);
    this.replica = replica;
    this.teams = new Teams(clock, this.#clients.customer, this.#clients.rotation);

    for (const [storedId, , value] of replica.versions()) this.#index(storedId, value);
    replica.onChange((changed) => {
      for (const [storedId, , value] of changed) this.#index(storedId, value);
    });
    replica.onRemoval(([storedId]) => this.#index(storedId, null));
  }

  /** The number of records, including deleted ones. It is 0 until the first record exists. */
  get size(): number {
    return this.replica.size;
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

  /**
   * Iterates over the IDs of the customers with a label in any case, including expired customers.
   * See {@link NameIndex.idsWith}.
   */
  customersWithLabel(label: string): IteratorObject<string> {
    return this.#labels.idsWith(label, (id) => !id.startsWith(TEAM_TAG));
  }

  /** Like {@link customersWithLabel}, for teams. */
  teamsWithLabel(label: string): IteratorObject<string> {
    return this.#labels.idsWith(label, (id) => id.startsWith(TEAM_TAG));
  }

  /** Returns each plan that is not in `known`, with the customers in use that get it. */
  unknownPlans(known: ReadonlySet<string>): PlanCount[] {
    const { customer, team, rotation } = this.#clients;
    this.#planCounts ??= new PlanCounts(customer, team, this.teams);
    return this.#planCounts.unknown(known, rotation.keys(), this.#clock);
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
    const members = [...this.teams.membersOf(name).take(RECORDS_PER_ITERATION)];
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

  #indexCustomer(client: string, customer: Customer | null): void {
    this.#hasHadCustomers = true;
    const former = this.#clients.customer.get(client);
    if (former !== undefined) {
      this.teams.removeMember(client, former);
      this.#labels.remove(client, former.label);
      this.#planCounts?.remove(former);
    }

    this.#setOrDelete(this.#clients.customer, client, customer);
    if (customer === null) return;

    this.teams.addMember(client, customer);
    this.#labels.add(client, customer.label);
    this.#planCounts?.add(customer);
    if (customer.firstDay !== undefined) this.#firstDays.add(customer.firstDay);
  }

  #indexTeam(client: string, stored: Team | null): void {
    const team = stored?.isRemoved ? null : stored;
    this.#labels.remove(client, this.#clients.team.get(client)?.label);
    this.#setOrDelete(this.#clients.team, client, team);
    this.#labels.add(client, team?.label);
    this.teams.setRecord(client.slice(TEAM_TAG.length), stored);
  }

  #labeledRecord(id: string): Customer | Team | undefined {
    return this.#clients.customer.get(id) ?? this.#clients.team.get(id);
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
