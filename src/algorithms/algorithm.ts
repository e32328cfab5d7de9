import type { Rate } from '../core/types.ts';
import type { ALGORITHMS, ALL_ALGORITHMS } from './registry.ts';

/**
 * Describes one rate limit algorithm: its policies, texts and arguments for Redis. Each algorithm
 * is an object in a file of its own, registered in `registry.ts`. The Lua counterpart is
 * `lua/include/<name>.lua`.
 *
 * All functions are pure: no clock, no randomness, no I/O.
 */
export interface Algorithm<P> {
  /** A short description, for the documentation of the setting `algorithm`. */
  readonly summary: string;
  /** Settings that are valid only with this algorithm, such as `burst`. */
  readonly settings: readonly string[];
  /** Creates the policies of a limit or an override, one per rate. */
  policies(numbers: LimitNumbers): readonly P[];
  /**
   * A readable form, such as `100/1m token-bucket, burst 200`. Omits the number of buckets if
   * `isReplicated`, because replicas use their own.
   */
  describe(policy: P, isReplicated: boolean): string;
  /**
   * Part of the counter's name. Policies with the same id can use each other's counters, for
   * example after a reload.
   */
  stateId(policy: P): string;
  /** Maximum number of units that a key can use at once. */
  capacity(policy: P): number;
  /** The policy with `change` applied to each of its numbers of units. */
  scale(policy: P, change: (units: number) => number): P;
  /** The reason why a policy cannot be counted exactly, with a hint; undefined if it can. */
  problem?(policy: P): { readonly message: string; readonly hint: string } | undefined;
  /**
   * The arguments of the Lua counterpart: its code, the limit, the window (or lease) in
   * milliseconds, one more number.
   */
  luaArguments(policy: P): LuaArguments;
  /** The inverse of {@link luaArguments}; undefined if they are those of another algorithm. */
  policyOf(args: LuaArguments): P | undefined;
}

/** A policy as the Lua scripts receive it. The meaning of `extra` depends on the algorithm. */
export type LuaArguments = readonly [code: string, limit: number, periodMs: number, extra: number];

/**
 * An algorithm with a counter: a small state per key. Only `concurrency` has permits instead.
 *
 * `now` is in whole milliseconds on any timeline of the caller. All arithmetic uses integers below
 * 2^53, so that the Lua counterpart, which uses the same IEEE 754 doubles, returns identical
 * results. Therefore, limit × window and burst × window (in milliseconds) must stay below 2^53: at
 * most 104 million units per day or 2.5 billion per hour.
 *
 * After a reload, a state may be used with a policy that has other numbers, as long as the
 * `stateId` is the same.
 *
 * Clocks: if `now` is before the time of the state, the algorithm uses the time of the state until
 * the clock has caught up. It ignores a state that is more than one window ahead, which is corrupt
 * or from a wrong clock. A wrong clock therefore denies a key for at most one additional window. If
 * the clock is set back by more than one window, the key can use its full limit again.
 */
