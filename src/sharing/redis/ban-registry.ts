/**
 * Lists the durations with which each limit may have running bans, so that each process on one
 * Redis finds the bans from before a change of `ban.for` (see ../ban-durations.ts).
 *
 * A script can only read the keys that its caller names, so the process must know the durations
 * before it asks. A sorted set has the prefix of each duration, such as `trap:ban.l.1h:`, with the
 * time at which all its bans have ended. A process keeps that time ahead for the durations that it
 * uses. Once no process uses a duration, its time passes, and requests stop reading its counters.
 *
 * The heartbeat reads the version of the set. A process only syncs if that version or its own list
 * has changed. It sends its whole list, which also repairs a Redis that has lost the set.
 */
import assert from 'node:assert/strict';
import type { Policy } from '../../algorithms/policy.ts';
import type { Clock } from '../../base/clock.ts';
import { CoalescedRuns } from '../../base/coalesced-runs.ts';
import type { Question } from '../../redis/heartbeat.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import { integerOf } from '../../redis/script-integer.ts';
import { BanDurations, banPrefixOf } from '../ban-durations.ts';
import type { Check } from '../strategy.ts';

/** The dependencies of {@link BanRegistry}. */
export interface BanRegistryOptions {
  readonly clock: Clock;
  /** Must have a deadline, and report its failures. */
  readonly runner: Pick<ScriptRunner, 'run'>;
  readonly keys: RedisKeys;
}

/** The counters that a limit uses for its bans. */
interface BanCounters {
  readonly counterPrefix: string;
  readonly policy: Policy;
}

/** The member of the set whose score is its version. Each prefix has a colon. */
const VERSION = 'version';
/**
 * A time in the set is at least this far beyond the end of a new ban, and is a multiple of this
 * margin. All processes therefore write the same time, and a restart does not change the set.
 */
const MARGIN_MS = 1_800_000;
const NO_QUESTION: Question = { reads: [], onValues: () => {} };

/** The copy of the set in this process. Without a limit that has a ban, it makes no calls. */
export class BanRegistry {
  readonly #options: BanRegistryOptions;
  readonly #script = loadScript('ban_durations');
  readonly #syncs = new CoalescedRuns();
  readonly #durations = new BanDurations();
  /** When all bans with a prefix have ended, by the clock of Redis. */
  readonly #ends = new Map<string, number>();
  /** The bans of the current configuration. */
  #used: readonly BanCounters[] = [];
  #redisAheadMs = 0;
  /** The version of the set, or undefined if this process has changes that Redis may lack. */
  #version: number | undefined;

  constructor(options: BanRegistryOptions) {
    this.#options = options;
  }

  /**
   * Announces the durations of a configuration, and reads all others. Never rejects. This does not
   * wait for the first request, because an earlier version of Sluice has announced nothing.
   */
  async use(bans: readonly BanCounters[]): Promise<void> {
    this.#used = bans;
    this.#update();
    if (bans.length > 0) await this.#sync();
  }

  /**
   * Returns the same check for each other duration of a ban. It also announces the duration of the
   * check, because limiters of the library can share a process without sharing a configuration.
   */
  othersOf(check: Check): readonly Check[] {
    const counterPrefix = banPrefixOf(check.counter);
    if (counterPrefix === undefined) return [];

    this.#renew({ counterPrefix, policy: check.policy });
    return this.#durations.othersOf(check);
  }

  /** Announces the duration of a ban that another strategy has started. Ignores other counters. */
  announce({ counter, policy }: Pick<Check, 'counter' | 'policy'>): void {
    const counterPrefix = banPrefixOf(counter);
    if (counterPrefix !== undefined) this.#renew({ counterPrefix, policy });
  }

  /** Returns what the next heartbeat asks. */
  question(): Question {
    if (this.#ends.size === 0) return NO_QUESTION;

    this.#update();
    return {
      reads: [{ key: this.#options.keys.banDurations, member: VERSION }],
      onValues: (values) => {
        if (values !== undefined && values[0] !== this.#version) void this.#sync();
      },
    };
  }

  #renew({ counterPrefix, policy }: BanCounters): void {
    assert(policy.algorithm === 'sliding-window', 'a ban is a sliding window');
    const earliestEnd = this.#now() + policy.windowMs + MARGIN_MS;
    const end = this.#ends.get(counterPrefix);
    if (end !== undefined && end >= earliestEnd) return;

    this.#extend(counterPrefix, Math.ceil(earliestEnd / MARGIN_MS) * MARGIN_MS);
    this.#version = undefined;
  }

  #extend(prefix: string, end: number): void {
    this.#ends.set(prefix, Math.max(end, this.#ends.get(prefix) ?? end));
    this.#durations.add(prefix);
  }

  /** Renews the durations in use, and forgets those whose bans have all ended. */
  #update(): void {
    for (const ban of this.#used) this.#renew(ban);

    const now = this.#now();
    for (const [prefix, end] of this.#ends) {
      if (end > now) continue;
      this.#ends.delete(prefix);
      this.#durations.delete(prefix);
    }
  }

  /** Never rejects. The runner reports a failure, and the next heartbeat tries again. */
  #sync(): Promise<void> {
    const { runner, keys } = this.#options;
    return this.#syncs.request('', () =>
      runner.run(this.#script, [keys.banDurations], [VERSION, ...[...this.#ends].flat()]).then(
        (reply) => this.#merge(reply),
        () => {},
      ),
    );
  }

  #merge(reply: unknown): void {
    const [time, members]: unknown[] = Array.isArray(reply) ? reply : [];
    const redisNow = integerOf(time);
    if (redisNow === undefined || !Array.isArray(members)) return;
    this.#redisAheadMs = redisNow - this.#options.clock.now();

    const stored = new Map<string, number>();
    for (let at = 0; at < members.length; at += 2) {
      stored.set(String(members[at]), integerOf(members[at + 1]) ?? redisNow);
    }
    // The heartbeat reads 0 for a set that does not exist.
    const version = stored.get(VERSION) ?? 0;
    stored.delete(VERSION);
    for (const [prefix, end] of stored) this.#extend(prefix, end);
    this.#update();

    // A renewal may have happened while the call was in flight.
    const isComplete = [...this.#ends].every(([prefix, end]) => stored.get(prefix) === end);
    this.#version = isComplete ? version : undefined;
  }

  #now(): number {
    return Math.floor(this.#options.clock.now() + this.#redisAheadMs);
  }
}
