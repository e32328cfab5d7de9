/** Finds the plans in a team, without a search of all customers or of all members of the team. */
import { hashLong } from '../../request/keys/key-hash.ts';
import type { Customer } from './record.ts';
import { teamKey } from './team-id.ts';

/** The clients of one team by the name of their plan, which is `undefined` if they have none. */
type Members = Map<string | undefined, Set<string>>;

/** Teams up to this size are lists, because a map and a set take 400 bytes for each team. */
const MAX_LISTED_MEMBERS = 8;

/** A customer in a small team. */
interface Member {
  readonly client: string;
  readonly plan: string | undefined;
}

/** Groups customers by team and plan. An expired customer stays until its record is removed. */
export class TeamIndex {
  readonly #teams = new Map<string, Members | Member[]>();

  /** Adds a customer, if it has a team. A stored team is not validated, and can have any type. */
  add(client: string, { team, plan }: Customer): void {
    if (typeof team !== 'string') return;

    const key = teamKey(team);
    const known = this.#teams.get(key) ?? [];
    if (known instanceof Map) {
      addMember(known, { client, plan });
      return;
    }

    const listed = known.concat({ client, plan });
    this.#teams.set(key, listed.length > MAX_LISTED_MEMBERS ? byPlan(listed) : listed);
  }

  /** Removes a customer that was added with this record. */
  remove(client: string, { team, plan }: Customer): void {
    if (typeof team !== 'string') return;

    const members = this.#teams.get(teamKey(team));
    if (Array.isArray(members)) {
      const others = members.filter((member) => member.client !== client);
      if (others.length === 0) this.#teams.delete(teamKey(team));
      else this.#teams.set(teamKey(team), others);
      return;
    }

    const clients = members?.get(plan);
    clients?.delete(client);
    if (clients?.size === 0) members?.delete(plan);
    if (members?.size === 0) this.#teams.delete(teamKey(team));
  }

  /** Returns the teams that have members, as keys write them. */
  keys(): Iterable<string> {
    return this.#teams.keys();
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
    return Array.isArray(members) ? byPlan(members) : members;
  }
}

function byPlan(listed: readonly Member[]): Members {
  const members: Members = new Map();
  for (const member of listed) addMember(members, member);
  return members;
}

function addMember(members: Members, { client, plan }: Member): void {
  const clients = members.get(plan) ?? new Set();
  members.set(plan, clients.add(client));
}
