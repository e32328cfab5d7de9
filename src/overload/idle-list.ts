/** Orders idle connections by the start of their idleness. */

/** A member of an {@link IdleList}. Only the list uses these neighbors. */
export interface IdleMember<Member> {
  previous: Member | undefined;
  next: Member | undefined;
}

/**
 * A doubly linked list, oldest first. A connection leaves and joins it with each request, for which
 * a `Set` would be too slow; `base/active-list.ts` explains why.
 */
export class IdleList<Member extends IdleMember<Member>> {
  #oldest: Member | undefined = undefined;
  #newest: Member | undefined = undefined;

  /** Appends a member that is in no list. */
  add(member: Member): void {
    member.previous = this.#newest;
    if (this.#newest === undefined) this.#oldest = member;
    else this.#newest.next = member;
    this.#newest = member;
  }

  /** Removes a member of this list. */
  remove(member: Member): void {
    const { previous, next } = member;
    if (previous === undefined) this.#oldest = next;
    else previous.next = next;
    if (next === undefined) this.#newest = previous;
    else next.previous = previous;
    member.previous = undefined;
    member.next = undefined;
  }

  /** Returns the oldest member, or the oldest member that `isWanted` accepts. */
  oldest(isWanted?: (member: Member) => boolean): Member | undefined {
    let member = this.#oldest;
    while (member !== undefined && isWanted?.(member) === false) member = member.next;
    return member;
  }
}
