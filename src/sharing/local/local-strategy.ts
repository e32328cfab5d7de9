import type { Policy, WindowedState } from '../../algorithms/algorithm.ts';
import { algorithmOf, policyOf } from '../../algorithms/registry.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { SluiceError, StoreError } from '../../core/errors.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { CounterEntry, CounterMemory } from '../counter-map.ts';
import { CounterMap } from '../counter-map.ts';
import type { SavedCounter } from '../leaders/types.ts';
import type { Check, CounterView, Decision, Reservation, Strategy } from '../strategy.ts';
import { decideWithoutCounters } from '../strategy.ts';

export interface LocalStrategyOptions {
  readonly clock: Clock;
  /** Maximum number of counters. The key of an evicted counter gets a new quota. */
  readonly maxKeys: number;
  /** The memory limit for counters; undefined: only their number is limited. */
  readonly memory?: CounterMemory | undefined;
  readonly telemetry: Telemetry;
}

interface Entry extends CounterEntry {
  policy: Policy;
  /** undefined for `concurrency`. */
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
/** Heap size of a counter without its name, as measured. See docs/algorithms.md. */
const COUNTER_BYTES = 250;
const PERMITS_BYTES = 450;
const SWEEP_MS = 250;
/**
 * Entries per sweep. A sweep takes less than a millisecond, and a pass over a million entries takes
 * about a minute.
 */
const SWEEP_STEPS = 5_000;
const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'the gateway is shutting down');

/**
 * Counts in the memory of one instance, without sharing. The limit is exact for each instance, so N
 * instances together allow up to N times the limit. Permits have no lease, because they end with
 * the process.
 */
export class LocalStrategy implements Strategy {
  readonly sharing = 'local';
  readonly #clock: Clock;
  readonly #counters: CounterMap<Entry>;
  #sweeper: Timer | undefined;
  #closed = false;
  /** Number of permits so far, from which their names are made. */
  #permits = 0;

  constructor(options: LocalStrategyOptions) {
    this.#clock = options.clock;
    const evicted = (): void => options.telemetry.evicted('local');
    this.#counters = new CounterMap<Entry>(options.maxKeys, evicted, undefined, options.memory);
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.#counters.size;
  }

