/** Predicts a denial from what this instance knows, without I/O and without a charge. */
import { needsOf } from '../sharing/strategy.ts';
import type { AppliedRate } from './applied-limit.ts';
import { applyDemand } from './applied-limit.ts';
import type { Demands } from './demands/demands.ts';
import { isRemote } from './limit.ts';

/** Whether a rate of the demands is used up. Does not ask Redis or a leader. */
export async function expectsDenial(demands: Demands): Promise<boolean> {
  for (const demand of demands.list) {
    for (const rate of applyDemand(demand).rates) {
      if (await isUsedUp(rate)) return true;
    }
  }
  return false;
}

async function isUsedUp(rate: AppliedRate): Promise<boolean> {
  const { strategy, needs, policy } = rate;
  if (isRemote(strategy)) return strategy.knownDenial?.(rate) !== undefined;

  const { remaining } = await strategy.peek(rate);
  const needed = policy.algorithm === 'concurrency' ? (needs ?? 1) : needsOf(rate);
  return remaining < needed;
}
