/**
 * Remembers for a short time how much of its share an instance has used for each counter. While the
 * store is unavailable, each instance decides alone, within its share of what a counter has left.
 * Such a period is a fallback.
 */
import type { Clock } from '../../../base/clock.ts';
import type { Account } from './account.ts';
import type { Fallback } from './fallback.ts';

/** A fallback that has nothing left to send to the store. */
interface EndedFallback {
  fallback: Fallback;
  /** The monotonic time from which a failure counts as a new outage. */
  readonly expiresAt: number;
}

/**
 * One reply does not prove that an outage is over. A full Redis accepts a few writes whenever some
 * counters expire. While a network partition heals, a leader can reply, and stop leading a moment
 * later. The next fallback then continues the ended fallback, because the instance would otherwise
 * get a second share in the same outage.
 *
 * With Redis, single timeouts neither begin nor prolong an outage. Otherwise, one timeout per
 * minute would use up a share over time, although Redis has counted every request.
 */
export class EndedFallbacks {
  readonly #clock: Clock;
  readonly #keepMs: number;
  /** The entries are in the order in which they expire. */
  readonly #entries = new Map<Account, EndedFallback>();

  /** @param keepMs how long each fallback is remembered, in milliseconds */
  constructor(clock: Clock, keepMs: number) {
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  /**
   * Remembers the current fallback of the account, if it has any units. A fallback that is no
   * outage only replaces one that is already remembered, and keeps the time at which that expires.
   */
  add(account: Account): void {
    const { fallback } = account;
    if (fallback?.state === undefined || this.#keepMs === 0) return;

    if (!fallback.isOutage) {
      const ended = this.#entries.get(account);
      if (ended !== undefined) ended.fallback = fallback;
      return;
    }

    const expiresAt = this.#clock.monotonic() + this.#keepMs;
    this.#entries.delete(account);
    this.#entries.set(account, { fallback, expiresAt });
  }

  /** Returns the fallback of the account that has ended recently, unless a reset has voided it. */
  get(account: Account): Fallback | undefined {
    const ended = this.#entries.get(account);
    if (ended === undefined || ended.expiresAt <= this.#clock.monotonic()) return undefined;
    return ended.fallback.resetTime === account.reset.time ? ended.fallback : undefined;
  }

  /** Forgets the ended fallback of the account. */
  delete(account: Account): void {
    this.#entries.delete(account);
  }

  /** Forgets at most `maxCount` fallbacks whose time has passed. */
  dropExpired(maxCount: number): void {
    const now = this.#clock.monotonic();
    for (const [account, { expiresAt }] of this.#entries.entries().take(maxCount)) {
      if (expiresAt > now) return;
      this.#entries.delete(account);
    }
  }
}
