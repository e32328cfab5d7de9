/** A priority queue whose items can change and leave. */
import assert from 'node:assert/strict';

/**
 * A binary heap that knows the position of each item, so that adding, moving and deleting any item
 * take O(log n) steps (R. Sedgewick and K. Wayne, Algorithms, section 2.4, "index priority queue").
 */
export class Heap<Item extends object> {
  readonly #items: Item[] = [];
  readonly #positions = new Map<Item, number>();
  readonly #compare: (a: Item, b: Item) => number;

  /** Creates a heap whose first item is the one that `sort(compare)` would put first. */
  constructor(compare: (a: Item, b: Item) => number) {
    this.#compare = compare;
  }

  get size(): number {
    return this.#items.length;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  /** Adds an item, or moves it to its place. Call it after each change that affects the order. */
  put(item: Item): void {
    const position = this.#positions.get(item) ?? this.#items.push(item) - 1;
    this.#settle(item, position);
  }

  /** Removes an item, if the heap contains it. */
  delete(item: Item): void {
    const position = this.#positions.get(item);
    if (position === undefined) return;

    this.#positions.delete(item);
    const last = this.#items.pop();
    if (last !== undefined && last !== item) this.#settle(last, position);
  }

  /** Finds the place of an item, starting from a position that is free for it. */
  #settle(item: Item, start: number): void {
    this.#place(item, this.#sink(item, this.#rise(item, start)));
  }

  /** Moves down the ancestors that come after the item, and returns the position that is free. */
  #rise(item: Item, start: number): number {
    let free = start;
    while (free > 0) {
      const parent = (free - 1) >> 1;
      if (this.#compare(item, this.#at(parent)) >= 0) break;

      this.#place(this.#at(parent), free);
      free = parent;
    }
    return free;
  }

  /** Moves up the descendants that come before the item, and returns the position that is free. */
  #sink(item: Item, start: number): number {
    let free = start;
    while (2 * free + 1 < this.size) {
      const left = 2 * free + 1;
      const right = left + 1;
      const isRightFirst = right < this.size && this.#compare(this.#at(right), this.#at(left)) < 0;
      const child = isRightFirst ? right : left;
      if (this.#compare(this.#at(child), item) >= 0) break;

      this.#place(this.#at(child), free);
      free = child;
    }
    return free;
  }

  #place(item: Item, position: number): void {
    this.#items[position] = item;
    this.#positions.set(item, position);
  }

  #at(position: number): Item {
    const item = this.#items[position];
    assert(item !== undefined, 'a heap has no gaps');
    return item;
  }
}
