/** Adds up the usage of one period that waits for Redis, in bounded memory. */
import { detached } from '../../base/text/detached.ts';
import type { KeyUsage, UsageTerms } from '../../base/vocabulary/usage.ts';
import { NO_MODEL } from '../../base/vocabulary/usage.ts';

/** Usage that also goes into the breakdown of its key. */
export interface CustomerUsage extends KeyUsage {
  readonly customer: string;
  readonly terms: UsageTerms;
}

type Sum = { -readonly [Field in keyof KeyUsage]: KeyUsage[Field] };

/** The most keys of one period that wait for Redis. Clients can invent more. */
export const MAX_KEYS = 200_000;
/** While this many entries of customers wait, new usage gets no breakdown. */
const MAX_CUSTOMER_ENTRIES = 50_000;
/** While this many other entries wait, new usage gets no model. */
const MAX_ENTRIES_WITH_MODEL = 20_000;
/** Models cannot take the room of keys, however many of them clients invent. */
const MAX_OTHER_ENTRIES = MAX_KEYS + MAX_ENTRIES_WITH_MODEL;

/** The work of one call, which keeps Redis busy for about a millisecond. A plain entry has 1. */
const PAGE_WORK = 200;
const MODEL_WORK = 2;
const BREAKDOWN_WORK = 3;
/** Each set gets two numbers for the estimates, in addition to the units. */
const ESTIMATES_FACTOR = 3;

/**
 * Has one entry for each key, model, customer and terms. If too many entries wait, new usage first
 * loses its breakdown and then its model, so that neither takes the room of a total.
 */
export class UsageSums {
  /** By {@link #idOf}, oldest first. */
  readonly #sums = new Map<string, Sum>();
  #customerEntries = 0;

  get size(): number {
    return this.#sums.size;
  }

  /** Whether {@link takePage} would take all entries. */
  get isOnePage(): boolean {
    return this.#sums.values().reduce((work, sum) => work + workOf(sum), 0) <= PAGE_WORK;
  }

  /** Returns false if the usage is lost, because too many keys wait. */
  add(usage: KeyUsage): boolean {
    const id = this.#idOf(usage);
    const sum = this.#sums.get(id);
    if (sum !== undefined) {
      sum.units += usage.units;
      sum.estimatedUnits += usage.estimatedUnits;
      sum.estimatedRequests += usage.estimatedRequests;
      return true;
    }

    if (isOfCustomer(usage)) {
      if (this.#customerEntries >= MAX_CUSTOMER_ENTRIES) {
        return this.add({ ...usage, customer: undefined, terms: undefined });
      }
      this.#customerEntries += 1;
      this.#sums.set(id, { ...usage, customer: detached(usage.customer) });
      return true;
    }

    const otherEntries = this.#sums.size - this.#customerEntries;
    if (otherEntries >= MAX_ENTRIES_WITH_MODEL && usage.model !== NO_MODEL) {
      return this.add({ ...usage, model: NO_MODEL });
    }
    if (otherEntries >= MAX_OTHER_ENTRIES) return false;
    this.#sums.set(id, { ...usage });
    return true;
  }

  /** Removes the oldest entries, as many as one call to Redis can store. */
  takePage(): KeyUsage[] {
    const page: KeyUsage[] = [];
    let work = 0;
    for (const [id, sum] of this.#sums) {
      work += workOf(sum);
      if (work > PAGE_WORK) break;

      page.push(sum);
      this.#sums.delete(id);
      if (isOfCustomer(sum)) this.#customerEntries -= 1;
    }
    return page;
  }

  /** The first entry of a customer or a key gets a short ID, so most requests build no string. */
  #idOf(usage: KeyUsage): string {
    const { key, model, customer, terms } = usage;
    const first = this.#sums.get(customer ?? key);
    if (first === undefined || isSameEntry(first, usage)) return customer ?? key;
    return `${key} ${customer} ${terms?.day} ${terms?.quota} ${terms?.plan}\n${model}`;
  }
}

/** Returns whether usage gets a breakdown. */
export function isOfCustomer(usage: KeyUsage): usage is CustomerUsage {
  return usage.customer !== undefined;
}

function isSameEntry(a: KeyUsage, b: KeyUsage): boolean {
  return a.terms === b.terms && a.key === b.key && a.model === b.model;
}

function workOf(usage: KeyUsage): number {
  const ofModel = usage.model === NO_MODEL ? 0 : MODEL_WORK;
  const ofBreakdown = isOfCustomer(usage) ? BREAKDOWN_WORK : 0;
  return (1 + ofModel + ofBreakdown) * (usage.estimatedRequests > 0 ? ESTIMATES_FACTOR : 1);
}
