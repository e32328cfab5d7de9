/**
 * Collects the charges that an algorithm allows, and finds intervals with more units than its
 * bound.
 */
import type { WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { Step } from '../support/algorithms/history.ts';

export interface Charge {
  readonly at: number;
  cost: number;
}

/** The charges of a history. Refunded units count as never charged. */
export function chargesOf(steps: readonly Step[]): readonly Charge[] {
  const log: Charge[] = [];
  let state: WindowedState | undefined;
  for (const step of steps) {
    const algorithm = algorithmOf(step.policy);
    if (step.op === 'check') {
      const { allowed, next } = algorithm.decide(step.policy, state, step.cost, step.now);
      if (!allowed) continue;
      state = next;
      log.push({ at: step.now, cost: step.cost });
    } else if (step.op === 'refund' && state !== undefined) {
      state = algorithm.refund(step.policy, state, step.cost, step.chargedAt);
      const refunded = log.find(({ at, cost }) => at === step.chargedAt && cost === step.cost);
      if (refunded !== undefined) refunded.cost = 0;
    }
  }
  return log;
}

/** Units from `from` (inclusive) to `to` (exclusive). */
export function unitsIn(log: readonly Charge[], from: number, to: number): number {
  let units = 0;
  for (const { at, cost } of log) if (at >= from && at < to) units += cost;
  return units;
}

/**
 * Describes the first interval between two charges that contains more units than `bound` allows for
 * its length.
 * @param bound returns the maximum for a length in milliseconds, and must not decrease with the
 *   length
 */
export function spanAbove(
  log: readonly Charge[],
  bound: (length: number) => number,
): string | undefined {
  for (const [i, first] of log.entries()) {
    let units = 0;
    for (let j = i; j < log.length; j++) {
      const last = log[j];
      if (last === undefined) break;
      units += last.cost;
      const length = last.at - first.at + 1;
      if (units > bound(length))
        return `${units} units in ${length} ms from ${first.at}, bound ${bound(length)}`;
    }
  }
  return undefined;
}
