/** Keeps the permits of `concurrency` limits alive in the store while their requests run. */
import { MIN_PERMIT_TTL_MS } from '../../algorithms/concurrency.ts';
import type { Clock, Timer } from '../../base/clock.ts';
import type { Check, Decision, Reservation } from '../strategy.ts';
import type { SettleQueue } from './settle-queue.ts';

/** The settings and dependencies of {@link Permits}. */
export interface PermitsOptions {
  readonly clock: Clock;
  readonly queue: Pick<SettleQueue, 'register' | 'renew' | 'release'>;
  /** Ends with a dot. It is unique among all processes, and different after each start. */
  readonly prefix: string;
  readonly liveProcesses: () => number;
}

/** Says that all permits of a process up to `lastSerial` have ended, except for `serials`. */
export interface RunningPermits {
  readonly prefix: string;
  readonly lastSerial: number;
  readonly serials: readonly number[];
}

/** The names of the permits of a group of checks. Checks of other algorithms have no name. */
type PermitNames = readonly (string | undefined)[];

/** A permit of a request in flight. */
interface HeldPermit {
  readonly check: Check;
  readonly permitTtlMs: number;
  /** Time of the next renewal, on the monotonic clock. */
  renewAt: number;
}

/** The interval for finding permits to renew. It suffices even for the shortest TTL. */
const RENEW_MS = MIN_PERMIT_TTL_MS / 4;
/** Nobody knows when a permit will be released, so denied clients are told to wait this long. */
const RETRY_AFTER_MS = 1_000;
/** The name of a permit is the prefix of its process, followed by a serial number in this base. */
const SERIAL_RADIX = 36;
/** Keeps {@link RunningPermits} below 200 kB. They say nothing about the permits after these. */
const MAX_LISTED = 20_000;

/**
 * The permits of this process's requests in flight. Renews them until the requests have ended, and
 * registers them again after the store has lost them. While the store is unavailable, each process
 * allows an equal share of the permits.
 */
export class Permits {
  readonly #options: PermitsOptions;
  /** The permits in use, by name. */
  readonly #held = new Map<string, HeldPermit>();
  /** Number of held permits, by counter. */
  readonly #counts = new Map<string, number>();
  /** The permits that the store was asked for, and may already have granted. */
  readonly #undecided = new Set<PermitNames>();
  #serial = 0;
  /** Monotonic time at which the TTL of every released permit has ended. */
  #releasedExpireAt = Number.NEGATIVE_INFINITY;
  /** Active while there are permits. */
  #timer: Timer | undefined;
  /** Monotonic time before which no renewal is due. */
  #renewAt = Number.POSITIVE_INFINITY;

  constructor(options: PermitsOptions) {
    this.#options = options;
  }

  /** Names of new permits for the checks of `concurrency` limits; undefined if there are none. */
  namesFor(checks: readonly Check[]): PermitNames | undefined {
    if (!checks.some(({ policy }) => policy.algorithm === 'concurrency')) return undefined;
    return checks.map(({ policy }) =>
      policy.algorithm === 'concurrency' ? this.#nextName() : undefined,
    );
  }

  /** Lets new permits count as running until their checks have a decision. */
  expect(names: PermitNames, reservation: Reservation | Promise<Reservation>): void {
    if (!(reservation instanceof Promise)) return;
    this.#undecided.add(names);
    const onDecided = (): void => void this.#undecided.delete(names);
    reservation.then(onDecided, onDecided);
  }

