/**
 * The series of metrics whose labels come from the configuration: routes, limits and upstreams. A
 * series is a metric with one combination of label values. Each class keeps the series of one
 * route, limit or upstream, so that a request need not look them up by their labels. Only names
 * that the configuration declares become labels, which bounds the number of series.
 */

import { SWITCHING_PROTOCOLS } from '../../base/network/statuses.ts';
import type { SharingName } from '../../base/vocabulary/sharings.ts';
import type { LimitDecision, RequestEvent, WaitOutcome } from '../../base/vocabulary/telemetry.ts';
import { WAIT_OUTCOMES } from '../../base/vocabulary/telemetry.ts';
import type { Families } from './metric-families.ts';
import type { Counter, Histogram, HistogramTotals } from './series.ts';
import { eachOf, UNDECLARED } from './series.ts';

/** Stands for the first digit of a status outside the range from 100 to 599. */
const INVALID_STATUS = 0;
/** The first digits of the statuses whose series exist before the first such response. */
const USUAL_STATUS_DIGITS = [2, 4, 5];

/** The values of the label `result` of a limit's decisions. */
export const DECISION_RESULTS = ['allowed', 'denied', 'shadow_denied'] as const;

type DecisionCounters = Readonly<Record<(typeof DECISION_RESULTS)[number], Counter>>;

/**
 * The series of each declared name, created when it is first used. Any other name is counted as
 * {@link UNDECLARED}.
 */
export class SeriesByName<Series> {
  readonly #used = new Map<string, Series>();
  readonly #unused = new Map<string, () => Series>();

  constructor(createUndeclared: () => Series) {
    this.declare(UNDECLARED, createUndeclared);
  }

