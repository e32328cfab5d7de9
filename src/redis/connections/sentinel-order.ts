import type { Address } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';

/** For this long, a sentinel that has failed is asked last. Most failovers take less time. */
const ASK_LAST_MS = 10_000;

/**
 * The order in which the configured sentinels are asked for the primary. They take turns, because a
 * sentinel that is cut off from the others keeps naming the old primary. Discovered sentinels have
 * no turn, so the methods ignore them.
 */
export class SentinelOrder {
  readonly #clock: Clock;
  /** `turnAt` is the time at which a sentinel joins the end of the line. */
  readonly #turns: { readonly sentinel: Address; turnAt: number }[];

  constructor(configured: readonly Address[], clock: Clock) {
    this.#clock = clock;
    this.#turns = configured.map((sentinel) => ({ sentinel, turnAt: 0 }));
  }

  /** Returns all configured sentinels, starting with the next to ask. */
  list(): Address[] {
    return this.#turns.toSorted((a, b) => a.turnAt - b.turnAt).map(({ sentinel }) => sentinel);
  }

  /** Passes the turn to the next sentinel. */
  onReply(sentinel: Address): void {
    this.#move(sentinel, this.#clock.monotonic());
  }

  /** Keeps the sentinel last, so that a failover does not wait for it repeatedly. */
  onFailure(sentinel: Address): void {
    this.#move(sentinel, this.#clock.monotonic() + ASK_LAST_MS);
  }

  /** Puts the sentinel that announces a failover first. The others may not know of it yet. */
  onSwitch(sentinel: Address): void {
    const earliest = Math.min(...this.#turns.map(({ turnAt }) => turnAt));
    this.#move(sentinel, earliest - 1);
  }

  #move({ host, port }: Address, turnAt: number): void {
    for (const turn of this.#turns) {
      if (turn.sentinel.host === host && turn.sentinel.port === port) turn.turnAt = turnAt;
    }
  }
}
