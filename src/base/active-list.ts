/** Tracks work in progress, such as requests in flight or calls that wait for a reply. */

/** A member of the list. Only the list uses these neighbors. */
export interface Linked<T> {
  previous: T | undefined;
  next: T | undefined;
}

/**
 * A doubly linked list for members that come and go with every request.
 *
 * A long-lived `Set` or `Map` is slower at this, and fills V8's old generation with garbage. After
 * a few additions and deletions, V8 replaces the hash table of such a collection. The discarded
 * table keeps its entries, and points to its successor so that open iterators can continue. A minor
 * garbage collection assumes that everything in the old generation is alive. Once one table is old,
 * all later tables are therefore promoted, too, with everything that their entries refer to. That
 * can be several kilobytes for each finished request, which only a full collection frees.
 *
 * This list forms no such chain, because a member loses its links when it is removed.
 */
export class ActiveList<T extends Linked<T>> {
  #first: T | undefined;
  #size = 0;

  /** The number of members. */
  get size(): number {
    return this.#size;
  }

  /** Adds a member that is not in the list. */
  add(member: T): void {
    member.next = this.#first;
    if (this.#first !== undefined) this.#first.previous = member;
    this.#first = member;
    this.#size++;
  }

  /** Removes a member, and returns false if it has already been removed. */
  remove(member: T): boolean {
    if (!this.has(member)) return false;

    if (member.previous === undefined) this.#first = member.next;
    else member.previous.next = member.next;
    if (member.next !== undefined) member.next.previous = member.previous;
    member.previous = undefined;
    member.next = undefined;
    this.#size--;
    return true;
  }

  /** Calls `visit` for each member, newest first. It may remove that member, but no other. */
  each(visit: (member: T) => void): void {
    let member = this.#first;
    while (member !== undefined) {
      const next: T | undefined = member.next;
      visit(member);
      member = next;
    }
  }

  /**
   * Yields the members in the order in which they were added. The loop may change the list: it then
   * skips the members that were removed, and does not reach new members.
   */
  *oldestFirst(): Generator<T> {
    const members: T[] = [];
    this.each((member) => members.push(member));
    for (const member of members.reverse()) {
      if (this.has(member)) yield member;
    }
  }

  /** Whether a member is in this list. The member must not belong to another list. */
  has(member: T): boolean {
    return member.previous !== undefined || member === this.#first;
  }
}
