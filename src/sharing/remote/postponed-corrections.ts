/** Keeps the refunds and additional charges that wait for their node, in bounded memory. */
import type { UnitSettlement } from './counter-store.ts';

/** The corrections of each counter stay in their order, and the oldest counter comes first. */
export class PostponedCorrections {
  readonly #maxSize: number;
  readonly #byCounter = new Map<string, UnitSettlement[]>();
  #size = 0;

  constructor(maxSize: number) {
    this.#maxSize = maxSize;
  }

  /** The number of corrections. */
  get size(): number {
    return this.#size;
  }

  /** Returns whether a correction of the counter is waiting. */
  has(counter: string): boolean {
    return this.#byCounter.has(counter);
  }

  /** Returns the number of corrections of a counter. */
  countOf(counter: string): number {
    return this.#byCounter.get(counter)?.length ?? 0;
  }

  /** Returns the counters that have corrections now. */
  counters(): string[] {
    return [...this.#byCounter.keys()];
  }

  /** Returns all corrections. */
  all(): UnitSettlement[] {
    return [...this.#byCounter.values()].flat();
  }

  /** Keeps as many corrections as there is room for, and returns the others. */
  add(corrections: readonly UnitSettlement[]): UnitSettlement[] {
    const kept = corrections.slice(0, this.#maxSize - this.#size);
    for (const correction of kept) {
      const ofCounter = this.#byCounter.get(correction.counter);
      if (ofCounter === undefined) this.#byCounter.set(correction.counter, [correction]);
      else ofCounter.push(correction);
    }
    this.#size += kept.length;
    return corrections.slice(kept.length);
  }

  /** Removes and returns the oldest corrections of a counter, at most `count` of them. */
  take(counter: string, count = Number.POSITIVE_INFINITY): UnitSettlement[] {
    const ofCounter = this.#byCounter.get(counter) ?? [];
    const taken = ofCounter.splice(0, count);
    if (ofCounter.length === 0) this.#byCounter.delete(counter);
    this.#size -= taken.length;
    return taken;
  }
}
