/**
 * Confirms that a counter is still full after pending refunds have arrived, before its denials
 * count toward a ban.
 *
 * **The problem.** If the limits of a request are not decided in one call, a counter is charged
 * although another limit denies, and gets a refund a round trip later. Of a burst of 150 requests
 * with an API key that may send 10, the first 50 thus fill the limit of their IP address for a
 * moment. The denied request does not show this: the units may belong to other requests, on other
 * instances. That another limit denies too proves nothing, because a real flood exceeds both.
 *
 * **The rule.** The first denial starts a confirmation, which reads the counter three times within
 * a short period. Later denials wait for the same confirmation, so a flood cannot postpone it. If
 * a reading or an allowed check finds more units than can have expired in the meantime, there was
 * a refund or a reset, and the waiting denials are dropped. They are also dropped if a reading
 * fails. Otherwise they count, and so do all further denials until the counter has units again.
 *
 * If units expire during the period, a refund of less than an eighth of the limit can be missed.
 */
import assert from 'node:assert/strict';
import type { WindowedPolicy } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import { maxExpiredUnits } from '../../algorithms/sliding-window.ts';
import { BoundedCache } from '../../base/bounded-cache.ts';
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/clock.ts';
import type { ErrorLog } from '../../base/logger.ts';
import { detached } from '../../base/text/detached.ts';
import type { Decision } from '../../sharing/strategy.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { AppliedRate } from '../deciding/applied-limit.ts';
import { remainingBefore } from '../deciding/applied-limit.ts';

/** A refund can follow two calls, each with a default timeout of 250 ms. */
const MAX_PERIOD_MS = 800;
const MIN_PERIOD_MS = 100;
/** In a short window, the period is the time in which this part of the limit returns. */
const RETURNED_FRACTION = 0.1;
/**
 * The pause before each reading, as a part of the period. The pauses differ, so that bursts at a
 * regular interval do not fill the counter for all readings.
 */
const PAUSE_FRACTIONS = [0.2, 0.3, 0.5];
/** A process that evicts a counter confirms its next denial again. */
const MAX_COUNTERS = 10_000;

/** What a process knows about one full counter. */
interface Confirmation {
  status: 'pending' | 'confirmed' | 'refuted';
  /** The number of denials that wait for the result. */
  denials: number;
  /** The fewest units that any of these denied checks has needed. */
  needs: number;
  readonly policy: WindowedPolicy;
  /** The first denial. */
  readonly denial: Pick<Decision, 'at' | 'retryAfterMs'>;
  /** The monotonic time of the first denial. */
  readonly startedAt: number;
}

/** The confirmations of a process. */
export class Confirmations {
  readonly #clock: Clock;
  readonly #errors: ErrorLog;
  readonly #byCounter = new BoundedCache<string, Confirmation>(MAX_COUNTERS);

  constructor(clock: Clock, errors: ErrorLog) {
    this.#clock = clock;
    this.#errors = errors;
  }

  /** Whether the counter of a denied rate is known to be full without any pending refunds. */
  isConfirmed(rate: AppliedRate): boolean {
    const known = this.#byCounter.get(rate.counter);
    if (known?.status !== 'confirmed' || needsOf(rate) < known.needs) return false;
    return this.#clock.monotonic() < known.startedAt + known.denial.retryAfterMs;
  }

  /**
   * Lets the denial of a rate wait for a confirmation.
   *
   * @param count receives the number of all waiting denials if they are confirmed. Only the
   *   function of the first denial is called.
   */
  add(rate: AppliedRate, count: (denials: number) => void): void {
    const { counter, policy, decision } = rate;
    assert(decision !== undefined && 'windowMs' in policy, 'a counter has denied the rate');

    const known = this.#byCounter.get(counter);
    if (known?.status === 'pending') {
      known.denials += 1;
      known.needs = Math.min(known.needs, needsOf(rate));
      return;
    }

    const confirmation: Confirmation = {
      status: 'pending',
      denials: 1,
      needs: needsOf(rate),
      policy,
      denial: { at: decision.at, retryAfterMs: decision.retryAfterMs },
      startedAt: this.#clock.monotonic(),
    };
    this.#byCounter.set(detached(counter), confirmation);
    this.#confirm(confirmation, rate, count).catch((error: unknown) => {
      confirmation.status = 'refuted';
      this.#errors.reportIfBug(rate.strategy.sharing, error);
    });
  }

  /** Learns from the allowed rates of a request how many units their counters have. */
  observe(rates: readonly AppliedRate[]): void {
    for (const rate of rates) {
      const { decision } = rate;
      if (decision?.allowed !== true || decision.by !== undefined) continue;

      // A check from before the denial can end later, because it has waited for another limit.
      const known = this.#byCounter.get(rate.counter);
      if (known === undefined || decision.at <= known.denial.at) continue;

      if (known.status === 'confirmed') this.#byCounter.delete(rate.counter);
      else this.#observeRemaining(known, remainingBefore(decision, rate));
    }
  }

  async #confirm(
    confirmation: Confirmation,
    rate: AppliedRate,
    count: (denials: number) => void,
  ): Promise<void> {
    for (const fraction of PAUSE_FRACTIONS) {
      await sleep(this.#clock, fraction * periodMsOf(confirmation.policy));
      if (confirmation.status === 'refuted') return;

      const { remaining } = await rate.strategy.peek(rate);
      this.#observeRemaining(confirmation, remaining);
    }
    if (confirmation.status === 'refuted') return;

    confirmation.status = 'confirmed';
    count(confirmation.denials);
  }

  #observeRemaining(confirmation: Confirmation, remaining: number): void {
    const elapsedMs = this.#clock.monotonic() - confirmation.startedAt;
    if (remaining > expectedRemaining(confirmation, elapsedMs)) confirmation.status = 'refuted';
  }
}

/** Returns the most units that a counter has without any refund, this long after the denial. */
function expectedRemaining({ policy, denial, needs }: Confirmation, elapsedMs: number): number {
  const periodMs = periodMsOf(policy);
  // The retry time counts from the decision in the store, so it ends earlier than it seems here.
  if (elapsedMs + periodMs < denial.retryAfterMs) return needs - 1;

  // A slow reading must not explain more units, because it is the busy fleet that refunds late.
  const returned = (Math.min(elapsedMs, periodMs) * policy.limit) / policy.windowMs;
  const grouped = policy.algorithm === 'sliding-window' ? maxExpiredUnits(policy, 0) : 0;
  return needs + Math.floor(returned) + grouped;
}

/** Returns how long a confirmation takes, without the time for its readings. */
function periodMsOf(policy: WindowedPolicy): number {
  const refillMs = (algorithmOf(policy).capacity(policy) * policy.windowMs) / policy.limit;
  return Math.min(MAX_PERIOD_MS, Math.max(MIN_PERIOD_MS, refillMs * RETURNED_FRACTION));
}
