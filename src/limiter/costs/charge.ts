/**
 * The charge: what a request finally takes from its limit. It depends only on the request and its
 * response, so nothing that another key has done can change it.
 */

import type { Limit } from '../compiling/limit.ts';
import type { Demand } from '../demands/demands.ts';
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
export interface Observations {
  readonly reading: CostReport;
  /** Whether the response has an error status. */
  readonly isError: boolean;
  /** Whether a response has begun. */
  readonly hasResponse: boolean;
  /** Whether the whole body of the request has arrived. */
  readonly isBodyComplete: boolean;
}

/** Determines the charge of a request that a server has received. */
export function chargeOf(demand: Demand, observed: Observations): Charge {
  const { reading, isError } = observed;
  const { report, model } = reading;
  if (isError && report === 'none') return FREE;

  const known = wholeUnits(reading.known);
  if (report === 'final') {
    const units = wholeUnits(reading.likely);
    return { units, estimatedUnits: units - known, model };
  }

  // The ceiling of a shared limit caps only the estimate. What is known is charged in full.
  const { ceiling = Number.POSITIVE_INFINITY } = demand;
  const units = Math.max(known, Math.min(assumedUnits(demand, observed), ceiling));
  return { units, estimatedUnits: units - known, model };
}

/** Estimates the whole cost of a request whose response has not reported it. */
function assumedUnits(demand: Demand, observed: Observations): number {
  const { limit, cost: reserved, senderPaysEstimate } = demand;
  const { reading, hasResponse, isBodyComplete } = observed;
  // Only a response shows that a server has worked on a part of a request. The reservation would
  // include the part that was merely announced.
  if (!isBodyComplete) return hasResponse ? wholeUnits(reading.likely) : 0;

  // A sender who pays less than a shared limit could drain that limit with aborted requests.
  if (senderPaysEstimate) return wholeUnits(reading.likely);

  // The reservation of `max` follows from the request alone. That of `auto` is a learned guess.
  return limit.reserve === 'max' ? reserved : wholeUnits(reading.likely);
}

/** Whether a limit charges responses with this status. Without `charge`, it charges all. */
export function chargesStatus({ charge }: Limit, status: number): boolean {
  return charge?.status.some(({ from, to }) => status >= from && status <= to) ?? true;
}
