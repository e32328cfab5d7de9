import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy, WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { CounterDecision } from '../../src/algorithms/roles/counting.ts';
import { anyHistory } from '../support/algorithms/arbitraries.ts';
import { stateOf } from '../support/algorithms/history.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

interface Sample {
  readonly policy: WindowedPolicy;
  readonly state: WindowedState | undefined;
  readonly cost: number;
  readonly now: number;
  readonly decision: CounterDecision<WindowedState>;
}

/** Calls `see` for every decision of random histories, with the state before it. */
function forEachDecision(see: (sample: Sample) => void): void {
  fc.assert(
    fc.property(anyHistory, (steps) => {
      let state: WindowedState | undefined;
      for (const step of steps) {
        const { policy, now } = step;
        const algorithm = algorithmOf(policy);
        if (step.op === 'set') state = stateOf(policy, step.text);
        if (step.op === 'refund' && state !== undefined)
          state = algorithm.refund(policy, state, step.cost, step.chargedAt);
        if (step.op === 'force')
          state = algorithm.decide(policy, state, step.cost, now, step.chargedAt).next;
        if (step.op !== 'check') continue;
        const decision = algorithm.decide(policy, state, step.cost, now);
        see({ policy, state, cost: step.cost, now, decision });
        if (decision.allowed) state = decision.next;
      }
    }),
    { numRuns: randomRuns(1_500) },
  );
}

function decide(
  { policy }: Sample,
  state: WindowedState | undefined,
  cost: number,
  now: number,
): CounterDecision<WindowedState> {
  return algorithmOf(policy).decide(policy, state, cost, now);
}

describe('the numbers of a decision', () => {
  it('retryAfterMs is the shortest time after which the same check is allowed', () => {
    let seen = 0;
    forEachDecision((sample) => {
      const { policy, state, cost, now, decision } = sample;
      if (decision.allowed) return assert.equal(decision.retryAfterMs, 0);
      if (cost > algorithmOf(policy).capacity(policy))
        return assert.equal(decision.retryAfterMs, policy.windowMs);
      const { retryAfterMs } = decision;
      assert.ok(Number.isSafeInteger(retryAfterMs) && retryAfterMs >= 1);
      if (!Number.isSafeInteger(now + retryAfterMs)) return;
      assert.equal(decide(sample, state, cost, now + retryAfterMs).allowed, true, 'too early');
      assert.equal(decide(sample, state, cost, now + retryAfterMs - 1).allowed, false, 'too late');
      seen++;
    });
    assert.ok(seen > randomRuns(1_000), `only ${seen} denials`);
  });

  it('a denial remains valid until retryAfterMs has passed', () => {
    forEachDecision((sample) => {
      const { policy, state, cost, now, decision } = sample;
      if (decision.allowed || cost > algorithmOf(policy).capacity(policy)) return;
      for (const part of [0.25, 0.5, 0.9]) {
        const wait = Math.floor((decision.retryAfterMs - 1) * part);
        assert.equal(
          decide(sample, state, cost, now + wait).allowed,
          false,
          `allowed after ${wait}`,
        );
      }
    });
  });

  it('remaining is the highest cost that would be allowed next', () => {
    forEachDecision((sample) => {
      const { now, state, decision } = sample;
      const after = decision.allowed ? decision.next : state;
      assert.ok(Number.isSafeInteger(decision.remaining) && decision.remaining >= 0);
      if (decision.remaining > 0)
        assert.equal(decide(sample, after, decision.remaining, now).allowed, true);
      assert.equal(decide(sample, after, decision.remaining + 1, now).allowed, false);
    });
  });

  it('the units that are used are those that do not remain', () => {
    forEachDecision(({ policy, now, decision: { allowed, next, remaining } }) => {
      if (!allowed) return;
      const free =
        algorithmOf(policy).capacity(policy) - algorithmOf(policy).used(policy, next, now);
      // Token buckets count fractions.
      assert.equal(Math.max(0, Math.floor(free + 1e-9)), remaining);
    });
  });

  it('resetMs is the time until the full quota is available, and at most a window that ends', () => {
    forEachDecision((sample) => {
      const { policy, now, state, decision } = sample;
      const after = decision.allowed ? decision.next : state;
      const { resetMs } = decision;
      assert.ok(Number.isSafeInteger(resetMs) && resetMs >= 0);
      const isBucket = policy.algorithm === 'token-bucket';
      assert.ok(isBucket || resetMs <= policy.windowMs);
      // A decision forgives the debt of a bucket above 2^52, which changes the time of its refill.
      if (isBucket && resetMs * policy.limit >= 2 ** 52) return;

      const all = (wait: number): boolean => decide(sample, after, 0, now + wait).resetMs === 0;
      const full = (wait: number): boolean =>
        decide(sample, after, 0, now + wait).remaining === algorithmOf(policy).capacity(policy);
      if (isBucket || resetMs < policy.windowMs)
        assert.ok(all(resetMs) && full(resetMs), 'too early');
      if (resetMs > 0) assert.ok(!all(resetMs - 1), 'too late');
    });
  });

  it('a state has no effect from expiresAt on', () => {
    forEachDecision((sample) => {
      const { policy, cost, decision } = sample;
      if (!decision.allowed) return;
      const end = algorithmOf(policy).expiresAt(policy, decision.next);
      if (!Number.isSafeInteger(end + policy.windowMs)) return;
      for (const late of [0, 1, 7, policy.windowMs]) {
        const fresh = decide(sample, undefined, cost, end + late);
        const { next: _kept, ...then } = decide(sample, decision.next, cost, end + late);
        const { next: _fresh, ...expected } = fresh;
        assert.deepEqual(then, expected);
      }
    });
  });

  it('a check with cost 0 does not change later decisions', () => {
    forEachDecision((sample) => {
      const { state, cost, now, decision } = sample;
      const peek = decide(sample, state, 0, now);
      if (!peek.allowed) return;
      const { next: _peeked, ...then } = decide(sample, peek.next, cost, now);
      const { next: _kept, ...expected } = decision;
      assert.deepEqual(then, expected);
    });
  });
});