export interface CounterAlgorithm<P, State> extends Algorithm<P> {
  /**
   * Decides on `cost` units, an integer; 0 only reads the counter, and is allowed if a unit is
   * left. `state` is undefined if the counter is new.
   * @param forcedAt allows the units in any case, because a request that was charged at this time
   *   has already used them. A sliding window counts them in the bucket of that charge while it
   *   counts, so that {@link refund} finds them.
   * @param needs the units that must be left; by default the cost, and at least 1. If they are
   *   left, the whole cost is charged, even above the limit.
   */
  decide(
    policy: P,
    state: State | undefined,
    cost: number,
    now: number,
    forcedAt?: number,
    needs?: number,
  ): CounterDecision<State>;
  /**
   * Refunds `cost` units that were charged at `chargedAt`, see {@link CounterDecision.at}. If the
   * state does not contain how many of them still count, refunds fewer rather than more, so that
   * the algorithm's bound holds.
   */
  refund(policy: P, state: State, cost: number, chargedAt: number): State;
  /**
   * Units that are charged at `now`: more than the capacity after forced charges. A token bucket
   * has fractions.
   */
  used(policy: P, state: State, now: number): number;
  /**
   * The time from which `state` has no effect on decisions. May be later than necessary, but never
   * earlier.
   */
  expiresAt(policy: P, state: State): number;
  /**
   * The state of a counter that has `remaining` units, and all of them after `resetMs`. `state` is
   * what was known before, including when earlier units were charged.
   * @param isCharged whether units were charged at `now`
   */
  observe(
    policy: P,
    state: State | undefined,
    remaining: number,
    resetMs: number,
    now: number,
    isCharged: boolean,
  ): State;
  /** The state as integers, for `restore` of the Lua counterpart. */
  luaState(state: State): readonly number[];
  /** The inverse of {@link luaState}. */
  stateOf(numbers: readonly number[]): State;
  /**
   * Whether `loose` never denies a request that `strict` allows, if both are always charged
   * together.
   */
  isRedundant(loose: P, strict: P): boolean;
  /**
   * Whether all units of a window become available at once when it ends. Otherwise they become
   * available gradually.
   */
  readonly resetsAtOnce: boolean;
  /**
   * Length of the buckets in which charges are counted. Units can be leased, because they may be
   * used at any time within their bucket. Undefined if the algorithm has no buckets.
   */
  bucketMs?(policy: P): number;
  /**
   * The length of the buckets in which replicas count, and the number of buckets for which a charge
   * counts. All instances must use the same buckets, so these depend only on the policy and the
   * broadcast interval. Buckets shorter than that interval have no benefit.
   */
  replicaBuckets(policy: P, intervalMs: number): ReplicaBuckets;
  /** Heap size of the state's arrays; undefined if it only has a few numbers. */
  extraBytes?(state: State): number;
}

/** The length in milliseconds and the number of the buckets in which replicas count. */
export interface ReplicaBuckets {
  readonly bucketMs: number;
  readonly bucketCount: number;
}

/** The decision whether `cost` units may be charged now. */
export interface CounterDecision<State> {
  readonly allowed: boolean;
  /** Remaining units, after charging `cost` if allowed. Never negative. */
  readonly remaining: number;
  /**
   * If denied, milliseconds until the same check would be allowed if nothing else is charged; the
   * window if the check needs more than the policy's capacity. 0 if allowed.
   */
  readonly retryAfterMs: number;
  /**
   * Milliseconds until the full quota is available if nothing else is charged, at most the policy's
   * window.
   */
  readonly resetMs: number;
  /** Time of the charge, for a refund. Later than `now` if the clock was set back. */
  readonly at: number;
  /** The state to store if the group of checks is allowed. */
  readonly next: State;
}

/** The numbers of a limit in the configuration. Each algorithm uses some of them. */
export interface LimitNumbers {
  /** All rates apply at once. Their windows differ. Empty for `concurrency`. */
  readonly rates: readonly Rate[];
  /** `sliding-window` */
  readonly buckets: number;
  /** `token-bucket`, with a single rate; defaults to the rate's count. */
  readonly burst: number | undefined;
  /** `concurrency` */
  readonly max: number;
  /** `concurrency` */
  readonly leaseMs: number;
}

/** The name of an algorithm in the configuration. */
export type AlgorithmName = keyof typeof ALGORITHMS;

type Registered = (typeof ALL_ALGORITHMS)[keyof typeof ALL_ALGORITHMS];
type PolicyOf<A> = A extends Algorithm<infer P> ? P : never;
type StateOf<A> = A extends CounterAlgorithm<infer _, infer S> ? S : never;

/**
 * The numbers by which one counter is decided. Created once per configuration and compared by
 * identity.
 */
export type Policy = PolicyOf<Registered>;

/** Policies with a counter, whose units become available again within a window. */
export type WindowedPolicy = Extract<Policy, { readonly windowMs: number }>;

/** The state of a counter. Valid only for policies of the same algorithm. */
export type WindowedState = StateOf<Registered>;
