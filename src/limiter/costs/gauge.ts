/** The interface between metering and the kinds of costs that a response can reveal. */
import type { ObservedResponse } from './observed-response.ts';

/**
 * Measures one request for one limit. All numbers are units of the limit, and can be fractions.
 *
 * Only {@link guess} and {@link forecast} may use what earlier requests have taught. They are held
 * while the request runs, and never become its charge.
 */
export interface Gauge {
  /** The units that the request is certain to cost, before it has a response. */
  readonly certain: number;
  /** Whether the request needs no units left. Its response may still have a cost. */
  readonly isFree?: boolean;
  /** Whether the response body can change the cost. Otherwise, the header decides. */
  readonly needsBody: boolean;
  /** Returns the most that the request allows, for `reserve: max`. */
  bound(): Bound;
  /** Returns what the request will probably cost, for `reserve: auto`. */
  guess(): number;
  /** Returns what a long window reserves under `reserve: auto`, if that can exceed the guess. */
  longest?(sizes: QuotaSizes): number;
  /**
   * Returns what a response in progress will probably have cost in the end, or `undefined` as long
   * as the `held` units cover what has passed.
   */
  forecast(response: ObservedResponse, held: number): number | undefined;
  /**
   * Reads the cost from this request and its response alone. The response may be missing.
   *
   * @param elapsedMs the time since the request was allowed
   */
  read(response: ObservedResponse | undefined, elapsedMs: number): CostReport;
  /** Improves later guesses with a successful response that has reported its final cost. */
  learn(response: ObservedResponse): void;
}

/** The numbers by which a reservation is sized. */
export interface QuotaSizes {
  /** The units that the rate allows. */
  readonly capacity: number;
  /** The units that the sender's own limit allows, if the rate is shared. */
  readonly ceiling: number | undefined;
}

/** The most that a request can cost. */
export interface Bound {
  readonly units: number;
  /** The part of the units that the request itself causes, whatever its response is. */
  readonly inputUnits: number;
}

/** What a request and its response say about their cost. */
export interface CostReport {
  /** How much of its cost the response has reported. */
  readonly report: 'none' | 'partial' | 'final';
  /** The units that were reported, or are known otherwise. */
  readonly known: number;
  /** The known units plus an estimate of the rest. Even a final report can leave a part open. */
  readonly likely: number;
  /** Whether the price of a reported part is unknown, so that the units may be wrong. */
  readonly lacksPrice?: boolean;
  /** The language model that has answered, if there is one. */
  readonly model?: string | undefined;
}

/** A fraction of a unit up to this size is an error of binary arithmetic, and is not charged. */
const ROUNDING_ERROR = 1e-6;

/** Rounds units up. Without the errors of binary fractions, 30 × 0.1 is 3, and not 4. */
export function wholeUnits(units: number): number {
  return Math.max(0, Math.ceil(units - ROUNDING_ERROR));
}
