/** Measures a request that is free unless its response reports a cost, such as a moderation. */
import type { Bound, CostReport, Gauge } from './gauge.ts';
import type { ObservedResponse } from './observed-response.ts';

const NO_COST: CostReport = { report: 'final', known: 0, likely: 0 };

/** Reserves and estimates nothing, and leaves the reading of a reported cost to another gauge. */
export class ReportedOnlyGauge implements Gauge {
  readonly certain = 0;
  readonly isFree = true;
  readonly needsBody = true;
  readonly #reader: Gauge;

  constructor(reader: Gauge) {
    this.#reader = reader;
  }

  bound(): Bound {
    return { units: 0, inputUnits: 0 };
  }

  guess(): number {
    return 0;
  }

  forecast(): undefined {
    return undefined;
  }

  read(response: ObservedResponse | undefined, elapsedMs: number): CostReport {
    const reading = this.#reader.read(response, elapsedMs);
    return reading.report === 'none' ? NO_COST : reading;
  }

  learn(): void {
    // Such a request says nothing about the size of other calls.
  }
}
