/** One evaluation of a request in the waiting room, which honors pauses and spare permits. */
import { needsOf } from '../../sharing/strategy.ts';
import type { Demand } from '../demands/demands.ts';
import { Evaluation } from '../evaluation.ts';
import { AskTimes } from './evaluation-times.ts';
import type { Claim } from './flow-scheduler.ts';
import type { Visit, VisitTicket } from './waiting-request.ts';

/** An evaluation that has begun. */
export interface Ask {
  readonly evaluation: Evaluation;
  readonly times: AskTimes;
  /** Resolves when the evaluation has decided. It is undefined if there was no I/O. */
  readonly pending: Promise<unknown> | undefined;
  /** Each claim must be released, when the request is denied or has ended. */
  readonly claims: ReadonlyMap<VisitTicket, Claim>;
  /** Whether a pause or its pacing has denied the request, so that no counter was asked. */
  readonly isPaused: boolean;
  /** The time on the monotonic clock. */
  readonly startedAt: number;
}

/** What an ask needs from the waiting room. */
interface AskDeps {
  readonly now: number;
  claim(ticket: VisitTicket): Claim;
  pausedMsOf(demand: Demand): number;
}

/** Asks all limits of a request, unless one of its keys is paused. */
export function startAsk(visit: Visit, { now, claim, pausedMsOf }: AskDeps): Ask {
  const { demands, context } = visit.attempt;
  const times = new AskTimes();
  const evaluation = new Evaluation(demands, context, times, times);
  const claims = new Map(visit.tickets.map((ticket) => [ticket, claim(ticket)]));

  const pauses = new Map<Demand, number>();
  for (const demand of demands.list) {
    const pausedMs = pausedMsOf(demand);
    if (pausedMs > 0) pauses.set(demand, Math.ceil(pausedMs));
  }
  if (pauses.size > 0 && demands.refusal === undefined) {
    evaluation.deny(pauses);
    return { evaluation, times, pending: undefined, claims, isPaused: true, startedAt: now };
  }

  for (const [ticket, claimed] of claims) keepSpare(evaluation, ticket, claimed);
  const result = evaluation.run();
  const pending = result instanceof Promise ? result : undefined;
  return { evaluation, times, pending, claims, isPaused: false, startedAt: now };
}

/** Lets a request get a permit only if enough permits stay free for other clients. */
function keepSpare({ rates }: Evaluation, ticket: VisitTicket, claim: Claim): void {
  const { limit } = ticket.demand;
  const spare = claim.spare(ticket.capacity, limit.highestPriority);
  if (spare === 0) return;

  for (const rate of rates) {
    if (rate.limit === limit.name) rate.needs = 1 + spare;
  }
}

/** Returns for how many more requests like an allowed one its limits have enough left. */
export function furtherRequestsAfter({ rates }: Evaluation): number {
  let further = Number.POSITIVE_INFINITY;
  for (const rate of rates) {
    const { remaining, cost } = rate;
    const left = Math.floor((remaining - needsOf(rate)) / Math.max(1, cost)) + 1;
    further = Math.min(further, left);
  }
  return further;
}