  async start(): Promise<void> {
    this.#sweeper = this.#clock.every(SWEEP_MS, () =>
      this.#counters.dropExpired(this.#clock.now(), SWEEP_STEPS),
    );
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#sweeper?.cancel();
  }

  /** All counters, without permits, which end with the process. */
  *read(): Iterable<SavedCounter> {
    for (const [counter, { policy, state }] of this.#counters.entries()) {
      if (state === undefined || policy.algorithm === 'concurrency') continue;
      const algorithm = algorithmOf(policy);
      yield [counter, ...algorithm.luaArguments(policy), ...algorithm.luaState(state)];
    }
  }

  /**
   * Adds the counters of {@link read}.
   * @throws RangeError if they are malformed
   */
  restore(counters: readonly SavedCounter[]): void {
    const at = this.#clock.now();
    for (const [counter, code, limit, periodMs, extra, ...numbers] of counters) {
      const policy = policyOf([code, limit, periodMs, extra]);
      if (
        policy === undefined ||
        policy.algorithm === 'concurrency' ||
        !numbers.every(Number.isSafeInteger)
      ) {
        throw new SluiceError('SLUICE_DATA_INVALID', 'a counter is malformed');
      }
      const next = algorithmOf(policy).stateOf(numbers as number[]);
      this.#charge({ counter, policy }, { at, next, permit: undefined });
    }
  }

  reserve(checks: readonly Check[]): Reservation {
    if (this.#closed) return decideWithoutCounters(checks, CLOSED);
    const now = this.#clock.now();
    const first = checks[0];
    if (first !== undefined && checks.length === 1) {
      const decision = this.#decide(first, now);
      if (decision.allowed) this.#charge(first, decision);
      return { allowed: decision.allowed || first.shadow, decisions: [decision] };
    }
    const decisions = checks.map((check) => this.#decide(check, now));
    const allowed = decisions.every(
      (decision, i) => decision.allowed || checks[i]?.shadow === true,
    );
    for (const [i, check] of checks.entries()) {
      const decision = decisions[i];
      if (allowed && decision?.allowed === true) this.#charge(check, decision);
    }
    return { allowed, decisions };
  }

  #decide(check: Check, now: number): LocalDecision {
    const { policy } = check;
    const entry = this.#counters.get(check.counter);
    if (policy.algorithm !== 'concurrency') {
      return algorithmOf(policy).decide(policy, entry?.state, check.cost, now);
    }
    const held = entry?.permits?.size ?? 0;
    const allowed = held < policy.limit;
    return {
      allowed,
      remaining: Math.max(0, policy.limit - held - (allowed ? 1 : 0)),
      retryAfterMs: allowed ? 0 : PERMIT_RETRY_MS,
      resetMs: policy.leaseMs,
      at: now,
      permit: allowed ? (++this.#permits).toString(36) : undefined,
      next: undefined,
    };
  }

  /** Stores the next state of the counter, or the permit. */
  #charge(
    { counter, policy }: Pick<Check, 'counter' | 'policy'>,
    { at, next, permit }: Charge,
  ): void {
    const entry = this.#counters.get(counter);
    if (permit !== undefined) {
      if (entry?.permits === undefined) {
        const permits = new Set([permit]);
        const expiresAt = Number.POSITIVE_INFINITY;
        this.#counters.add(counter, {
          policy,
          state: undefined,
          permits,
          since: at,
          expiresAt,
          used: false,
          pinned: true,
          bytes: PERMITS_BYTES,
        });
      } else {
        entry.permits.add(permit);
        entry.pinned = true;
      }
      return;
    }
    if (next === undefined || policy.algorithm === 'concurrency') return;
    const algorithm = algorithmOf(policy);
    const expiresAt = algorithm.expiresAt(policy, next);
    const bytes = COUNTER_BYTES + (algorithm.extraBytes?.(next) ?? 0);
    if (entry === undefined) {
      this.#counters.add(counter, {
        policy,
        state: next,
        permits: undefined,
        since: at,
        expiresAt,
        used: false,
        pinned: false,
        bytes,
      });
      return;
    }
    entry.policy = policy;
    entry.state = next;
    entry.expiresAt = expiresAt;
    if (bytes > entry.bytes) this.#counters.resize(counter, bytes);
  }

  settle(check: Check, { remaining, at, permit }: Decision, units: number): void {
    const { counter, policy, cost } = check;
    const entry = this.#counters.get(counter);
    if (permit !== undefined) {
      if (entry?.permits?.delete(permit) !== true || entry.permits.size > 0) return;
      // The sweep removes the entry unless the key is used again.
      entry.pinned = false;
      entry.expiresAt = this.#clock.now();
      return;
    }
    if (
      units === cost ||
      remaining === Number.POSITIVE_INFINITY ||
      policy.algorithm === 'concurrency'
    )
      return;
    const algorithm = algorithmOf(policy);
    if (units > cost) {
      const { next } = algorithm.decide(policy, entry?.state, units - cost, this.#clock.now(), at);
      this.#charge(check, { at, next, permit: undefined });
    } else if (entry?.state !== undefined && at >= entry.since) {
      entry.state = algorithm.refund(policy, entry.state, cost - units, at);
    }
  }

  async peek({ counter, policy }: Check): Promise<CounterView> {
    const entry = this.#counters.get(counter);
    if (policy.algorithm === 'concurrency') {
      const held = entry?.permits?.size ?? 0;
      return {
        present: held > 0,
        remaining: Math.max(0, policy.limit - held),
        resetMs: held > 0 ? policy.leaseMs : 0,
      };
    }
    const now = this.#clock.now();
    const state = entry !== undefined && entry.expiresAt > now ? entry.state : undefined;
    const { remaining, resetMs } = algorithmOf(policy).decide(policy, state, 0, now);
    return { present: state !== undefined, remaining, resetMs: state === undefined ? 0 : resetMs };
  }

  async reset(check: Check): Promise<boolean> {
    const { present } = await this.peek(check);
    const entry = this.#counters.get(check.counter);
    if (present && entry !== undefined) {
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
type Charge = Pick<LocalDecision, 'at' | 'next' | 'permit'>;
