/**
 * The recent past of the metrics of this instance, for the chart and the rates of the dashboard.
 */
import type { Timer } from '../core/clock.ts';
import { CrowdHistory } from '../diagnosis/crowds/crowd-history.ts';
import { distinctCount } from '../diagnosis/crowds/distinct-count.ts';
import type { Totals } from '../telemetry/metrics/metrics.ts';
import { RESULTS } from '../telemetry/metrics/metrics.ts';
import { eachOf } from '../telemetry/metrics/series.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { Rates } from './rates.ts';
import { quantiles, ratesBetween } from './rates.ts';

/** The time between two samples. */
export const STEP_SECONDS = 5;
/** 15 minutes. */
const MAX_STEPS = 180;
/** The last minute, including both ends. */
const MAX_SAMPLES = 13;

const QUANTILES = ['p50', 'p99'] as const;
/** More digits would only make snapshots larger. */
const LATENCY_DIGITS = 3;

interface Sample {
  /** On the monotonic clock. */
  readonly at: number;
  readonly totals: Totals;
}

/**
 * Samples the totals of this instance, so that the dashboard shows the last 15 minutes as soon as
 * it opens. Rates do not depend on who else looks at it.
 */
export class History {
  /** Requests per second in each step, the oldest first. */
  readonly requests = eachOf(RESULTS, (): number[] => []);
  /** The seconds until upstreams have answered in each step, or null for a step without answers. */
  readonly latency = eachOf(QUANTILES, (): (number | null)[] => []);
  readonly crowd = new CrowdHistory(STEP_SECONDS, MAX_STEPS);
  readonly #deps: Pick<AdminDeps, 'clock' | 'metrics' | 'crowd'>;
  readonly #samples: Sample[];
  readonly #sampling: Timer;

  constructor(deps: Pick<AdminDeps, 'clock' | 'metrics' | 'crowd'>) {
    this.#deps = deps;
    this.#samples = [this.#sample()];
    this.#sampling = deps.clock.every(STEP_SECONDS * 1_000, () => this.#addStep());
  }

  /** The current totals, and the rates of the last minute. */
  read(): { readonly totals: Totals; readonly rates: Rates } {
    const now = this.#sample();
    const [before = now] = this.#samples;
    return {
      totals: now.totals,
      rates: ratesBetween(before.totals, now.totals, (now.at - before.at) / 1_000),
    };
  }

  /** Stops sampling. */
  close(): void {
    this.#sampling.cancel();
  }

  #sample(): Sample {
    return { at: this.#deps.clock.monotonic(), totals: this.#deps.metrics.totals() };
  }

  #addStep(): void {
    const now = this.#sample();
    const before = this.#samples.at(-1) ?? now;
    for (const result of RESULTS) {
      const rates = this.requests[result];
      const count = now.totals.requests[result] - before.totals.requests[result];
      const tenthsPerSecond = Math.round((10 * 1_000 * count) / (now.at - before.at));
      rates.push(tenthsPerSecond / 10);
      if (rates.length > MAX_STEPS) rates.shift();
    }
    this.#addLatency(before.totals, now.totals);
    this.#samples.push(now);
    if (this.#samples.length > MAX_SAMPLES) this.#samples.shift();

    this.crowd.addStep(distinctCount(this.#deps.crowd().addresses), this.#deps.clock.now());
  }

  #addLatency(before: Totals, now: Totals): void {
    const seconds = quantiles(before.upstreamHeaderSeconds, now.upstreamHeaderSeconds);
    for (const name of QUANTILES) {
      const steps = this.latency[name];
      steps.push(seconds === undefined ? null : Number(seconds[name].toPrecision(LATENCY_DIGITS)));
      if (steps.length > MAX_STEPS) steps.shift();
    }
  }
}
