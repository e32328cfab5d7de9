/** Finds the customers that have a label, without a search of all customers. */
import { hash } from '../../base/hash.ts';
import type { Customer } from './record.ts';

/** Returns a label without what people ignore: its case, and the white space around it. */
export function comparableLabel(label: string): string {
  return label.trim().normalize().toLowerCase();
}

/** Returns whether two labels look the same, including their case. */
export function isSameLabel(a: string, b: string): boolean {
  return a.trim().normalize() === b.trim().normalize();
}

/**
 * Groups customers by their {@link comparableLabel}. An expired customer stays until its record is
 * removed.
 */
export class LabelIndex {
  /**
   * The clients by the hash of their label, which saves a copy of each label. Most labels have one
   * client, for which a set would take several times the memory.
   */
  readonly #clients = new Map<number, string | Set<string>>();
  readonly #customers: ReadonlyMap<string, Customer>;

  /** @param customers has the record of each client in the index */
  constructor(customers: ReadonlyMap<string, Customer>) {
    this.#customers = customers;
  }

  /** Adds a customer, if it has a label. A stored label is not validated, and can have any type. */
  add(client: string, { label }: Customer): void {
    if (typeof label !== 'string') return;

    const key = hashOf(comparableLabel(label));
    const others = this.#clients.get(key);
    if (others instanceof Set) others.add(client);
    else this.#clients.set(key, others === undefined ? client : new Set([others, client]));
  }

  /** Removes a customer that was added with this record. */
  remove(client: string, { label }: Customer): void {
    if (typeof label !== 'string') return;

    const key = hashOf(comparableLabel(label));
    const clients = this.#clients.get(key);
    if (clients instanceof Set && clients.size > 1) clients.delete(client);
    else this.#clients.delete(key);
  }

  /**
   * Iterates over the IDs of the customers that have this label, ignoring case. All customers can
   * share a label such as `Trial`, so take only as many as you need. The iterator follows later
   * changes, so do not hold it across an `await`.
   */
  clientsWith(label: string): IteratorObject<string> {
    const wanted = comparableLabel(label);
    const known = this.#clients.get(hashOf(wanted)) ?? [];
    const candidates = typeof known === 'string' ? [known] : known;
    return candidates.values().filter((client) => {
      const own = this.#customers.get(client)?.label;
      return own === label || (own !== undefined && comparableLabel(own) === wanted);
    });
  }
}

/** Returns a hash of 31 bits, because V8 needs no heap object for such a small integer. */
function hashOf(label: string): number {
  return hash(label, 0) >> 1;
}
