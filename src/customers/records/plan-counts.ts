/** Finds the customers whose plan the configuration lacks. */
import type { Clock } from '../../base/clock.ts';
import { PlanIndex } from './plan-index.ts';
import type { Customer, Team } from './record.ts';
import { hasExpired } from './record-replica.ts';
import type { Teams } from './teams.ts';

/** A plan, with the number of customers in use that have or inherit it. */
export interface PlanCount {
  readonly plan: string;
  readonly customers: number;
}

/** Counts customers by their own plan, and by the team whose plan they inherit. */
export class PlanCounts {
  readonly #customers: ReadonlyMap<string, Customer>;
  readonly #teamRecords: ReadonlyMap<string, Team>;
  readonly #teams: Teams;
  readonly #plans: PlanIndex;
  /** It is built when the first team has an unknown plan. */
  #heirs: PlanIndex | undefined;

  /** The maps have the records by their client. Their owner reports each change of a customer. */
  constructor(
    customers: ReadonlyMap<string, Customer>,
    teamRecords: ReadonlyMap<string, Team>,
    teams: Teams,
  ) {
    this.#customers = customers;
    this.#teamRecords = teamRecords;
    this.#teams = teams;
    this.#plans = new PlanIndex(customers.values(), ({ plan }) => plan);
  }

  /** Counts a customer. */
  add(customer: Customer): void {
    this.#plans.add(customer);
    this.#heirs?.add(customer);
  }

  /** Removes a customer that was added with this record. */
  remove(customer: Customer): void {
    this.#plans.remove(customer);
    this.#heirs?.remove(customer);
  }

  /**
   * Returns each plan that is not in `known`, with the unexpired customers that get it.
   * @param rotated the IDs of the rotated keys, which do not count
   */
  unknown(known: ReadonlySet<string>, rotated: Iterable<string>, clock: Clock): PlanCount[] {
    const now = clock.now();
    const counts = new Map<string, number>();
    for (const plan of this.#plans.plans()) {
      if (!known.has(plan)) counts.set(plan, this.#plans.count(plan, now));
    }

    for (const { name, plan } of this.#teamRecords.values()) {
      if (plan === undefined || known.has(plan)) continue;
      this.#heirs ??= new PlanIndex(this.#customers.values(), inheritsFrom);
      counts.set(plan, (counts.get(plan) ?? 0) + this.#heirs.count(name, now));
    }

    for (const client of counts.size === 0 ? [] : rotated) {
      const customer = this.#customers.get(client);
      if (customer === undefined || hasExpired(customer, clock)) continue;

      const { plan = '' } = this.#teams.withInheritedPlan(customer);
      const count = counts.get(plan);
      if (count !== undefined) counts.set(plan, count - 1);
    }

    const all = Array.from(counts, ([plan, customers]) => ({ plan, customers }));
    return all.filter(({ customers }) => customers > 0);
  }
}

/** Returns the team whose plan a customer gets, unless the customer names its own. */
function inheritsFrom({ plan, team }: Customer): string | undefined {
  return plan === undefined ? team : undefined;
}
