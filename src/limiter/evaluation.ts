import type { Clock } from '../core/clock.ts';
import { SluiceError } from '../core/errors.ts';
import type { ErrorLog } from '../core/logger.ts';
import { SHARINGS } from '../core/sharings.ts';
import type { DecisionTrace, LimitDecision, Telemetry } from '../core/telemetry.ts';
import type { FailurePolicy } from '../core/types.ts';
import type { LocalStrategy } from '../sharing/local/local-strategy.ts';
import type { Check, Decision, Reservation, Strategy } from '../sharing/strategy.ts';
import { decideWithoutCounters } from '../sharing/strategy.ts';
import type { TopKeys } from '../telemetry/top-keys.ts';
import type { Metering } from './costs/metering.ts';
import type { Limit } from './limit.ts';
import type { Plan, PlannedRate } from './plans.ts';
import type { Charges } from './request-decision.ts';

/**
 * Checks one request against the limits that apply to it. Charges either all of them or none.
 *
 * Asks one sharing strategy after the other. If one denies the request, the charges of earlier ones
 * are refunded. Until then, their counters are too high, but never too low, so concurrent requests
 * cannot exceed a limit.
 */
export class Evaluation implements Charges {
  readonly limits: AppliedLimit[] = [];
  /** Of all limits. */
  readonly rates: AppliedRate[] = [];
  hasPermits = false;
  /**
   * Shadow limits that would have denied the request without a check, because its key is missing or
   * blocked.
   */
  readonly shadowDenied: string[] = [];
  /** Whether an enforced limit has denied the request. */
  isDenied = false;
  /** Enforced limits that could not read their key or cost because of an unexpected error. */
  readonly failed: string[] = [];
  /** undefined: all costs are known before the response. */
  meter: Metering | undefined = undefined;
  readonly #strategies: readonly Strategy[];
  readonly #context: EvaluationContext;
  readonly #trace: DecisionTrace | undefined;
  #next = 0;

  constructor(
    strategies: readonly Strategy[],
    context: EvaluationContext,
    trace: DecisionTrace | undefined,
  ) {
    this.#strategies = strategies;
    this.#context = context;
    this.#trace = trace;
  }

  /**
   * Adds a limit that applies to the request.
   * @param planned empty: the units only count as usage
   */
  add(
    limit: Limit,
    plan: Plan,
    planned: readonly PlannedRate[],
    key: string,
    cost: number,
  ): AppliedLimit {
    const keyId = limit.key.idOf(key);
    const rates: AppliedRate[] = [];
    for (const rate of planned) {
      const { policy, counterPrefix } = rate;
      if (policy.algorithm === 'concurrency') this.hasPermits = true;
      const applied: AppliedRate = {
        limit: limit.name,
        counter: counterPrefix + keyId,
        policy,
        cost,
        shadow: limit.shadow,
        onFailure: limit.onFailure,
        lease: limit.lease,
        planned: rate,
        strategy: limit.strategy,
        decision: undefined,
        isCharged: false,
      };
      rates.push(applied);
      this.rates.push(applied);
    }
    const applied = { limit, plan, key, keyId, rates, units: cost };
    this.limits.push(applied);
    return applied;
  }

  /**
   * Reserves the units until a limit denies the request. Returns a promise if a strategy needs I/O.
   */
  run(): Promise<void> | undefined {
    if (this.#strategies.length > 1) this.#findKnownDenials();
    return this.#reserveNext();
  }

  /** Whether a limit is used up, as far as this instance knows. Charges nothing. */
  async expectsDenial(): Promise<boolean> {
    for (const rate of this.rates) {
      if (await isUsedUp(rate)) return true;
    }
    return false;
  }

  /**
   * Finds denials that Redis or a leader would repeat, before other strategies charge the request
   * in vain.
   */
  #findKnownDenials(): void {
    for (const rate of this.rates) {
      if (rate.shadow) continue;
      rate.decision = rate.strategy.knownDenial?.(rate);
      if (rate.decision !== undefined) this.isDenied = true;
    }
  }

