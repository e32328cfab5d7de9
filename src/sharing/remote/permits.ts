import type { Clock, Timer } from '../../core/clock.ts';
import type { Check, Decision } from '../strategy.ts';
import type { SettleQueue } from './settle-queue.ts';

export interface PermitsOptions {
  readonly clock: Clock;
  readonly queue: SettleQueue;
  /** Unique among all instances that share limits, and different after each start. */
  readonly prefix: string;
  readonly liveInstances: () => number;
}

/** A permit of a request in flight. */
interface Held {
  readonly check: Check;
  readonly leaseMs: number;
  /** Time of the next renewal, on the monotonic clock. */
  renewAt: number;
}

/** Interval for finding leases to renew: a quarter of the shortest lease that can be configured. */
const RENEW_MS = 25;

/**
 * The permits of this instance's requests in flight. Renews them until the requests have ended, and
 * registers them again after Redis has lost them. While Redis is unavailable, each instance allows
 * an equal share of the permits.
 */
export class Permits {
  readonly #options: PermitsOptions;
  /** By name. */
  readonly #held = new Map<string, Held>();
  /** Number of held permits, by counter. */
  readonly #counts = new Map<string, number>();
  #serial = 0;
  /** Active while there are permits. */
  #timer: Timer | undefined;
  /** Monotonic time before which no renewal is due. */
  #renewAt = Number.POSITIVE_INFINITY;

  constructor(options: PermitsOptions) {
    this.#options = options;
  }

  /** Names of new permits for the checks of `concurrency` limits; undefined if there are none. */
  namesFor(checks: readonly Check[]): readonly (string | undefined)[] | undefined {
    if (!checks.some(({ policy }) => policy.algorithm === 'concurrency')) return undefined;
    return checks.map(({ policy }) =>
      policy.algorithm === 'concurrency' ? this.#nextName() : undefined,
    );
  }

  #nextName(): string {
    this.#serial += 1;
    return this.#options.prefix + this.#serial.toString(36);
  }

  /** Renews a permit that Redis has granted, until {@link release}. */
  keep(check: Check, permit: string): void {
    if (check.policy.algorithm !== 'concurrency') return;
    const { clock } = this.#options;
    const { leaseMs } = check.policy;
    const renewAt = clock.monotonic() + renewalInterval(leaseMs);
    this.#held.set(permit, { check, leaseMs, renewAt });
    this.#counts.set(check.counter, (this.#counts.get(check.counter) ?? 0) + 1);
    this.#renewAt = Math.min(this.#renewAt, renewAt);
    this.#timer ??= clock.every(RENEW_MS, () => this.#renewDue());
  }

  release(check: Check, permit: string): void {
    if (this.#held.delete(permit)) {
      const left = (this.#counts.get(check.counter) ?? 0) - 1;
      if (left > 0) this.#counts.set(check.counter, left);
      else this.#counts.delete(check.counter);
    }
    this.#options.queue.release(check, permit);
  }

  /**
   * Decides while Redis is unavailable, or has incomplete permits. It gets the permit as soon as it
   * is available.
   */
  decideAlone(check: Check): Decision {
    const { policy, onFailure, counter } = check;
    const held = this.#counts.get(counter) ?? 0;
    const share = Math.max(
      1,
      Math.floor(policy.limit / Math.max(1, this.#options.liveInstances())),
    );
    const isCounted = onFailure === 'local';
    const allowed = !isCounted || held < share;
    const permit = allowed ? this.#nextName() : undefined;
    if (permit !== undefined) {
      this.keep(check, permit);
      this.#options.queue.renew(check, permit);
    }
    return {
      allowed,
      remaining: isCounted ? Math.max(0, share - held - 1) : Number.POSITIVE_INFINITY,
      retryAfterMs: allowed ? 0 : 1_000,
      resetMs: policy.algorithm === 'concurrency' ? policy.leaseMs : 0,
      at: 0,
      by: onFailure,
      permit,
    };
  }

  /** Renews all permits now, because Redis may have lost them, or does not have them yet. */
  renewAll(): void {
    for (const held of this.#held.values()) held.renewAt = Number.NEGATIVE_INFINITY;
    this.#renewAt = Number.NEGATIVE_INFINITY;
    this.#renewDue();
  }

  close(): void {
    this.#timer?.cancel();
  }

  #renewDue(): void {
    if (this.#held.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    const now = this.#options.clock.monotonic();
    if (now < this.#renewAt) return;
    this.#renewAt = Number.POSITIVE_INFINITY;
    for (const [permit, held] of this.#held) {
      if (now >= held.renewAt) {
        held.renewAt = now + renewalInterval(held.leaseMs);
        this.#options.queue.renew(held.check, permit);
      }
      this.#renewAt = Math.min(this.#renewAt, held.renewAt);
    }
  }
}

/** A third of the lease, to tolerate two lost renewals. */
function renewalInterval(leaseMs: number): number {
  return leaseMs / 3;
}
