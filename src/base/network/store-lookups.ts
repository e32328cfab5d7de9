/** Looks up the names of Redis and etcd, also if DNS takes longer than an attempt to connect. */
import type { LookupAddress, LookupOptions } from 'node:dns';
import dns from 'node:dns/promises';
import type { LookupFunction } from 'node:net';
import type { Clock } from '../clock.ts';
import { AddressOrder } from './address-order.ts';
import { answerLookup } from './answer-lookup.ts';

/** A late answer outlasts the pause before the next attempt, and attempts at other nodes. */
const KEEP_UNUSED_MS = 10_000;
/** Some sockets follow each other, such as one for the slot map and one for calls. */
const KEEP_USED_MS = 500;
/** Each lookup occupies a thread. A second lookup overtakes a first whose packet was lost. */
const MAX_LOOKUPS_PER_NAME = 2;

/** An attempt to connect that needs the addresses of a name. */
interface ConnectAttempt {
  readonly isWaiting: () => boolean;
  readonly order: AddressOrder;
  readonly options: LookupOptions;
  readonly callback: Parameters<LookupFunction>[2];
}

/** The running lookups of a name. The first answer ends the search. */
interface NameSearch {
  attempts: ConnectAttempt[];
  lookups: number;
  /** Whether an attempt has timed out during the search. */
  isLate: boolean;
}

/**
 * If the first name server is down, each lookup takes 5 s, and no attempt to connect waits that
 * long. An answer that comes too late for its attempt therefore serves the next attempt.
 *
 * Unlike with upstreams, the addresses of earlier connections are not a fallback, because they can
 * belong to a demoted primary. All sockets of one object must ask for the same address family.
 */
export class StoreLookups {
  readonly #clock: Clock;
  readonly #searches = new Map<string, NameSearch>();
  readonly #lateAnswers = new Map<string, readonly LookupAddress[]>();
  readonly #orders = new Map<string, AddressOrder>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the `lookup` option for one socket.
   *
   * @param server identifies the name and the port for {@link orderOf}
   * @param isWaiting returns false once the attempt has been given up
   */
  forAttempt(server: string, isWaiting: () => boolean): LookupFunction {
    // The caller first has to get its socket, and to listen for errors.
    return (name, options, callback) => {
      const order = this.orderOf(server);
      queueMicrotask(() => this.#serve(name, { isWaiting, order, options, callback }));
    };
  }

  /**
   * Returns the order of the addresses of a name. Skip an address only if any server behind the
   * name will do. That is not true of `redis.url`, because another server has other counters.
   */
  orderOf(server: string): AddressOrder {
    const order = this.#orders.get(server) ?? new AddressOrder();
    this.#orders.set(server, order);
    return order;
  }

  #serve(name: string, attempt: ConnectAttempt): void {
    const late = this.#lateAnswers.get(name);
    if (late !== undefined) {
      this.#forgetAfter(KEEP_USED_MS, name, late);
      answerLookup(attempt.order.sort(late), attempt.options, attempt.callback);
      return;
    }

    const search: NameSearch = this.#searches.get(name) ?? {
      attempts: [],
      lookups: 0,
      isLate: false,
    };
    this.#searches.set(name, search);
    search.isLate ||= search.attempts.some(({ isWaiting }) => !isWaiting());
    search.attempts = [...search.attempts.filter(({ isWaiting }) => isWaiting()), attempt];
    if (search.lookups === MAX_LOOKUPS_PER_NAME) return;

    search.lookups++;
    dns.lookup(name, { ...attempt.options, all: true }).then(
      (addresses) => this.#onAnswer(name, search, addresses),
      (error: NodeJS.ErrnoException) => this.#onError(name, search, error),
    );
  }

  #onAnswer(name: string, search: NameSearch, addresses: readonly LookupAddress[]): void {
    if (this.#searches.get(name) !== search) return;
    this.#searches.delete(name);

    const waiting = search.attempts.filter(({ isWaiting }) => isWaiting());
    if (search.isLate || waiting.length < search.attempts.length) {
      this.#lateAnswers.set(name, addresses);
      this.#forgetAfter(waiting.length > 0 ? KEEP_USED_MS : KEEP_UNUSED_MS, name, addresses);
    }
    for (const { order, options, callback } of waiting) {
      answerLookup(order.sort(addresses), options, callback);
    }
  }

  #onError(name: string, search: NameSearch, error: NodeJS.ErrnoException): void {
    if (this.#searches.get(name) !== search) return;
    search.lookups--;
    if (search.lookups === 0) this.#searches.delete(name);

    for (const { isWaiting, callback } of search.attempts.splice(0)) {
      if (isWaiting()) callback(error, '');
    }
  }

  #forgetAfter(ms: number, name: string, addresses: readonly LookupAddress[]): void {
    this.#clock.after(ms, () => {
      if (this.#lateAnswers.get(name) === addresses) this.#lateAnswers.delete(name);
    });
  }
}
