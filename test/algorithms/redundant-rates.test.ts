import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy, WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { Rate } from '../../src/base/vocabulary/rates.ts';
import { policyOf, WINDOWED } from '../support/algorithms/arbitraries.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

type Kind = (typeof WINDOWED)[number];

function isRedundant(loose: Rate, strict: Rate, kind: Kind): boolean {
  const policy = policyOf(kind, loose);
  return algorithmOf(policy).isRedundant(policy, policyOf(kind, strict));
}

/** One counter. `check` decides without charging; `charge` applies the last decision. */
function counter(policy: WindowedPolicy): { check(now: number): boolean; charge(): void } {
  let state: WindowedState | undefined;
  let next: WindowedState | undefined;
  return {
    check(now: number): boolean {
      const decision = algorithmOf(policy).decide(policy, state, 1, now);
      next = decision.next;
      return decision.allowed;
    },
    charge(): void {
      state = next;
    },
  };
}

const rate = fc.record({
  count: fc.integer({ min: 1, max: 6 }),
  windowMs: fc.integer({ min: 3, max: 60 }),
});
/**
 * `strict`, and a rate that is looser by a random factor, so that about half of the pairs are
 * redundant.
 */
const pair = fc
  .record({
    strict: rate,
    windowMs: fc.integer({ min: 3, max: 200 }),
    more: fc.double({ min: 0.3, max: 4, noNaN: true }),
    plus: fc.nat(6),
  })
  .map(({ strict, windowMs, more, plus }) => {
    const count = Math.max(
      1,
      Math.round(more * strict.count * Math.max(1, windowMs / strict.windowMs)) + plus,
    );
    return { strict, loose: { count, windowMs } };
  });
const steps = fc.array(
  fc.oneof({ weight: 3, arbitrary: fc.constant(0) }, fc.constantFrom(1, 2, 5), fc.nat(80)),
  {
    minLength: 50,
    maxLength: 250,
  },
);

for (const kind of WINDOWED) {
  test(`${kind}: a redundant rate never denies what the stricter one allows`, () => {
    let found = 0;
    fc.assert(
      fc.property(pair, fc.nat(500), steps, ({ strict, loose }, start, gaps) => {
        if (!isRedundant(loose, strict, kind)) return;
        found++;
        const first = counter(policyOf(kind, strict));
        const second = counter(policyOf(kind, loose));
        let now = start;
        for (const gap of gaps) {
          now += gap;
          const isAllowed = first.check(now);
          const isAllowedByLoose = second.check(now);
          if (!isAllowed) continue;
          assert.ok(isAllowedByLoose, `denied at ${now}`);
          first.charge();
          second.charge();
        }
      }),
      { numRuns: randomRuns(3_000) },
    );
    assert.ok(found > randomRuns(200), `only ${found} pairs were redundant, too few for this test`);
  });

  test(`${kind}: a rate that can deny requests on its own is not redundant`, () => {
    assert.equal(
      isRedundant({ count: 1000, windowMs: 3_600_000 }, { count: 10, windowMs: 1_000 }, kind),
      false,
    );
    assert.equal(
      isRedundant({ count: 10, windowMs: 1_000 }, { count: 1000, windowMs: 3_600_000 }, kind),
      false,
    );
    assert.equal(
      isRedundant({ count: 5000, windowMs: 3_600_000 }, { count: 300, windowMs: 60_000 }, kind),
      false,
    );
  });
}

test('every algorithm detects an obvious case', () => {
  for (const kind of WINDOWED) {
    assert.equal(
      isRedundant({ count: 100_000, windowMs: 60_000 }, { count: 10, windowMs: 1_000 }, kind),
      true,
      kind,
    );
  }
});

test('a rate that a stricter rate just reaches is redundant in fixed, not sliding windows', () => {
  const loose = { count: 600, windowMs: 60_000 };
  const strict = { count: 10, windowMs: 1_000 };
  assert.equal(isRedundant(loose, strict, 'fixed-window'), true);
  assert.equal(isRedundant({ ...loose, count: 599 }, strict, 'fixed-window'), false);
  assert.equal(isRedundant(loose, strict, 'token-bucket'), true);
  assert.equal(isRedundant(loose, strict, 'sliding-window'), false);
});

test('a sliding window can deny on its own what a stricter rate just reaches', () => {
  const strict = counter(policyOf('sliding-window', { count: 10, windowMs: 1_000 }));
  const loose = counter(policyOf('sliding-window', { count: 600, windowMs: 60_000 }));
  for (let now = 0; now < 60_000; now += 100) {
    assert.ok(strict.check(now) && loose.check(now));
    strict.charge();
    loose.charge();
  }
  assert.deepEqual([strict.check(60_000), loose.check(60_000)], [true, false]);
});
