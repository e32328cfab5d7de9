/** The strategy `local`, which counts in the memory of one instance. */
import type { Policy, WindowedState } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock, Timer } from '../../base/clock.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import { BanDurations } from '../ban-durations.ts';
import type { CounterEntry, CounterMemory } from '../counter-map.ts';
import { CounterMap } from '../counter-map.ts';
import type { SavedCounter } from '../counters-file.ts';
import { parseCounter } from '../counters-file.ts';
import type {
  Check,
  CounterView,
  CounterWithState,
  Decision,
  Reservation,
  Strategy,
} from '../strategy.ts';

/** The dependencies and the memory bounds of a {@link LocalStrategy}. */
export interface LocalStrategyOptions {
  readonly clock: Clock;
  /** Maximum number of counters. The key of an evicted counter gets a new quota. */
  readonly maxKeys: number;
  /** The memory limit for counters. Without it, only their number is limited. */
  readonly memory?: CounterMemory | undefined;
  readonly telemetry: Telemetry;
}

interface LocalCounter extends CounterEntry {
  policy: Policy;
  /** The state of the algorithm. It is undefined for `concurrency`, and after a reset. */
  state: WindowedState | undefined;
  /** For `concurrency` only: the permits that are held. */
  readonly permits: Set<string> | undefined;
  /** Refunds of earlier charges have no effect, because the counter was reset or evicted since. */
  since: number;
}

/**
 * `Retry-After` for `concurrency`: a constant, because the duration of requests in flight is
 * unknown.
 */
const PERMIT_RETRY_MS = 1_000;
/** Heap size of a counter without its name, as measured. */
const COUNTER_BYTES = 250;
const PERMITS_BYTES = 450;
/** Names of permits are numbers in this base, which keeps them short. */
const PERMIT_RADIX = 36;
const SWEEP_MS = 250;
/**
 * Entries per sweep. A sweep takes less than a millisecond, and a pass over a million entries takes
 * about a minute.
 */
const SWEEP_STEPS = 5_000;

/**
 * Counts in the memory of one instance, without sharing. The limit is exact for each instance, so N
 * instances together allow up to N times the limit. Permits have no TTL, because they end with
 * the process.
 */
export class LocalStrategy implements Strategy {
  readonly sharing = 'local';
  readonly #clock: Clock;
  readonly #counters: CounterMap<LocalCounter>;
  readonly #banDurations = new BanDurations();
  #sweeper: Timer | undefined;
  /** Number of permits so far, from which their names are made. */
  #permits = 0;