  /** Lists the running permits. Returns undefined if no store can still have a released permit. */
  running(): RunningPermits | undefined {
    const { clock, prefix } = this.#options;
    if (clock.monotonic() >= this.#releasedExpireAt) return undefined;

    const undecided = [...this.#undecided].flat().filter((name) => name !== undefined);
    const serials = [...this.#held.keys(), ...undecided]
      .map((name) => splitPermitName(name).serial)
      .sort((a, b) => a - b);
    const firstUnlisted = serials[MAX_LISTED] ?? this.#serial + 1;
    return { prefix, lastSerial: firstUnlisted - 1, serials: serials.slice(0, MAX_LISTED) };
  }

  /** Returns whether the request of a permit is still running. */
  isHeld(permit: string): boolean {
    return this.#held.has(permit);
  }

  /** Returns the counters of which this process holds permits. */
  counters(): IteratorObject<string> {
    return this.#counts.keys();
  }

  #countOf(counter: string): number {
    return this.#counts.get(counter) ?? 0;
  }

  #nextName(): string {
    this.#serial += 1;
    return this.#options.prefix + this.#serial.toString(SERIAL_RADIX);
  }

  /** Renews a permit that the store has granted, until {@link release}. */
  keep(check: Check, permit: string): void {
    if (check.policy.algorithm !== 'concurrency') return;
    const { clock } = this.#options;
    const { permitTtlMs } = check.policy;
    const renewAt = clock.monotonic() + renewalInterval(permitTtlMs);
    this.#held.set(permit, { check, permitTtlMs, renewAt });
    this.#counts.set(check.counter, this.#countOf(check.counter) + 1);
    this.#renewAt = Math.min(this.#renewAt, renewAt);
    this.#timer ??= clock.every(RENEW_MS, () => this.#renewDue());
  }

  /** Stops renewing a permit, and releases it in the store, which may not have granted it. */
  release(check: Check, permit: string): void {
    if (this.#held.delete(permit)) {
      const left = this.#countOf(check.counter) - 1;
      if (left > 0) this.#counts.set(check.counter, left);
      else this.#counts.delete(check.counter);
    }
    const { clock, queue } = this.#options;
    if (check.policy.algorithm === 'concurrency') {
      const expiresAt = clock.monotonic() + check.policy.permitTtlMs;
      this.#releasedExpireAt = Math.max(this.#releasedExpireAt, expiresAt);
    }
    queue.release(check, permit);
  }

  /**
   * Decides while the store is unavailable, or has incomplete permits. The store gets the permit
   * when it is available.
   */
  decideFallback(check: Check): Decision {
    const { policy, onFailure, counter, needs = 1 } = check;
    const held = this.#countOf(counter);
    const processes = Math.max(1, this.#options.liveProcesses());
    const share = Math.max(1, Math.floor(policy.limit / processes));
    const isCounted = onFailure === 'local';
    // The needs refer to the whole limit, so they must not put a small share out of reach.
    const allowed = !isCounted || held + Math.min(needs, share) <= share;

    const permit = allowed ? this.#nextName() : undefined;
    if (permit !== undefined) {
      this.keep(check, permit);
      this.#options.queue.register(check, permit);
    }

    return {
      allowed,
      remaining: isCounted
        ? Math.max(0, share - held - (allowed ? 1 : 0))
        : Number.POSITIVE_INFINITY,
      retryAfterMs: allowed ? 0 : RETRY_AFTER_MS,
      resetMs: policy.algorithm === 'concurrency' ? policy.permitTtlMs : 0,
      at: 0,
      by: onFailure,
      permit,
    };
  }

  /** Renews all permits now, because the store may have lost them, or does not have them yet. */
  renewAll(): void {
    for (const held of this.#held.values()) held.renewAt = Number.NEGATIVE_INFINITY;
    this.#renewAt = Number.NEGATIVE_INFINITY;
    this.#renewDue();
  }

  /** Renews the permits of one counter now. */
  renew(counter: string): void {
    if (!this.#counts.has(counter)) return;
    for (const [permit, { check }] of this.#held) {
      if (check.counter === counter) this.#options.queue.renew(check, permit);
    }
  }

  /** Stops renewing. The permits that are still held expire in the store. */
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
        held.renewAt = now + renewalInterval(held.permitTtlMs);
        this.#options.queue.renew(held.check, permit);
      }
      this.#renewAt = Math.min(this.#renewAt, held.renewAt);
    }
  }
}

/** Returns the two parts of the name of a permit. */
export function splitPermitName(name: string): { prefix: string; serial: number } {
  const serialAt = name.lastIndexOf('.') + 1;
  const serial = Number.parseInt(name.slice(serialAt), SERIAL_RADIX);
  return { prefix: name.slice(0, serialAt), serial };
}

/** A third of the TTL, to tolerate two lost renewals. */
function renewalInterval(permitTtlMs: number): number {
  return permitTtlMs / 3;
}
