/** Measures costs that are sums of numbers, headers, fields of a JSON body, and sizes of bodies. */
import type { Amount, CostConfig } from '../../config/config.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { Estimates } from './estimates.ts';
import type { Bound, CostReport, Gauge } from './gauge.ts';
import type { ObservedResponse } from './observed-response.ts';

/** A response that does not report its cost is assumed to cost as much as an ordinary request. */
const UNREPORTED_UNITS = 1;

const DECIMAL = /^\d{1,10}(?:\.\d+)?$/;

/** What an {@link AmountGauge} measures. */
export interface AmountSubject {
  readonly request: LimitedRequest;
  readonly cost: CostConfig;
  /** The units of `cost.request`, as far as they are known when the request is decided. */
  readonly requestUnits: number;
  readonly keyId: string;
  readonly estimates: Estimates;
}

/** Measures `cost: { request, response }`, and the fixed costs of limits with `charge`. */
export class AmountGauge implements Gauge {
  readonly certain: number;
  readonly needsBody: boolean;
  readonly #subject: AmountSubject;
  /** Where the response has its units, or their fixed number. */
  readonly #source: Amount;

  constructor(subject: AmountSubject) {
    const { cost, requestUnits } = subject;
    const source = cost.response ?? 0;
    this.#subject = subject;
    this.#source = source;

    this.certain = typeof source === 'number' ? requestUnits + source : requestUnits;
    // An upload can go on after the response has begun.
    const countsBytes = cost.request === 'bytes' || source === 'bytes';
    this.needsBody = countsBytes || responseFieldOf(cost) !== undefined;
  }

  /** The configuration allows `reserve: max` only for costs that the response does not change. */
  bound(): Bound {
    return { units: this.certain, inputUnits: this.#subject.requestUnits };
  }

  guess(): number {
    if (typeof this.#source === 'number') return this.certain;

    const { estimates, keyId } = this.#subject;
    return this.certain + estimates.guess(keyId);
  }

  forecast({ bytes }: ObservedResponse, held: number): number | undefined {
    if (this.#source !== 'bytes' || this.certain + bytes <= held) return undefined;

    const { estimates, keyId } = this.#subject;
    return this.certain + estimates.forecast(keyId, bytes);
  }

  read(response: ObservedResponse | undefined): CostReport {
    const requestUnits = this.#requestUnits();
    const responseUnits = this.#responseUnits(response);
    if (responseUnits === undefined) {
      return { report: 'none', known: requestUnits, likely: requestUnits + UNREPORTED_UNITS };
    }

    const units = requestUnits + responseUnits;
    return { report: 'final', known: units, likely: units };
  }

  learn(response: ObservedResponse): void {
    const units = this.#responseUnits(response);
    if (units === undefined || typeof this.#source === 'number') return;

    const { estimates, keyId } = this.#subject;
    estimates.learnSize(keyId, units);
  }

  /** An upload costs the bytes that have arrived, whatever its Content-Length has announced. */
  #requestUnits(): number {
    const { request, cost, requestUnits } = this.#subject;
    if (cost.request !== 'bytes') return requestUnits;
    return request.incompleteBodyBytes ?? request.bodyBytes ?? 0;
  }

  #responseUnits(response: ObservedResponse | undefined): number | undefined {
    const source = this.#source;
    if (typeof source === 'number') return source;
    if (source === 'bytes') return response?.bytes ?? 0;
    if ('body' in source) return response?.amount(source.body);

    const text = response?.header(source.header);
    return text !== undefined && DECIMAL.test(text) ? Number(text) : undefined;
  }
}

/** Returns the path of the field in the response body that has the cost, if there is one. */
export function responseFieldOf({ response }: CostConfig): string | undefined {
  return typeof response === 'object' && 'body' in response ? response.body : undefined;
}
