/** No algorithm allows more than its documented bound, and each can reach that bound. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { bucketMsOf, orderlyHistory } from '../support/algorithms/arbitraries.ts';
import type { Step } from '../support/algorithms/history.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { chargesOf, spanAbove, unitsIn } from './charges.ts';

/** floor(units × part / whole), without rounding errors. */
function share(units: number, part: number, whole: number): number {
  return Number((BigInt(units) * BigInt(part)) / BigInt(whole));
}

/** Describes the first violation of the policy’s documented bound. */
function excess(steps: readonly Step[]): string | undefined {
  const policy = steps[0]?.policy;
  if (policy === undefined) return undefined;
  const log = chargesOf(steps);
  const bucketMs = bucketMsOf(policy);
  switch (policy.algorithm) {
    case 'fixed-window':
      for (const { at } of log) {
        const from = Math.floor(at / bucketMs) * bucketMs;
        if (unitsIn(log, from, from + bucketMs) > policy.limit)
          return `more than ${policy.limit} in the window from ${from}`;
      }
      return spanAbove(log, (length) =>
        length > bucketMs ? Number.POSITIVE_INFINITY : 2 * policy.limit,
      );
    case 'sliding-window':
      return spanAbove(log, (length) =>
        length > policy.windowMs ? Number.POSITIVE_INFINITY : policy.limit,
      );
    case 'token-bucket':
      return spanAbove(
        log,
        (length) => policy.burst + share(policy.limit, length - 1, policy.windowMs),
      );
    default:
      return undefined;
  }
}

/** Sends more checks at each of `times` than the policy can allow. */
function drain(policy: WindowedPolicy, times: readonly number[], cost = 1): Step[] {
  return times.flatMap((now) =>
    Array.from({ length: 2 * policy.limit + 10 }, (): Step => ({ op: 'check', policy, now, cost })),
  );
}

describe('no history exceeds the documented bound', () => {
  it('in any interval, for any requests', () => {
    fc.assert(
      fc.property(orderlyHistory(['check']), (steps) => {
        assert.equal(excess(steps), undefined);
      }),
      { numRuns: randomRuns(3_000) },
    );
  });

  it('in any interval, with refunds at any later time', () => {
    fc.assert(
      fc.property(orderlyHistory(['check', 'check', 'refund']), (steps) => {
        assert.equal(excess(steps), undefined);
      }),
      { numRuns: randomRuns(3_000) },
    );
  });
});

describe('the documented bounds are tight', () => {
  const start = 1_700_000_000_000;

  it('fixed-window: twice the limit within two milliseconds at the end of a window', () => {
    const policy = { algorithm: 'fixed-window', limit: 10, windowMs: 1_000 } as const;
    const log = chargesOf(drain(policy, [start + 999, start + 1_000]));
    assert.equal(unitsIn(log, start + 999, start + 1_001), 20);
  });

  it('token-bucket: the burst at once, then each unit as soon as it is complete', () => {
    const policy = { algorithm: 'token-bucket', limit: 3, windowMs: 1_000, burst: 7 } as const;
    const log = chargesOf(
      drain(
        policy,
        Array.from({ length: 1_001 }, (_, i) => start + i),
      ),
    );
    assert.equal(unitsIn(log, start, start + 1), 7);
    for (const span of [333, 334, 666, 667, 999, 1_000]) {
      assert.equal(
        unitsIn(log, start, start + span + 1),
        7 + Math.floor((span * 3) / 1_000),
        `span ${span}`,
      );
    }
  });

  it('sliding-window: constant demand gets the whole limit in every window', () => {
    for (const windowMs of [1, 2, 7, 36, 100]) {
      const policy = { algorithm: 'sliding-window', limit: 10, windowMs } as const;
      const times = Array.from({ length: 10 * windowMs }, (_, i) => start + i);
      const log = chargesOf(drain(policy, times));
      assert.equal(unitsIn(log, start, start + 10 * windowMs), 10 * policy.limit);
    }
  });

  it('sliding-window: a limit of 37 is the first that can count an expired unit', () => {
    const lastIsAllowed = (limit: number): boolean => {
      const policy = { algorithm: 'sliding-window', limit, windowMs: 3_500 } as const;
      const log = chargesOf([
        { op: 'check', policy, now: start, cost: 1 },
        { op: 'check', policy, now: start + 1, cost: 1 },
        { op: 'check', policy, now: start + 3_500, cost: limit - 1 },
      ]);
      return log.length === 3;
    };
    assert.deepEqual([36, 37].map(lastIsAllowed), [true, false]);
  });
});
