/** Reads the maps of `Records` in pages that are sorted by name. */
import type { Clock } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import type { RecordValue } from './record.ts';
import { hasExpired, RECORDS_PER_ITERATION } from './record-replica.ts';
import { SortedNames } from './sorted-names.ts';

/** Sorting a name takes about 20 comparisons, so fewer names fit into an iteration. */
const NAMES_PER_ITERATION = 2_000;

/** The records of one kind by their client, or the overrides of one limit by their key. */
type ValuesByName<Value = RecordValue> = ReadonlyMap<string, Value>;

/** The names in one map. Until `sorted` resolves, some of them are missing. */
interface Order {
  readonly names: SortedNames;
  readonly sorted: Promise<void>;
}

/** Which records a page contains. */
interface PageSelection<Value> {
  /** The last name of the previous page, or an empty string for the first page. */
  readonly after: string;
  readonly count: number;
  /** The only names to consider. If they are given, the map does not have to be sorted. */
  readonly among?: readonly string[] | undefined;
  readonly includes?: (value: Value) => boolean;
}

/**
 * Sorts the names of a map when its first page is read, and then keeps them sorted. A whole list
 * thus examines each record once, and an instance that is never asked for a list pays nothing.
 */
export class RecordPages {
  readonly #clock: Clock;
  readonly #orders = new Map<ValuesByName, Order>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Must be called after a name was set or deleted in a map. */
  update(values: ValuesByName, name: string): void {
    const names = this.#orders.get(values)?.names;
    if (values.has(name)) names?.add(name);
    else names?.delete(name);
  }

  /**
   * Returns the next records that have not expired. Only the last page has fewer than `count`.
   * Requests are served in between.
   */
  async read<Value extends RecordValue>(
    values: ValuesByName<Value>,
    { after, count, among, includes }: PageSelection<Value>,
  ): Promise<[name: string, value: Value][]> {
    const names =
      among?.filter((name) => name > after).sort() ?? (await this.#namesOf(values)).after(after);

    // Without a filter, the first `count` names usually fill the page.
    const wanted = includes === undefined ? count : RECORDS_PER_ITERATION;
    const batchSize = Math.min(wanted, RECORDS_PER_ITERATION);
    const page: [name: string, value: Value][] = [];
    for await (const batch of yieldingPages(this.#clock, names, batchSize)) {
      for (const name of batch) {
        const value = values.get(name);
        if (value === undefined || includes?.(value) === false) continue;

        if (!hasExpired(value, this.#clock)) page.push([name, value]);
        if (page.length === count) return page;
      }
    }
    return page;
  }

  async #namesOf(values: ValuesByName): Promise<SortedNames> {
    let order = this.#orders.get(values);
    if (order === undefined) {
      const names = new SortedNames();
      order = { names, sorted: this.#addAll(values, names) };
      this.#orders.set(values, order);
    }
    await order.sorted;
    return order.names;
  }

  async #addAll(values: ValuesByName, names: SortedNames): Promise<void> {
    for await (const batch of yieldingPages(this.#clock, values.keys(), NAMES_PER_ITERATION)) {
      for (const name of batch) if (values.has(name)) names.add(name);
    }
  }
}
