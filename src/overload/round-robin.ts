/** The order in which the fair queues of this folder serve their addresses. */
import assert from 'node:assert/strict';

/**
 * A queue in which addresses are served in round-robin order, and so are the items of each address.
 * A new address waits for one item of each other address, however many items these have queued.
 */
export class RoundRobin<Item> {
  /** The items by address. What is next comes first, and no set is empty. */
  readonly #items = new Map<string, Set<Item>>();
  #size = 0;

  /** The number of items of all addresses. */
  get size(): number {
    return this.#size;
  }

  /** Returns the number of items of one address. */
  sizeOf(address: string): number {
    return this.#items.get(address)?.size ?? 0;
  }

  /** Adds an item behind the other items of its address, unless it is in the queue already. */
  add(address: string, item: Item): void {
    const items = this.#items.get(address) ?? new Set();
    if (!items.has(item)) this.#size++;
    this.#items.set(address, items.add(item));
  }

  /** Removes an item, if it is in the queue. */
  delete(address: string, item: Item): void {
    const items = this.#items.get(address);
    if (!items?.delete(item)) return;
    this.#size--;
    if (items.size === 0) this.#items.delete(address);
  }

  /**
   * Returns the next item, and moves both the item and its address to the back. The
   * queue must not be empty.
   */
  rotate(): { readonly address: string; readonly item: Item } {
    const [first] = this.#items;
    assert(first !== undefined, 'the queue has an item');
    const [address, items] = first;
    const [item] = items;
    assert(item !== undefined, 'an address in the queue has an item');

    items.delete(item);
    this.#items.delete(address);
    this.#items.set(address, items.add(item));
    return { address, item };
  }

  /** Removes and returns the next item. The queue must not be empty. */
  shift(): Item {
    const { address, item } = this.rotate();
    this.delete(address, item);
    return item;
  }
}
