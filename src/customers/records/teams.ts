/** Answers questions about teams. A team exists as soon as it has a record or a member. */
import type { Clock } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import { lookOfTeam } from '../../config/mistakes/team-look.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { NameIndex } from './name-index.ts';
import type { Customer, Rotation, Team } from './record.ts';
import { hasExpired, RECORDS_PER_ITERATION } from './record-replica.ts';
import { teamKey } from './team-id.ts';
import { TeamIndex } from './team-index.ts';

/**
 * The teams of one process. A parameter `name` is a team as an operator writes it. A parameter
 * `key` is a team as the key of a limit has it: percent-encoded, or hashed if it is long.
 */
export class Teams {
  readonly #clock: Clock;
  readonly #customers: ReadonlyMap<string, Customer>;
  readonly #rotations: ReadonlyMap<string, Rotation>;
  /** The records by their key. They include the hidden values of removed teams. */
  readonly #records = new Map<string, Team>();
  readonly #members: TeamIndex;
  /** The keys of the teams by their look. Most names are their own look, and need no entry. */
  readonly #looks = new NameIndex(lookOfTeam, (key) => this.nameOf(key));
  readonly #firstDays = new Set<number>();

  /** The maps have the records by their client. Their owner reports each change of a customer. */
  constructor(
    clock: Clock,
    customers: ReadonlyMap<string, Customer>,
    rotations: ReadonlyMap<string, Rotation>,
  ) {
    this.#clock = clock;
    this.#customers = customers;
    this.#rotations = rotations;
    this.#members = new TeamIndex(customers);
  }

  /** The first days that the teams have or remember, including all since this process started. */
  get firstDays(): ReadonlySet<number> {
    return this.#firstDays;
  }

  /** Returns the record of a team. */
  named(name: string): Team | undefined {
    return this.#records.size === 0 ? undefined : this.withKey(teamKey(name));
  }

  /** Returns the record of a team. */
  withKey(key: string): Team | undefined {
    const value = this.#records.get(hashLong(key));
    return value?.isRemoved ? undefined : value;
  }

  /** Returns the billing days of a team. They outlast its removal, until its months have ended. */
  billingDaysOf(key: string): Pick<Team, 'firstDay' | 'earlierDays'> | undefined {
    return this.#records.get(hashLong(key));
  }

  /** Returns whether a team has a record or a member, even an expired one. */
  exists(name: string): boolean {
    return this.named(name) !== undefined || this.hasKeys(name);
  }

  /** Returns whether any customer is in a team, even if it has expired. */
  hasKeys(name: string): boolean {
    return this.#members.has(teamKey(name));
  }

  /** Yields the IDs of all members of a team, including expired and rotated ones. */
  membersOf(name: string): IteratorObject<string> {
    return this.#members.membersOf(name);
  }

  /**
   * Calls `visit` for each customer of these teams that has neither expired nor been rotated.
   * Requests are served in between.
   */
  async visitKeys(
    names: readonly string[],
    visit: (client: string, customer: Customer) => void,
  ): Promise<void> {
    // The members are copied, because an edit moves a member to the end, where it would recur.
    const members = names.values().flatMap((name) => [...this.membersOf(name)]);
    for await (const page of yieldingPages(this.#clock, members, RECORDS_PER_ITERATION)) {
      for (const client of page) {
        const customer = this.#customerInUse(client);
        if (customer !== undefined) visit(client, customer);
      }
    }
  }

  /** Returns the IDs of a team's customers that are in use, and name no plan of their own. */
  heirsOf(name: string): string[] {
    const members = [...this.#members.membersWithoutPlan(name)];
    return members.filter((client) => this.#customerInUse(client) !== undefined);
  }

  /** Returns a customer with the plan of its team, unless it names a plan of its own. */
  withInheritedPlan(customer: Customer): Customer {
    if (customer.plan !== undefined || typeof customer.team !== 'string') return customer;
    const plan = this.named(customer.team)?.plan;
    return plan === undefined ? customer : { ...customer, plan };
  }

  /**
   * Returns the distinct names of the plans that the customers of a team have or inherit. The
   * name is `undefined` for customers without a plan.
   */
  plansOf(key: string): (string | undefined)[] {
    const inherited = this.withKey(key)?.plan;
    const plans = this.#members.plansOf(key, (client) => this.#customerInUse(client) !== undefined);
    return inherited === undefined ? plans : [...new Set(plans.map((plan) => plan ?? inherited))];
  }

  /**
   * Returns the plain name of a team. A hash has no name once the team's record and all its
   * members have been removed.
   */
  nameOf(key: string): string | undefined {
    if (!HASHED.test(key)) return percentDecoded(key);

    const member = this.#members.anyMemberOf(key);
    if (member === undefined) return this.#records.get(key)?.name;
    return this.#customers.get(member)?.team;
  }

  /** Returns the name of another team that a person would take for this one. */
  lookAlikeOf(name: string): string | undefined {
    const look = lookOfTeam(name);
    if (look !== name && this.exists(look)) return look;

    const names = this.#looks.idsWith(name).map((key) => this.nameOf(key));
    return names.find((other) => other !== name);
  }

  /** Sets or deletes the record of a team. */
  setRecord(key: string, team: Team | null): void {
    const name = (team ?? this.#records.get(key))?.name;
    if (team === null) this.#records.delete(key);
    else this.#records.set(key, team);

    for (const { firstDay } of team === null ? [] : [team, ...(team.earlierDays ?? [])]) {
      if (firstDay !== undefined) this.#firstDays.add(firstDay);
    }
    this.#updateLook(name);
  }

  /** Adds a customer to its team, if it has one. */
  addMember(client: string, customer: Customer): void {
    this.#members.add(client, customer);
    this.#updateLook(customer.team);
  }

  /** Removes a customer that was added with this record. */
  removeMember(client: string, customer: Customer): void {
    this.#members.remove(client, customer);
    this.#updateLook(customer.team);
  }

  /** A stored name is not validated, and can have any type. */
  #updateLook(name: string | undefined): void {
    if (typeof name !== 'string' || lookOfTeam(name) === name) return;

    if (this.exists(name)) this.#looks.add(teamKey(name), name);
    else this.#looks.remove(teamKey(name), name);
  }

  /** The record of a rotated key stays for invoices, but its successor stands for the customer. */
  #customerInUse(client: string): Customer | undefined {
    const customer = this.#rotations.has(client) ? undefined : this.#customers.get(client);
    return customer === undefined || hasExpired(customer, this.#clock) ? undefined : customer;
  }
}
