/** Counts the customers of each plan, without a search of all customers. */
import type { Customer } from './record.ts';

/** The number of customers for each time of expiry, in Unix milliseconds. */
type CountsByExpiry = Map<number, number>;

/** Customers without an expiry share one entry, so the index is usually tiny. */
export class PlanIndex {
  readonly #plans = new Map<string, CountsByExpiry>();
  readonly #planOf: (customer: Customer) => string | undefined;

  /** @param planOf returns the name under which a customer counts, if it has one */
  constructor(customers: Iterable<Customer>, planOf: (customer: Customer) => string | undefined) {
    this.#planOf = planOf;
    for (const customer of customers) this.add(customer);
  }

  /** Adds a customer, if it has a plan. */
  add(customer: Customer): void {
    this.#change(customer, 1);
  }

  /** Removes a customer that was added with this record. */
  remove(customer: Customer): void {
    this.#change(customer, -1);
  }

  /** Returns the plans of all customers, including customers that have expired. */
  plans(): Iterable<string> {
    return this.#plans.keys();
  }

  /** Counts the customers that have this plan, and have not expired at the Unix time `now`. */
  count(plan: string, now: number): number {
    let valid = 0;
    for (const [expiry, customers] of this.#plans.get(plan) ?? []) {
      if (expiry > now) valid += customers;
    }
    return valid;
  }

  #change(customer: Customer, difference: number): void {
    const plan = this.#planOf(customer);
    if (plan === undefined) return;

    const parsed = Date.parse(customer.expires ?? '');
    const expiry = Number.isNaN(parsed) ? Number.POSITIVE_INFINITY : parsed;
    const counts: CountsByExpiry = this.#plans.get(plan) ?? new Map();
    const customers = (counts.get(expiry) ?? 0) + difference;
    if (customers === 0) counts.delete(expiry);
    else counts.set(expiry, customers);

    if (counts.size === 0) this.#plans.delete(plan);
    else this.#plans.set(plan, counts);
  }
}