  constructor(options: LocalStrategyOptions) {
    this.#clock = options.clock;
    const evicted = (): void => options.telemetry.evicted('local');
    this.#counters = new CounterMap<LocalCounter>(
      options.maxKeys,
      evicted,
      undefined,
      options.memory,
    );
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.#counters.size;
  }

  async start(): Promise<void> {
    this.#sweeper = this.#clock.every(SWEEP_MS, () => this.sweep());
  }

  /** Visits the next counters, and removes those that have expired. */
  protected sweep(): void {
    this.#counters.dropExpired(this.#clock.now(), SWEEP_STEPS);
  }

  /** Stops removing expired counters. Later checks are still counted. */
  async close(): Promise<void> {
    this.#sweeper?.cancel();
  }

  /** Yields all counters, without permits, which end with the process. */
  *states(): Iterable<CounterWithState> {
    for (const [counter, { policy, state }] of this.#counters.entries()) {
      if (state !== undefined && policy.algorithm !== 'concurrency') {
        yield { counter, policy, state };
      }
    }
  }

  /** Yields the same counters as {@link states}, for a data file. */
  *read(): Iterable<SavedCounter> {
    for (const { counter, policy, state } of this.states()) {
      const algorithm = algorithmOf(policy);
      yield [counter, ...algorithm.luaArguments(policy), ...algorithm.luaState(state)];
    }
  }

  /**
   * Adds saved counters. A counter that has at least as many units here stays as it is.
   *
   * @throws SluiceError SLUICE_DATA_INVALID if a counter is malformed
   */
  restore(counters: readonly SavedCounter[]): void {
    for (const saved of counters) {
      const parsed = parseCounter(saved);
      if (parsed !== undefined) this.#raise(parsed);
    }
  }

  /** Raises counters, as {@link restore} does. This strategy does not remember its resets. */
  async carryOver(counters: readonly CounterWithState[]): Promise<readonly CounterWithState[]> {
    for (const counter of counters) this.#raise(counter);
    return counters;
  }

  *counterNames(): Iterable<string> {
    for (const { counter } of this.states()) yield counter;
  }

  /** Returns the state of a window, if it has one. */
  stateOf(counter: string): WindowedState | undefined {
    return this.#counters.get(counter)?.state;
  }

  #raise({ counter, policy, state }: CounterWithState): void {
    const at = this.#clock.now();
    const { used } = algorithmOf(policy);
    const own = this.stateOf(counter);
    if (own !== undefined && used(policy, own, at) >= used(policy, state, at)) return;
    this.#charge({ counter, policy }, { at, next: state, permit: undefined });
  }

  /** Removes a counter that another strategy has taken over. */
  delete(counter: string): void {
    this.#counters.delete(counter);
  }

  reserve(checks: readonly Check[]): Reservation {
    const now = this.#clock.now();

    // Most requests have a single check, which needs no loops.
    const first = checks[0];
    if (first !== undefined && checks.length === 1) {
      const decision = this.#decide(first, now);
      if (decision.allowed && !first.onlyReads) this.#charge(first, decision);
      return { allowed: decision.allowed || first.shadow, decisions: [decision] };
    }

    const decisions = checks.map((check) => this.#decide(check, now));
    const allowed = decisions.every(
      (decision, i) => decision.allowed || checks[i]?.shadow === true,
    );
    for (const [i, check] of checks.entries()) {
      const decision = decisions[i];
      if (check.onlyReads) continue;
      if (allowed && decision?.allowed === true) this.#charge(check, decision);
    }
    return { allowed, decisions };
  }

  /** Decides on one check without charging it. */
  #decide(check: Check, now: number): LocalDecision {
    const { counter, policy, cost, needs } = check.onlyReads ? this.#lastBanOf(check) : check;
    const entry = this.#counters.get(counter);
    if (policy.algorithm !== 'concurrency') {
      return algorithmOf(policy).decide(policy, entry?.state, cost, now, undefined, needs);
    }

    const held = entry?.permits?.size ?? 0;
    const allowed = held + (needs ?? 1) <= policy.limit;
    if (allowed) this.#permits++;
    return {
      allowed,
      remaining: Math.max(0, policy.limit - held - (allowed ? 1 : 0)),
      retryAfterMs: allowed ? 0 : PERMIT_RETRY_MS,
      resetMs: policy.permitTtlMs,
      at: now,
      permit: allowed ? this.#permits.toString(PERMIT_RADIX) : undefined,
      next: undefined,
    };
  }

  /** Returns the check for the duration whose ban ends last. Other checks stay as they are. */
  #lastBanOf(check: Check): Check {
    return this.#banDurations.lastToEnd(check, (ban) => this.#view(ban).resetMs);
  }

  /** Stores the next state of the counter, or the permit. */
  #charge(
    { counter, policy }: Pick<Check, 'counter' | 'policy'>,
    { at, next, permit }: StateChange,
  ): void {
    if (permit !== undefined) {
      this.#holdPermit(counter, policy, permit, at);
      return;
    }
    if (next === undefined || policy.algorithm === 'concurrency') return;

    const entry = this.#counters.get(counter);
    const algorithm = algorithmOf(policy);
    const expiresAt = algorithm.expiresAt(policy, next);
    const bytes = COUNTER_BYTES + (algorithm.extraBytes?.(next) ?? 0);
    if (entry === undefined) {
      this.#banDurations.add(counter);
      const added: LocalCounter = {
        policy,
        state: next,
        permits: undefined,
        since: at,
        expiresAt,
        used: false,
        pinned: false,
        bytes,
      };
      this.#counters.add(counter, added, policy.windowMs);
      return;
    }

    entry.policy = policy;
    entry.state = next;
    entry.expiresAt = expiresAt;
    if (bytes > entry.bytes) this.#counters.resize(counter, bytes);
  }

  /** Stores a permit. Its counter is pinned, so that it is not evicted while permits are held. */
  #holdPermit(counter: string, policy: Policy, permit: string, at: number): void {
    const entry = this.#counters.get(counter);
    if (entry?.permits !== undefined) {
      entry.permits.add(permit);
      entry.pinned = true;
      return;
    }

    this.#counters.add(counter, {
      policy,
      state: undefined,
      permits: new Set([permit]),
      since: at,
      expiresAt: Number.POSITIVE_INFINITY,
      used: false,
      pinned: true,
      bytes: PERMITS_BYTES,
    });
  }

  /** Removes a permit. After the last permit, the next sweep may remove the counter. */
  #releasePermit(entry: LocalCounter | undefined, permit: string): void {
    if (entry?.permits === undefined) return;

    const wasHeld = entry.permits.delete(permit);
    if (wasHeld && entry.permits.size === 0) {
      entry.pinned = false;
      entry.expiresAt = this.#clock.now();
    }
  }

  settle(check: Check, { remaining, at, permit }: Decision, units: number): void {
    const { counter, policy, cost } = check;
    const entry = this.#counters.get(counter);
    if (permit !== undefined) {
      this.#releasePermit(entry, permit);
      return;
    }

    const wasCounted = remaining !== Number.POSITIVE_INFINITY;
    if (units === cost || !wasCounted || policy.algorithm === 'concurrency') return;

    const algorithm = algorithmOf(policy);
    if (units > cost) {
      const { next } = algorithm.decide(policy, entry?.state, units - cost, this.#clock.now(), at);
      this.#charge(check, { at, next, permit: undefined });
    } else if (entry?.state !== undefined && at >= entry.since) {
      entry.state = algorithm.refund(policy, entry.state, cost - units, at);
    }
  }

  async peek(check: Check): Promise<CounterView> {
    return this.#view(this.#lastBanOf(check));
  }

  #view({ counter, policy }: Check): CounterView {
    const entry = this.#counters.get(counter);
    if (policy.algorithm === 'concurrency') {
      const held = entry?.permits?.size ?? 0;
      return {
        present: held > 0,
        remaining: Math.max(0, policy.limit - held),
        resetMs: held > 0 ? policy.permitTtlMs : 0,
      };
    }

    const now = this.#clock.now();
    const state = entry !== undefined && entry.expiresAt > now ? entry.state : undefined;
    const { remaining, resetMs } = algorithmOf(policy).decide(policy, state, 0, now);
    const present = state !== undefined && resetMs > 0;
    return { present, remaining, resetMs: present ? resetMs : 0 };
  }

  async reset(check: Check): Promise<boolean> {
    const { present } = await this.peek(check);
    for (const { counter } of [check, ...this.#banDurations.othersOf(check)]) {
      const entry = this.#counters.get(counter);
      if (entry === undefined) continue;

      entry.state = undefined;
      entry.permits?.clear();
      entry.since = this.#clock.now() + 1;
      entry.expiresAt = entry.since;
      entry.pinned = false;
    }
    return present;
  }
}

/** The decision of an algorithm, or on a permit. */
type LocalDecision = Decision & { readonly next: WindowedState | undefined };
type StateChange = Pick<LocalDecision, 'at' | 'next' | 'permit'>;
