/**
 * Decides which client makes room when all connections, or all streams, are in use.
 *
 * A quota for each client cannot keep a few clients from taking everything: a quota that is large
 * enough for an office behind NAT lets four addresses fill a listener. Nothing is therefore taken
 * from anybody while there is room. After that, the largest client loses one place to each much
 * smaller newcomer.
 *
 * The rule cannot tell an attacker from a large honest client. Enough addresses, each with at most
 * {@link SAFE_PER_CLIENT} places, can still take everything else.
 */
import assert from 'node:assert/strict';

/** A client with at most this many places never loses one. A browser opens six connections. */
export const SAFE_PER_CLIENT = 16;
/** The largest client must hold over this many times as much, so that two never trade places. */
const MIN_RATIO = 2;
/** A flood causes a search for each connection, so a search compares only this many items. */
const MAX_COMPARED = 32;

/** The connections or the streams of each client. No method takes longer with more clients. */
export class ClientHoldings<Item> {
  readonly #byClient = new Map<string, Set<Item>>();
  /** The items of the clients that have more than {@link SAFE_PER_CLIENT}, by their number. */
  readonly #bySize = new Map<number, Set<Set<Item>>>();
  /** The largest key of `#bySize`, or 0. */
  #largestSize = 0;

  /** Returns how many items a client holds. */
  countOf(client: string): number {
    return this.#byClient.get(client)?.size ?? 0;
  }

  /** Adds an item that no client holds yet. */
  add(client: string, item: Item): void {
    let items = this.#byClient.get(client);
    if (items === undefined) {
      items = new Set();
      this.#byClient.set(client, items);
    }
    items.add(item);
    this.#resized(items, items.size - 1);
  }

  /** Removes an item that the client holds. */
  delete(client: string, item: Item): void {
    const items = this.#byClient.get(client);
    assert(items !== undefined, 'only a client that holds an item gives one up');
    items.delete(item);
    if (items.size === 0) this.#byClient.delete(client);
    this.#resized(items, items.size + 1);
  }

  /** Whether the largest client has to make room for a client that holds `count` items. */
  yieldsTo(count: number): boolean {
    return this.#largestSize > count * MIN_RATIO;
  }

  /**
   * Returns the item that the largest client gives up for a newcomer that holds `count` items, or
   * `undefined` if no client has to make room. The caller removes the item.
   *
   * @param lossOf rates the harm of ending an item. Among equal items, the newer one is chosen
   */
  victimFor(count: number, lossOf: (item: Item) => number): Item | undefined {
    if (!this.yieldsTo(count)) return undefined;

    const [items] = this.#bySize.get(this.#largestSize) ?? [];
    assert(items !== undefined, 'a client has the largest size');
    const compared = items.values().take(MAX_COMPARED).toArray();
    // The next search begins with other items, so that valuable ones cannot hide the rest.
    for (const item of compared) {
      items.delete(item);
      items.add(item);
    }
    const losses = compared.map(lossOf);
    return compared[losses.lastIndexOf(Math.min(...losses))];
  }

  /** Updates the ranking after a client has gained or lost one item. */
  #resized(items: Set<Item>, oldSize: number): void {
    if (oldSize > SAFE_PER_CLIENT) {
      const ofOldSize = this.#bySize.get(oldSize);
      ofOldSize?.delete(items);
      if (ofOldSize?.size === 0) {
        this.#bySize.delete(oldSize);
        // This client was the largest, and no other client can be larger than it is now.
        if (oldSize === this.#largestSize) this.#largestSize = 0;
      }
    }

    const { size } = items;
    if (size > SAFE_PER_CLIENT) {
      this.#bySize.set(size, (this.#bySize.get(size) ?? new Set()).add(items));
      this.#largestSize = Math.max(this.#largestSize, size);
    }
  }
}
