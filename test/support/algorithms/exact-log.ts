/** Checks the decisions of a sliding window against a log that remembers the time of every unit. */
import type { SlidingWindowPolicy } from '../../../src/algorithms/sliding-window.ts';
import type { Step } from './history.ts';

/** The highest limit that is promised to be exact. */
const EXACT_LIMIT = 36;
/** A higher limit denies nothing up to this percentage. */
const PROMISED_PERCENT = 97;

interface Units {
  /** When the request was allowed. */
  readonly decidedAt: number;
  /** When these units were added: later than `decidedAt` for a raise. */
  readonly addedAt: number;
  count: number;
}

/**
 * All units of one counter. A raise may count from any time between its decision and its
 * settlement, so the units of a window are known as a range.
 */
class ExactLog {
  readonly #windowMs: number;
  #log: Units[] = [];

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  add(count: number, decidedAt: number, now: number): void {
    this.#log = this.#log.filter(({ addedAt }) => addedAt > now - this.#windowMs);
    this.#log.push({ decidedAt, addedAt: now, count });
  }

  /** A refund has no effect once the decision has left the window. */
  refund(count: number, decidedAt: number, now: number): void {
    if (decidedAt <= now - this.#windowMs) return;
    let rest = count;
    for (const units of this.#log.filter((each) => each.decidedAt === decidedAt).reverse()) {
      const refunded = Math.min(rest, units.count);
      units.count -= refunded;
      rest -= refunded;
    }
  }

  /** The units that must count at `now`, and those that may. */
  unitsAt(now: number): { least: number; most: number } {
    let least = 0;
    let most = 0;
    for (const { decidedAt, addedAt, count } of this.#log) {
      if (decidedAt > now - this.#windowMs) least += count;
      if (addedAt > now - this.#windowMs) most += count;
    }
    return { least, most };
  }
}

/**
 * Describes the first decision that breaks the promise of a sliding window, or returns undefined.
 * @param steps a history with one policy, whose clock never goes back
 * @param results the line of each step, from `replay` of history.ts or of lua-replay.ts
 */
export function brokenPromise(
  steps: readonly Step[],
  results: readonly string[],
): string | undefined {
  const policy = steps[0]?.policy;
  if (policy?.algorithm !== 'sliding-window') throw new TypeError('not a sliding window');

  const log = new ExactLog(policy.windowMs);
  for (const [i, step] of steps.entries()) {
    const { now } = step;
    if (step.op === 'refund') log.refund(step.cost, step.chargedAt, now);
    if (step.op === 'force') log.add(step.cost, step.chargedAt, now);
    if (step.op !== 'check') continue;

    const result = results[i] ?? '';
    const units = log.unitsAt(now);
    const problem = problemOf(policy, step.cost, units, result);
    if (problem !== undefined) {
      return (
        `${problem}: step ${i} of ${policy.limit}/${policy.windowMs}ms costs ${step.cost} at ` +
        `${now}, with ${units.least} to ${units.most} units in the window: ${result}`
      );
    }
    if (result.startsWith('yes')) log.add(step.cost, now, now);
  }
  return undefined;
}

function problemOf(
  { limit, windowMs }: SlidingWindowPolicy,
  cost: number,
  { least, most }: { least: number; most: number },
  result: string,
): string | undefined {
  const [verdict, remainingText, retryAfterText] = result.split(' ');
  const isAllowed = verdict === 'yes';
  const promised = limit <= EXACT_LIMIT ? limit : Math.floor((limit * PROMISED_PERCENT) / 100);
  // A check with a cost of 0 needs a unit, too.
  const needed = Math.max(1, cost);
  if (isAllowed && least + needed > limit) return 'allowed above the limit';
  if (!isAllowed && most + needed <= promised) return 'denied below the promise';
  if (!(Number(retryAfterText) <= windowMs)) return 'the time to retry exceeds the window';

  // The remaining units show a wrong count even if the decision happens to be right.
  const remaining = Number(remainingText);
  const charged = isAllowed ? cost : 0;
  if (remaining > Math.max(0, limit - least - charged)) return 'too many units remain';
  if (remaining < promised - most - charged) return 'too few units remain';
  return undefined;
}