  /** Allows a name as a label value. `create` is called when the name is first used. */
  declare(name: string, create: () => Series): void {
    if (!this.#used.has(name)) this.#unused.set(name, create);
  }

  /** Returns the series of a name, and creates them if necessary. */
  get(name: string): Series {
    const used = this.#used.get(name);
    if (used !== undefined) return used;

    const create = this.#unused.get(name);
    if (create === undefined) return this.get(UNDECLARED);

    const created = create();
    this.#unused.delete(name);
    this.#used.set(name, created);
    return created;
  }

  /** Reads the series of each name that was used. */
  map<T>(read: (series: Series) => T): ReadonlyMap<string, T> {
    return new Map(Array.from(this.#used, ([name, series]) => [name, read(series)]));
  }
}

/** The series of one route. */
export class RouteSeries {
  readonly #families: Families;
  readonly #name: string;
  readonly #outcomes: Readonly<Record<RequestEvent['outcome'], Counter>>;
  /** The durations of requests, by the first digit of their status. */
  readonly #durations: (Histogram | undefined)[] = [];

  constructor(families: Families, name: string) {
    this.#families = families;
    this.#name = name;
    const outcomes = ['allowed', 'denied', 'shadow_denied', 'error'] as const;
    this.#outcomes = eachOf(outcomes, (outcome) => families.requests.series(name, outcome));
    for (const digit of USUAL_STATUS_DIGITS) this.#duration(digit);
  }

  /** Counts a finished request, and its duration. */
  finished({ outcome, status, durationMs }: RequestEvent): void {
    this.#outcomes[outcome].add(1);
    const digit = status >= 100 && status < 600 ? Math.floor(status / 100) : INVALID_STATUS;
    (this.#durations[digit] ?? this.#duration(digit)).observe(durationMs / 1_000);
  }

  #duration(digit: number): Histogram {
    const duration = this.#families.requestDuration.series(
      this.#name,
      digit === INVALID_STATUS ? UNDECLARED : `${digit}xx`,
    );
    this.#durations[digit] = duration;
    return duration;
  }
}

/** The series of one limit. */
export class LimitSeries {
  readonly name: string;
  readonly used: Histogram;
  readonly unknownCosts: Counter;
  readonly pauses: Counter;
  readonly substituteDecisions: Counter;
  readonly leaseDecisions: Counter;
  readonly leaseUnits: Readonly<Record<'acquired' | 'used' | 'returned' | 'expired', Counter>>;
  readonly #families: Families;
  readonly #cachedDenials: Counter;
  /** A reload may change the limit's sharing strategy. */
  readonly #decisions = new Map<SharingName, DecisionCounters>();

  constructor(families: Families, name: string) {
    this.name = name;
    this.used = families.limitUsed.series(name);
    this.unknownCosts = families.unknownCosts.series(name);
    this.pauses = families.pauses.series(name);
    this.substituteDecisions = families.substituteDecisions.series(name);
    this.leaseDecisions = families.leaseDecisions.series(name);
    const results = ['acquired', 'used', 'returned', 'expired'] as const;
    this.leaseUnits = eachOf(results, (result) => families.leaseUnits.series(name, result));
    this.#families = families;
    this.#cachedDenials = families.cachedDenials.series(name);
  }

  /** Returns the counters of decisions with this strategy, and creates them if necessary. */
  decisions(sharing: SharingName): DecisionCounters {
    let decisions = this.#decisions.get(sharing);
    if (decisions === undefined) {
      decisions = eachOf(DECISION_RESULTS, (value) =>
        this.#families.decisions.series(this.name, sharing, value),
      );
      this.#decisions.set(sharing, decisions);
    }
    return decisions;
  }

  /** Counts a decision. A denial from the cache also counts as an ordinary denial. */
  decided(sharing: SharingName, decision: LimitDecision): void {
    const decisions = this.decisions(sharing);
    if (decision === 'cached_denial') {
      decisions.denied.add(1);
      this.#cachedDenials.add(1);
    } else {
      decisions[decision].add(1);
    }
  }

  /** Returns the sums since the start of the process. */
  totals() {
    const totals = { allowed: 0, denied: 0, shadowDenied: 0 };
    for (const decisions of this.#decisions.values()) {
      totals.allowed += decisions.allowed.value;
      totals.denied += decisions.denied.value;
      totals.shadowDenied += decisions.shadow_denied.value;
    }
    return totals;
  }
}

/** The series of the queues of one limit. Limits for which no request waits have none. */
export class QueueSeries {
  /** The number of requests that wait in this process. */
  length = 0;
  readonly waits: Readonly<Record<WaitOutcome, Histogram>>;
  readonly #families: Families;

  constructor(families: Families, limit: string) {
    this.#families = families;
    this.waits = eachOf(WAIT_OUTCOMES, (outcome) => families.queueWait.series(limit, outcome));
  }

  /** Returns the times of all waits since the start of the process, however they have ended. */
  totals(): HistogramTotals {
    return this.#families.queueWait.sumOf(Object.values(this.waits));
  }
}

const RESPONSE_CLASSES = ['1xx', '2xx', '3xx', '4xx', '5xx', 'failed', 'abandoned'] as const;

/**
 * The class of a response's status. It is `failed` if there was no complete response, and
 * `abandoned` if the client gave up on an upstream that hangs.
 */
export type ResponseClass = (typeof RESPONSE_CLASSES)[number];

/** The series of one upstream. */
export class UpstreamSeries {
  /** The waits for response headers. */
  readonly header: Histogram;
  readonly #duration: Histogram;
  readonly #responses: Readonly<Record<ResponseClass, Counter>>;
  /** The numbers of successful and failed requests when the last failure was noted. */
  #atLastFailure = { successes: 0, failures: 0 };
  /** The number of successful requests at the last call of {@link noteFailures}. */
  #notedSuccesses = 0;
  #lastFailureStreak = 0;

  constructor(families: Families, name: string) {
    this.header = families.upstreamHeader.series(name);
    this.#duration = families.upstreamDuration.series(name);
    this.#responses = eachOf(RESPONSE_CLASSES, (value) =>
      families.upstreamResponses.series(name, value),
    );
  }

  /**
   * Counts a request for the upstream, and its duration if it was forwarded. The time for which a
   * WebSocket stays open says nothing about the speed of the upstream.
   */
  finished(event: RequestEvent): void {
    const { upstreamMs, status } = event;
    if (upstreamMs !== undefined && status !== SWITCHING_PROTOCOLS) {
      this.#duration.observe(upstreamMs / 1_000);
    }
    const responseClass = responseClassOf(event);
    if (responseClass === undefined) return;

    this.#responses[responseClass].add(1);
    if (responseClass !== '2xx') this.noteFailures();
  }

  /**
   * Updates the streaks if requests have failed since the last call. A worker does not report the
   * order of its requests. If a report has both successes and failures, it therefore counts as
   * ending with a single failure, so that scattered failures do not look like an outage.
   */
  noteFailures(): void {
    const { '5xx': errors, failed, abandoned } = this.#responses;
    const failures = errors.value + failed.value + abandoned.value;
    const successes = this.#successes();
    const hasNewSuccesses = successes > this.#notedSuccesses;
    this.#notedSuccesses = successes;

    const before = this.#atLastFailure;
    if (failures === before.failures) return;

    if (successes > before.successes) this.#lastFailureStreak = 0;
    this.#lastFailureStreak += hasNewSuccesses ? 1 : failures - before.failures;
    this.#atLastFailure = { successes, failures };
  }

  #successes(): number {
    const of = this.#responses;
    return of['1xx'].value + of['2xx'].value + of['3xx'].value + of['4xx'].value;
  }

  /** Returns the sums since the start of the process. */
  totals() {
    const responses = eachOf(RESPONSE_CLASSES, (value) => this.#responses[value].value);
    return {
      responses,
      seconds: this.#duration.totals(),
      /** How many requests have succeeded since the last failure. */
      successStreak: this.#successes() - this.#atLastFailure.successes,
      /** How many requests had failed in a row at the last failure. */
      lastFailureStreak: this.#lastFailureStreak,
    };
  }
}

/**
 * Returns undefined if the request ended for a reason unrelated to the upstream, such as a
 * canceled download.
 */
function responseClassOf(event: RequestEvent): ResponseClass | undefined {
  const { status, error, unresponsiveUpstream } = event;
  if (unresponsiveUpstream !== undefined) return 'abandoned';
  if (error === undefined) return RESPONSE_CLASSES[Math.floor(status / 100) - 1];
  return error.startsWith('upstream_') ? 'failed' : undefined;
}
