import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy, WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import { bucketMsOf, orderlyHistory } from '../support/algorithms/arbitraries.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import type { Charge } from './charges.ts';
import { unitsIn } from './charges.ts';

/**
 * Whether the definition allows `cost`, computed from the exact log of all charges with arbitrary
 * precision. A cost of 0 needs a unit, too. Returns undefined for algorithms without a definition
 * here: exact-log.test.ts has that of the sliding window.
 */
function definitionAllows(
  policy: WindowedPolicy,
  log: readonly Charge[],
  units: number,
  now: number,
): boolean | undefined {
  const cost = Math.max(1, units);
  const bucketMs = bucketMsOf(policy);
  const begins = Math.floor(now / bucketMs) * bucketMs;
  switch (policy.algorithm) {
    case 'fixed-window':
      return unitsIn(log, begins, begins + bucketMs) + cost <= policy.limit;
    case 'token-bucket': {
      // No interval that ends now may contain more than the burst and the units refilled during it.
      if (cost > policy.burst) return false;
      let used = BigInt(cost);
      for (const charge of [...log].reverse()) {
        used += BigInt(charge.cost);
        const refilled = BigInt(now - charge.at) * BigInt(policy.limit);
        const window = BigInt(policy.windowMs);
        if (used * window > BigInt(policy.burst) * window + refilled) return false;
      }
      return true;
    }
    default:
      return undefined;
  }
}

describe('each algorithm matches its definition', () => {
  it('allows and denies the same requests', () => {
    let allowed = 0;
    let denied = 0;
    fc.assert(
      fc.property(orderlyHistory(['check']), (steps) => {
        const log: Charge[] = [];
        let state: WindowedState | undefined;
        for (const { op, policy, now, ...rest } of steps) {
          if (op !== 'check' || !('cost' in rest)) continue;
          const decision = algorithmOf(policy).decide(policy, state, rest.cost, now);
          assert.equal(
            decision.allowed,
            definitionAllows(policy, log, rest.cost, now) ?? decision.allowed,
          );
          if (decision.allowed) {
            allowed++;
            state = decision.next;
            log.push({ at: now, cost: rest.cost });
          } else {
            denied++;
          }
        }
      }),
      { numRuns: randomRuns(2_000) },
    );
    assert.ok(
      allowed > randomRuns(10_000) && denied > randomRuns(10_000),
      `unbalanced: ${allowed} allowed, ${denied} denied`,
    );
  });

  it('sliding-window: only charges of the last window and one bucket cause denials', () => {
    fc.assert(
      fc.property(orderlyHistory(['check']), (steps) => {
        const log: Charge[] = [];
        let state: WindowedState | undefined;
        for (const { op, policy, now, ...rest } of steps) {
          if (op !== 'check' || !('cost' in rest) || policy.algorithm !== 'sliding-window')
            continue;
          const decision = algorithmOf(policy).decide(policy, state, rest.cost, now);
          const recent = unitsIn(log, now - policy.windowMs - bucketMsOf(policy) + 2, now + 1);
          if (recent + Math.max(1, rest.cost) <= policy.limit)
            assert.ok(decision.allowed, `${recent} + ${rest.cost} denied`);
          if (!decision.allowed) continue;
          state = decision.next;
          log.push({ at: now, cost: rest.cost });
        }
      }),
      { numRuns: randomRuns(2_000) },
    );
  });

  it('windows: requests whose cost is corrected repeatedly count with their last cost', () => {
    const windowMs = 1_000;
    const times = fc.integer({ min: 0, max: windowMs - 1 });
    const units = fc.integer({ min: 0, max: 20 });
    const requests = fc.array(
      fc.record({
        at: times,
        cost: units,
        corrections: fc.array(fc.tuple(times, units), { maxLength: 4 }),
      }),
      { minLength: 1, maxLength: 8 },
    );
    const policies = fc.constantFrom<WindowedPolicy>(
      { algorithm: 'fixed-window', limit: 1_000, windowMs },
      { algorithm: 'sliding-window', limit: 1_000, windowMs },
    );
    fc.assert(
      fc.property(policies, requests, (policy, all) => {
        const algorithm = algorithmOf(policy);
        const events = all.flatMap(({ at, cost, corrections }, request) => [
          { request, at, now: at, to: cost },
          ...corrections.map(([later, to]) => ({ request, at, now: Math.max(at, later), to })),
        ]);
        const charged = new Map<number, Charge>();
        let state: WindowedState | undefined;
        for (const { request, at, now, to } of events.sort((a, b) => a.now - b.now)) {
          const cost = charged.get(request)?.cost;
          const more = to - (cost ?? 0);
          if (cost === undefined) state = algorithm.decide(policy, state, to, now).next;
          else if (more > 0) state = algorithm.decide(policy, state, more, now, at).next;
          else if (state !== undefined) state = algorithm.refund(policy, state, -more, at);
          charged.set(request, { at, cost: to });
        }
        assert.ok(state);
        const log = [...charged.values()];
        for (let now = windowMs - 1; now < 3 * windowMs; now += 7) {
          const [earliest, latest] = startsOfCount(policy, now);
          const used = algorithm.used(policy, state, now);
          assert.ok(used >= unitsIn(log, latest, Number.POSITIVE_INFINITY), `too few at ${now}`);
          assert.ok(used <= unitsIn(log, earliest, Number.POSITIVE_INFINITY), `too many at ${now}`);
        }
      }),
      { numRuns: randomRuns(3_000) },
    );
  });
});

/** Returns the time from which charges may count at `now`, and the time from which they must. */
function startsOfCount(policy: WindowedPolicy, now: number): [number, number] {
  const startOfBucket = (time: number): number => time - (time % bucketMsOf(policy));
  if (policy.algorithm !== 'sliding-window') return [startOfBucket(now), startOfBucket(now)];
  const startOfWindow = now - policy.windowMs + 1;
  return [startOfBucket(startOfWindow), startOfWindow];
}
