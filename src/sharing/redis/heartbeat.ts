/** Tells Redis once a second that this instance runs, and hears what concerns all instances. */
import type { Clock, Timer } from '../../core/clock.ts';
import { heartbeatIntervalMs, registrationLeaseMs } from '../remote/fleet-timing.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';
import type { RedisKeys } from './redis-keys.ts';

/** The settings and dependencies of {@link Heartbeat}. */
export interface HeartbeatOptions {
  readonly clock: Clock;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** Unique name of this instance. */
  readonly instance: string;
  /** Assumed number of live instances until Redis has replied. */
  readonly assumed: number;
  /** Called after an operator has reset counters. It gets no list if their names are unknown. */
  readonly onReset: (counters: readonly string[] | undefined) => void;
  /** Called after Redis has lost its data, or this instance was disconnected. */
  readonly onLoss: () => void;
  /** Called when an instance requests the busiest keys of these limits. Must not throw. */
  readonly onTopWanted?: (limits: readonly string[]) => void;
}

const INTERVAL_MS = heartbeatIntervalMs(1);
/** Redis keeps the names of counters that were reset for this long. */
const RESETS_MS = 60_000;
/** An instance without a heartbeat for this long does not count as live. */
const LEASE_MS = registrationLeaseMs(1);
/** After many resets, `lua/announce_reset.lua` replaces their names with this name. */
const ALL_COUNTERS = '';

/** The reply of `lua/heartbeat.lua`. */
interface HeartbeatReply {
  readonly liveInstances: number;
  /** The time of the last reset by an operator. It grows with each reset. */
  readonly lastReset: number;
  /** Whether this instance was not registered. */
  readonly hasJoined: boolean;
  /** The limits whose busiest keys were requested. */
  readonly topWanted: readonly string[];
  /** The counters that were reset since the reset that this instance knew. */
  readonly resetCounters: readonly string[];
}

/**
 * Registers this instance in Redis, and reads the number of live instances, which determines the
 * share of each instance during an outage. After Redis has lost its data, a lower number is ignored
 * for the duration of one lease, until the other instances have registered again.
 *
 * The reply also reports the resets of operators, so that all instances discard what they know
 * about these counters, and none restores them.
 */
export class Heartbeat {
  readonly #options: HeartbeatOptions;
  readonly #script = loadScript('heartbeat');
  #timer: Timer | undefined;
  #live: number;
  #leaseMs = 0;
  /** Until the monotonic time `#doubtedUntil`, a number below `#liveBeforeLoss` is ignored. */
  #liveBeforeLoss = 1;
  #doubtedUntil = Number.NEGATIVE_INFINITY;
  /** The time of the last reset that Redis has reported. It is unknown until the first reply. */
  #lastReset: number | undefined;
  /** Monotonic time of the last reply. */
  #heardAt = Number.NEGATIVE_INFINITY;

  constructor(options: HeartbeatOptions) {
    this.#options = options;
    this.#live = Math.max(1, options.assumed);
  }

  /** Number of live instances, including this one, as last reported by Redis. At least 1. */
  get live(): number {
    const isDoubted =
      this.#live < this.#liveBeforeLoss && this.#options.clock.monotonic() < this.#doubtedUntil;
    return isDoubted ? this.#liveBeforeLoss : this.#live;
  }

  /**
   * Sends the first heartbeat, and then one each second. A process that is not an instance of its
   * own passes `isCounted: false`, and only reads the number of instances.
   */
  async start({ isCounted = true } = {}): Promise<void> {
    this.#leaseMs = isCounted ? LEASE_MS : 0;
    this.#timer = this.#options.clock.every(INTERVAL_MS, () => void this.check());
    await this.check();
  }

  /** Sends a heartbeat now, and calls the listeners for what has happened. */
  async check(): Promise<void> {
    const { clock, onReset, onLoss, onTopWanted } = this.#options;
    const knownReset = this.#lastReset;
    const reply = await this.#send();
    if (reply === undefined) return;

    // If the registration was missing, Redis has lost its data, or this instance was disconnected
    // for longer than its lease.
    const isFirstReply = knownReset === undefined;
    const wasForgotten = !isFirstReply && reply.hasJoined;
    if (wasForgotten) {
      this.#liveBeforeLoss = this.live;
      this.#doubtedUntil = clock.monotonic() + LEASE_MS;
    }

    const silentMs = clock.monotonic() - this.#heardAt;
    this.#heardAt = clock.monotonic();
    this.#live = Math.max(1, reply.liveInstances);
    this.#lastReset = reply.lastReset;

    if (!isFirstReply && reply.lastReset > knownReset) {
      const names = reply.resetCounters;
      const mayHaveMissedNames = wasForgotten || silentMs >= RESETS_MS;
      // Older versions announce a reset without a name.
      const isNamed = names.length > 0 && !names.includes(ALL_COUNTERS);
      onReset(isNamed && !mayHaveMissedNames ? names : undefined);
    } else if (!isFirstReply && (wasForgotten || reply.lastReset < knownReset)) {
      onLoss();
    }
    if (reply.topWanted.length > 0) onTopWanted?.(reply.topWanted);
  }

  /** Resolves with undefined after an error. The checks of requests report such errors. */
  #send(): Promise<HeartbeatReply | undefined> {
    const { runner, keys, instance } = this.#options;
    const scriptKeys = [
      keys.instances,
      keys.resets,
      keys.topWanted,
      keys.resetCounters,
      keys.topSample,
    ];
    const args = [instance, this.#leaseMs, this.#lastReset ?? 0];
    return runner.run(this.#script, scriptKeys, args).then(decodeReply, () => undefined);
  }

  /** Removes this instance, so that the shares of the others grow immediately. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#leaseMs = 0;
    await this.check();
  }
}

function decodeReply(reply: unknown): HeartbeatReply | undefined {
  if (!Array.isArray(reply)) return undefined;
  const [liveInstances, lastReset, joined, topWanted, resetCounters]: unknown[] = reply;
  if (typeof liveInstances !== 'number' || typeof lastReset !== 'number') return undefined;

  return {
    liveInstances,
    lastReset,
    hasJoined: joined === 1,
    topWanted: textsIn(topWanted),
    resetCounters: textsIn(resetCounters),
  };
}

function textsIn(list: unknown): readonly string[] {
  return Array.isArray(list) ? list.map(String) : [];
}
