import type { Clock, Timer } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';
import type { RedisKeys } from './redis-keys.ts';

export interface HeartbeatOptions {
  readonly clock: Clock;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** Unique name of this instance. */
  readonly instance: string;
  /** Assumed number of live instances until Redis has replied. */
  readonly assumed: number;
  /** Called after an operator has reset these counters. undefined: unknown ones */
  readonly onReset: (counters: readonly string[] | undefined) => void;
  /** Called after Redis has lost its data, or this instance was disconnected. */
  readonly onLoss: () => void;
  /** Called when an instance requests the busiest keys of these limits. Must not throw. */
  readonly onTopWanted?: (limits: readonly string[]) => void;
}

const INTERVAL_MS = 1_000;
/** Redis keeps the names of counters that were reset for this long. */
const RESETS_MS = 60_000;
/** An instance without a heartbeat for this long does not count as live. */
const LEASE_MS = 5_000;

/**
 * Registers this instance in Redis, and reads the number of live instances, which determines the
 * share of each instance during an outage. After Redis has lost its data, a lower number is ignored
 * for the duration of one lease, until the other instances have registered again.
 */
export class Heartbeat {
  readonly #options: HeartbeatOptions;
  readonly #script = loadScript('heartbeat');
  #timer: Timer | undefined;
  #live: number;
  #leaseMs = 0;
  /** Until `#doubtedUntil` (monotonic milliseconds), a number below `#before` is ignored. */
  #before = 1;
  #doubtedUntil = Number.NEGATIVE_INFINITY;
  #resets: number | undefined;
  /** Monotonic time of the last reply. */
  #heardAt = Number.NEGATIVE_INFINITY;

  constructor(options: HeartbeatOptions) {
    this.#options = options;
    this.#live = Math.max(1, options.assumed);
  }

  /** Number of live instances, including this one, as last reported by Redis. At least 1. */
  get live(): number {
    if (this.#live >= this.#before || this.#options.clock.monotonic() >= this.#doubtedUntil)
      return this.#live;
    return this.#before;
  }

  /**
   * @param isCounted whether this process is an instance. Otherwise, it only reads the number of
   *   instances
   */
  async start({ isCounted = true } = {}): Promise<void> {
    this.#leaseMs = isCounted ? LEASE_MS : 0;
    this.#timer = this.#options.clock.every(INTERVAL_MS, () => void this.check());
    await this.check();
  }

  /** Checks now whether an operator has reset a counter. */
  async check(): Promise<void> {
    const { clock, runner, keys, instance, onReset, onLoss, onTopWanted } = this.#options;
    const before = this.#resets;
    // Ignores errors, which checks report. The last number remains valid.
    const reply = await runner
      .run(
        this.#script,
        [keys.instances, keys.resets, keys.topWanted, keys.resetCounters],
        [instance, this.#leaseMs, before ?? 0],
      )
      .catch(() => undefined);
    const [live, resets, joined, wanted, counters] = Array.isArray(reply)
      ? (reply as unknown[])
      : [];
    if (typeof live !== 'number' || typeof resets !== 'number') return;
    // If the registration was missing, Redis has lost its data, or this instance was disconnected
    // for longer than its lease.
    const wasForgotten = before !== undefined && joined === 1;
    if (wasForgotten) {
      this.#before = this.live;
      this.#doubtedUntil = clock.monotonic() + LEASE_MS;
    }
    this.#live = Math.max(1, live);
    this.#resets = resets;
    const silentMs = clock.monotonic() - this.#heardAt;
    this.#heardAt = clock.monotonic();
    if (before !== undefined && resets > before) {
      // The empty name stands for all. Without a name, an older version has announced the reset.
      const names = Array.isArray(counters) ? counters.map(String) : [];
      const isComplete =
        !wasForgotten && silentMs < RESETS_MS && names.length > 0 && !names.includes('');
      onReset(isComplete ? names : undefined);
    } else if (before !== undefined && (wasForgotten || resets < before)) onLoss();
    if (Array.isArray(wanted) && wanted.length > 0) onTopWanted?.(wanted.map(String));
  }

  /** Removes this instance, so that the shares of the others grow immediately. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#leaseMs = 0;
    await this.check();
  }
}

const UNEXPECTED = new StoreError(
  'SLUICE_STORE_REPLY',
  'redis: unexpected reply from the peer registry',
);

/** Stores the addresses of live peers in Redis, for `peers.discovery.registry: redis`. */
export class PeerRegistry {
  readonly #runner: ScriptRunner;
  readonly #key: string;
  readonly #script = loadScript('peer_registry');

  constructor(runner: ScriptRunner, keys: RedisKeys) {
    this.#runner = runner;
    this.#key = keys.peers;
  }

  /**
   * Registers `address` for `leaseMs` milliseconds by the clock of Redis. Resolves with all live
   * addresses, and with whether this one is new.
   * @throws StoreError
   */
  async beat(
    address: string,
    leaseMs: number,
  ): Promise<{ addresses: readonly string[]; joined: boolean }> {
    const reply = await this.#runner.run(this.#script, [this.#key], [address, leaseMs]);
    const [joined, addresses] = (Array.isArray(reply) ? reply : []) as unknown[];
    if (typeof joined !== 'number' || !Array.isArray(addresses)) throw UNEXPECTED;
    return { addresses: addresses.map(String), joined: joined === 1 };
  }

  /** @throws StoreError */
  async leave(address: string): Promise<void> {
    await this.#runner.run(this.#script, [this.#key], [address, 0]);
  }
}
