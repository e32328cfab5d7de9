/**
 * The charge: what a request finally takes from its limit. It depends only on the request and its
 * response, so nothing that another key has done can change it.
 */
import type { Limit } from '../limit.ts';
import type { CostReport } from './gauge.ts';
import { wholeUnits } from './gauge.ts';

/** The final cost of a request, in whole units. */
export interface Charge {
  readonly units: number;
  /** The units that the upstream has not reported. Invoices list them apart from the usage. */
  readonly estimatedUnits: number;
  readonly model?: string | undefined;
}

/** The charge of a request that has caused no cost. */
export const FREE: Charge = { units: 0, estimatedUnits: 0 };

/** What is known about a request that a server has received, once nothing more will be learned. */
export interface Outcome {
  readonly reading: CostReport;
  /** Whether the response has an error status. */
  readonly isError: boolean;
  /** The units that the request has reserved at its start. */
  readonly reserved: number;
}

/** Determines the charge of a request that a server has received. */
export function chargeOf({ reserve }: Limit, { reading, isError, reserved }: Outcome): Charge {
  const { report, model } = reading;
  if (isError && report === 'none') return FREE;

  const known = wholeUnits(reading.known);
  if (report === 'final') return { units: known, estimatedUnits: 0, model };

  // The reservation of `max` follows from the request alone. That of `auto` is a learned guess.
  const assumed = reserve === 'max' ? reserved : wholeUnits(reading.likely);
  const units = Math.max(known, assumed);
  return { units, estimatedUnits: units - known, model };
}

/** Whether a limit charges responses with this status. Without `charge`, it charges all. */
export function chargesStatus({ charge }: Limit, status: number): boolean {
  return charge?.status.some(({ from, to }) => status >= from && status <= to) ?? true;
}