  #reserveNext(): Promise<void> | undefined {
    while (!this.isDenied) {
      const strategy = this.#strategies[this.#next++];
      if (strategy === undefined) return undefined;
      const pending = this.#reserve(strategy);
      if (pending !== undefined) return pending;
    }
    this.refund();
    return undefined;
  }

  /** Returns a promise for this and all later strategies if this one needs I/O. */
  #reserve(strategy: Strategy): Promise<void> | undefined {
    const isOnly = this.#strategies.length === 1;
    const rates = isOnly ? this.rates : this.rates.filter((rate) => rate.strategy === strategy);
    if (rates.length === 0) return undefined;
    const { clock } = this.#context;
    const sentAt = clock.monotonic();
    let result: Reservation | Promise<Reservation>;
    try {
      result = strategy.reserve(rates);
    } catch (error) {
      result = this.#decideAfter(error, rates);
    }
    if (!(result instanceof Promise)) {
      this.#reserved(strategy, rates, sentAt, result);
      return undefined;
    }
    const decided = (reservation: Reservation): Promise<void> | undefined => {
      this.#trace?.roundTrip(
        strategy.sharing,
        sentAt,
        clock.monotonic(),
        codeOf(reservation.failure),
      );
      this.#reserved(strategy, rates, sentAt, reservation);
      return this.#reserveNext();
    };
    return result.then(decided, (error: unknown) => decided(this.#decideAfter(error, rates)));
  }

  /**
   * Decides after an unexpected error in a strategy. With `onFailure: local`, this process counts
   * on its own: otherwise, a key that causes the error would have no limit.
   */
  #decideAfter(error: unknown, rates: readonly AppliedRate[]): Reservation {
    const { fallback } = this.#context;
    const uncounted = decideWithoutCounters(rates, error);
    if (!uncounted.allowed) return uncounted;
    const counted = rates.filter(({ onFailure }) => onFailure === 'local');
    try {
      const { allowed, decisions } = fallback.reserve(counted);
      for (const rate of counted) rate.strategy = fallback;
      const all = rates.map((rate, i): Decision | undefined => {
        const decision = decisions[counted.indexOf(rate)];
        return decision === undefined ? uncounted.decisions[i] : { ...decision, by: 'local' };
      });
      return { allowed, decisions: all, failure: error };
    } catch (bug) {
      this.#context.errors.report('local', bug);
      return uncounted;
    }
  }

  #reserved(
    strategy: Strategy,
    rates: readonly AppliedRate[],
    sentAt: number,
    reservation: Reservation,
  ): void {
    const { allowed, decisions, failure } = reservation;
    const { clock, telemetry, errors } = this.#context;
    let isKnown = false;
    for (let i = 0; i < rates.length; i++) {
      const rate = rates[i];
      const decision = decisions[i];
      if (rate === undefined || decision === undefined) continue;
      rate.decision = decision;
      rate.isCharged = allowed && decision.allowed;
      if (decision.by === 'memory') isKnown = true;
    }
    if (!isKnown) telemetry.decisionTime(strategy.sharing, (clock.monotonic() - sentAt) / 1_000);
    if (failure !== undefined) errors.report(strategy.sharing, failure);
    if (!allowed) this.isDenied = true;
    // If one rate of a shadow limit denies, refund its other rates, as for an enforced limit.
    for (const { limit, rates } of this.limits) {
      if (
        limit.shadow &&
        rates.length > 1 &&
        rates.some(({ decision }) => decision?.allowed === false)
      )
        this.refund(rates);
    }
  }

  /** Reports the decision of one limit. */
  report({ name, sharing }: Limit, decision: LimitDecision): void {
    this.#context.telemetry.decision(name, sharing, decision);
    this.#trace?.decided(name, sharing, decision);
  }

  /** Reports that the failure policy of a limit has decided. */
  reportFallback({ name }: Limit, policy: FailurePolicy): void {
    this.#context.telemetry.fallback(name, policy);
    this.#trace?.fallback(name, policy);
  }

  /** Returns units and permits. */
  refund(rates: readonly AppliedRate[] = this.rates): void {
    for (const rate of rates) this.#settle(rate, 0);
  }

  settle(wasSent = false): void {
    this.meter?.settle(wasSent);
    for (const applied of this.limits)
      if (!applied.limit.isMetered || this.meter === undefined) this.countUsage(applied);
    if (!this.hasPermits) return;
    for (const rate of this.rates) this.#settle(rate, rate.cost);
  }

  /** Counts the final cost of a limit. */
  countUsage({ limit, plan, keyId, units }: AppliedLimit): void {
    this.#context.top.used(limit.name, keyId, units);
    if (plan.total !== undefined && units > 0) this.#context.usage?.add(plan.total, keyId, units);
  }

  /** Corrects what the request is charged, even above the limit. Can be called again. */
  correct(applied: AppliedLimit, units: number): void {
    applied.units = units;
    for (const rate of applied.rates) {
      if (!rate.isCharged || rate.policy.algorithm === 'concurrency') continue;
      this.#settle(rate, units);
      rate.isCharged = true;
      rate.cost = units;
    }
  }

  #settle(rate: AppliedRate, units: number): void {
    const { strategy, decision } = rate;
    if (!rate.isCharged || decision === undefined) return;
    rate.isCharged = false;
    try {
      strategy.settle(rate, decision, units);
    } catch (error) {
      this.#context.errors.report(strategy.sharing, error);
    }
  }
}

async function isUsedUp(rate: AppliedRate): Promise<boolean> {
  const { strategy, cost, policy } = rate;
  if (isRemote(strategy)) return strategy.knownDenial?.(rate) !== undefined;

  const { remaining } = await strategy.peek(rate);
  const needed = policy.algorithm === 'concurrency' ? 1 : Math.max(1, cost);
  return remaining < needed;
}

function codeOf(failure: unknown): string | undefined {
  if (failure === undefined) return undefined;
  return failure instanceof SluiceError ? failure.code : 'internal';
}

/** The state that all evaluations of a limiter share. */
export interface EvaluationContext {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly errors: ErrorLog;
  readonly top: TopKeys;
  /** Counts after an unexpected error in another strategy. */
  readonly fallback: LocalStrategy;
  /** Counts what customers really use, for invoices. */
  readonly usage?: { add(total: string, keyId: string, units: number): void } | undefined;
}

/** A limit that applies to the request. */
export interface AppliedLimit {
  readonly limit: Limit;
  readonly plan: Plan;
  readonly key: string;
  readonly keyId: string;
  readonly rates: readonly AppliedRate[];
  /** What the request has used so far. */
  units: number;
}

/** One rate of an applied limit: its check, and the decision on it. */
export interface AppliedRate extends Check {
  readonly planned: PlannedRate;
  /** Units charged so far. */
  cost: number;
  /** The one that has charged the rate, or will. */
  strategy: Strategy;
  decision: Decision | undefined;
  /** Until it is settled. */
  isCharged: boolean;
}

/**
 * The strategies of a route. Those in memory come first, because their denials save a network round
 * trip.
 */
export function strategiesOf(limits: readonly Limit[]): readonly Strategy[] {
  const strategies = [...new Set(limits.map(({ strategy }) => strategy))];
  return strategies.sort((a, b) => Number(isRemote(a)) - Number(isRemote(b)));
}

function isRemote({ sharing }: Strategy): boolean {
  return SHARINGS[sharing].isRemote;
}
