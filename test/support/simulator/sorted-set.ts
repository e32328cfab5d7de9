/** A sorted set of the simulated Redis. */

/** A member and its score. */
export type Scored = readonly [member: string, score: number];

const MAX_SMALL_SET = 128;

/** Keeps members ordered by their scores, and members with equal scores by their names. */
export class SortedSet {
  readonly #scores = new Map<string, number>();
  readonly #ranked: Scored[] = [];

  /** The members by their rank. */
  get ranked(): readonly Scored[] {
    return this.#ranked;
  }

  scoreOf(member: string): number | undefined {
    return this.#scores.get(member);
  }

  /** Returns a page in an order that scores do not change, and the next cursor or 0. */
  scan(cursor: number, count: number): { readonly next: number; readonly page: readonly Scored[] } {
    // Redis, too, ignores COUNT for a small set, and returns all of it by rank.
    if (cursor === 0 && this.#ranked.length <= MAX_SMALL_SET)
      return { next: 0, page: this.#ranked };

    const end = cursor + count;
    const page = [...this.#scores].slice(cursor, end);
    return { next: end < this.#scores.size ? end : 0, page };
  }

  /** Sets the score of a member, or removes the member if the score is undefined. */
  set(member: string, score: number | undefined): void {
    const before = this.#scores.get(member);
    if (before !== undefined) this.#ranked.splice(this.#rankOf(member, before), 1);

    if (score === undefined) {
      this.#scores.delete(member);
    } else {
      this.#scores.set(member, score);
      this.#ranked.splice(this.#rankOf(member, score), 0, [member, score]);
    }
  }

  /** Returns the rank that a member has, or would have, by binary search. */
  #rankOf(member: string, score: number): number {
    let low = 0;
    let high = this.#ranked.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const [other = '', otherScore = 0] = this.#ranked[middle] ?? [];
      if (otherScore < score || (otherScore === score && other < member)) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
