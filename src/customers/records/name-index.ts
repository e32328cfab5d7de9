/** Finds the records that have a name, such as a label, without a search of all records. */
import { hash } from '../../base/hash.ts';

/** Groups IDs by a comparable form of their name. */
export class NameIndex {
  /**
   * The IDs by the hash of their name, which saves a copy of each name. Most names have one ID, for
   * which a set would take several times the memory.
   */
  readonly #ids = new Map<number, string | Set<string>>();
  readonly #comparable: (name: string) => string;
  readonly #nameOf: (id: string) => string | undefined;

  /**
   * @param comparable returns the same string for names that count as equal
   * @param nameOf returns the name of an ID in the index
   */
  constructor(comparable: (name: string) => string, nameOf: (id: string) => string | undefined) {
    this.#comparable = comparable;
    this.#nameOf = nameOf;
  }

  /** Adds an ID, if it has a name. A stored name is not validated, and can have any type. */
  add(id: string, name: string | undefined): void {
    if (typeof name !== 'string') return;

    const key = this.#hashOf(name);
    const others = this.#ids.get(key) ?? id;
    if (others instanceof Set) others.add(id);
    else this.#ids.set(key, others === id ? id : new Set([others, id]));
  }

  /** Removes an ID, if it was added with this name. */
  remove(id: string, name: string | undefined): void {
    if (typeof name !== 'string') return;

    const key = this.#hashOf(name);
    const ids = this.#ids.get(key);
    const isLast = ids instanceof Set ? ids.delete(id) && ids.size === 0 : ids === id;
    if (isLast) this.#ids.delete(key);
  }

  /**
   * Iterates over the IDs that have this name. All customers can share a label such as `Trial`, so
   * take only as many as you need. The iterator follows later changes, so do not hold it across an
   * `await`.
   *
   * @param among skips IDs before their names are read
   */
  idsWith(name: string, among?: (id: string) => boolean): IteratorObject<string> {
    const known = this.#ids.get(this.#hashOf(name));
    if (known === undefined) return [].values();

    const wanted = this.#comparable(name);
    const candidates = typeof known === 'string' ? [known] : known;
    return candidates.values().filter((id) => {
      if (among?.(id) === false) return false;
      const own = this.#nameOf(id);
      return own === name || (own !== undefined && this.#comparable(own) === wanted);
    });
  }

  /** Returns a hash of 31 bits, because V8 needs no heap object for such a small integer. */
  #hashOf(name: string): number {
    return hash(this.#comparable(name), 0) >> 1;
  }
}
