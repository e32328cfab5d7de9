/** Tracks the requests in flight, so that a gateway can check their time limits and drain them. */

/** A member of the list. Only the list uses these neighbors. */
export interface Linked<T> {
  previous: T | undefined;
  next: T | undefined;
}

/**
 * The requests in flight: a doubly linked list, because adding to and removing from a Set costs
 * several times more.
 */
export class ActiveList<T extends Linked<T>> {
  #first: T | undefined;
  #size = 0;

  /** The number of requests in flight. */
  get size(): number {
    return this.#size;
  }

  /** Adds an exchange that is not in the list. */
  add(exchange: T): void {
    exchange.next = this.#first;
    if (this.#first !== undefined) this.#first.previous = exchange;
    this.#first = exchange;
    this.#size++;
  }

  /** Removes an exchange, unless it has already been removed. */
  remove(exchange: T): void {
    if (exchange.previous === undefined && exchange !== this.#first) return;

    if (exchange.previous === undefined) this.#first = exchange.next;
    else exchange.previous.next = exchange.next;
    if (exchange.next !== undefined) exchange.next.previous = exchange.previous;
    exchange.previous = undefined;
    exchange.next = undefined;
    this.#size--;
  }

  /** Calls `visit` for each exchange, which it may remove. */
  each(visit: (exchange: T) => void): void {
    let exchange = this.#first;
    while (exchange !== undefined) {
      const next: T | undefined = exchange.next;
      visit(exchange);
      exchange = next;
    }
  }
}
