/**
 * Lets a request that waits for one server of an upstream take another server that has room first.
 *
 * A request waits in only one queue, with one deadline. The queues stay with their servers, because
 * requests with a sticky key, and health checks, can only use one server.
 */
import type { PooledCall } from '../../http/pooled-call.ts';

/** The slots of one server, and the requests that wait for them. */
export interface ServerQueue {
  readonly isFull: boolean;
  hasRoomFor(client: string, isUpgrade: boolean): boolean;
  /** Yields each client's oldest request in round-robin order, and its next if that one leaves. */
  nextInLine(): Iterable<PooledCall>;
}

/** The queues of all servers of one upstream. */
export class ServerQueues {
  /** The queues that have requests. The first is served next. */
  readonly #occupied = new Set<ServerQueue>();

  /** Notes that a queue has a request. */
  add(queue: ServerQueue): void {
    this.#occupied.add(queue);
  }

  /** Notes that a queue is empty. */
  delete(queue: ServerQueue): void {
    this.#occupied.delete(queue);
  }

  /** Offers the slots for which a server has no requests of its own to those of other servers. */
  offerRoom(free: ServerQueue): void {
    if (this.#occupied.size === 0 || free.isFull) return;

    for (const queue of [...this.#occupied]) {
      if (queue === free) continue;
      for (const { share, request, handler } of queue.nextInLine()) {
        if (!free.hasRoomFor(share.client, request.upgrade !== undefined)) continue;
        handler.onRoomElsewhere?.();
        if (!free.isFull) continue;

        if (this.#occupied.delete(queue)) this.#occupied.add(queue);
        return;
      }
    }
  }
}
