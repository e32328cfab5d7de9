/** Finds the plans in a team, without a search of all customers or of all members of the team. */

import { hashLong } from '../../request/keys/key-hash.ts';
import type { Customer } from './record.ts';
import { teamKey } from './team-id.ts';

/** The clients of one team by the name of their plan, which is `undefined` if they have none. */
type Members = Map<string | undefined, Set<string>>;

/** Teams up to this size are lists, because a map and a set take 400 bytes for each team. */
const MAX_LISTED_MEMBERS = 8;

/** Groups customers by team and plan. An expired customer stays until its record is removed. */
export class TeamIndex {
  /** A team with one member is stored as that member's ID, which saves the memory of a list. */
  readonly #teams = new Map<string, Members | readonly string[] | string>();
  readonly #customers: ReadonlyMap<string, Customer>;

  /** @param customers must have a client's record before {@link add} is called for the client */
  constructor(customers: ReadonlyMap<string, Customer>) {
    this.#customers = customers;
  }

  /** Adds a customer, if it has a team. A stored team is not validated, and can have any type. */
  add(client: string, { team, plan }: Customer): void {
    if (typeof team !== 'string') return;

    const key = teamKey(team);
    const known = this.#teams.get(key) ?? [];
    if (known instanceof Map) addMember(known, client, plan);
    else this.#setMembers(key, listOf(known).concat(client));
  }

  #setMembers(key: string, clients: readonly string[]): void {
    const [first] = clients;
    if (first === undefined) this.#teams.delete(key);
    else if (clients.length === 1) this.#teams.set(key, first);
    else if (clients.length <= MAX_LISTED_MEMBERS) this.#teams.set(key, clients);
    else this.#teams.set(key, this.#byPlan(clients));
  }

  /** Removes a customer that was added with this record. */
  remove(client: string, { team, plan }: Customer): void {
    if (typeof team !== 'string') return;

    const key = teamKey(team);
    const members = this.#teams.get(key) ?? [];
    if (!(members instanceof Map)) {
      const others = listOf(members).filter((member) => member !== client);
      this.#setMembers(key, others);
      return;
    }

    const clients = members.get(plan);
    clients?.delete(client);
    if (clients?.size === 0) members.delete(plan);
    if (members.size === 0) this.#teams.delete(key);
  }

  /** Returns whether the team with this key has a member. */
  has(key: string): boolean {
    return this.#teams.has(key);
  }

  /** Yields the IDs of all members of the team with this name. */
  *membersOf(name: string): Generator<string, undefined> {
    for (const clients of this.#membersAt(teamKey(name))?.values() ?? []) yield* clients;
  }

  /** Returns the IDs of the members of the team with this name that name no plan of their own. */
  membersWithoutPlan(name: string): Iterable<string> {
    return this.#membersAt(teamKey(name))?.get(undefined) ?? [];
  }

  /**
   * Returns the ID of any member of a team, or `undefined` if the team has no members.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  anyMemberOf(team: string): string | undefined {
    const [clients] = this.#membersAt(hashLong(team))?.values() ?? [];
    const [client] = clients ?? [];
    return client;
  }

  /**
   * Returns the names of the plans that the valid members of a team have.
   *
   * @param team the team as a key writes it, or its hash if it is long
   */
  plansOf(team: string, isValid: (client: string) => boolean): (string | undefined)[] {
    const members = [...(this.#membersAt(hashLong(team)) ?? [])];
    return members.filter(([, clients]) => clients.values().some(isValid)).map(([plan]) => plan);
  }

  #membersAt(key: string): Members | undefined {
    const members = this.#teams.get(key);
    if (members === undefined || members instanceof Map) return members;
    return this.#byPlan(listOf(members));
  }

  #byPlan(clients: readonly string[]): Members {
    const members: Members = new Map();
    for (const client of clients) addMember(members, client, this.#customers.get(client)?.plan);
    return members;
  }
}

function listOf(clients: readonly string[] | string): readonly string[] {
  return typeof clients === 'string' ? [clients] : clients;
}

function addMember(members: Members, client: string, plan: string | undefined): void {
  const clients = members.get(plan) ?? new Set();
  members.set(plan, clients.add(client));
}
