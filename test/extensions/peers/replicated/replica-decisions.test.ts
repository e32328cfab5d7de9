import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../../src/algorithms/registry.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { LocalStrategy } from '../../../../src/sharing/local/local-strategy.ts';
import type { Check, Decision } from '../../../../src/sharing/strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { randomRuns } from '../../../support/inputs/random-runs.ts';
import { BROADCAST_INTERVAL, HORIZON, Simulation } from './replica-simulation.ts';

const FIXED: Policy = { algorithm: 'fixed-window', limit: 100, windowMs: 60_000 };

/** A simulation with a single instance. */
function alone() {
  const simulation = new Simulation(1);
  const [instance] = simulation.instances;
  assert.ok(instance);
  return { simulation, instance };
}

const policies: fc.Arbitrary<Policy> = fc.oneof(
  fc.record({
    algorithm: fc.constant('fixed-window' as const),
    limit: fc.integer({ min: 1, max: 8 }),
    windowMs: fc.constantFrom(1_000, 60_000),
  }),
  fc.record({
    algorithm: fc.constant('token-bucket' as const),
    limit: fc.integer({ min: 1, max: 8 }),
    windowMs: fc.constantFrom(1_000, 60_000),
    burst: fc.integer({ min: 1, max: 8 }),
  }),
);

const steps = fc.array(
  fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({
        op: fc.constant('take' as const),
        cost: fc.integer({ min: 1, max: 4 }),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        op: fc.constant('pass' as const),
        ms: fc.integer({ min: 0, max: 20_000 }),
      }),
    },
    {
      weight: 1,
      arbitrary: fc.record({
        op: fc.constant('back' as const),
        ms: fc.integer({ min: 1, max: 20 }),
      }),
    },
    { weight: 1, arbitrary: fc.record({ op: fc.constant('refund' as const) }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant('reset' as const) }) },
  ),
  { maxLength: 40 },
);

describe('a key that one instance uses', () => {
  it('gets the same decisions as from `local`, even if the clock is set back', async () => {
    await fc.assert(
      fc.asyncProperty(policies, steps, async (policy, script) => {
        const { simulation, instance } = alone();
        const local = new LocalStrategy({
          clock: simulation.clock,
          maxKeys: 10,
          telemetry: silentTelemetry,
        });
        const c = check(policy);
        let last: { actual: [Check, Decision]; expected: [Check, Decision] } | undefined;

        const take = (cost: number): void => {
          const own = { ...c, cost };
          const [actual] = instance.counts.reserve([own], 1).decisions;
          const [expected] = local.reserve([own]).decisions;
          assert.ok(actual && expected);
          assert.deepEqual(
            [actual.allowed, actual.remaining, actual.retryAfterMs, actual.resetMs],
            [expected.allowed, expected.remaining, expected.retryAfterMs, expected.resetMs],
          );
          last = actual.allowed ? { actual: [own, actual], expected: [own, expected] } : undefined;
        };
        const refund = (): void => {
          if (last === undefined) return;
          instance.counts.settle(...last.actual, 0);
          local.settle(...last.expected, 0);
          last = undefined;
        };
        const reset = async (): Promise<void> => {
          // Only a replica remembers the reset of an unused key, because its peers may know units.
          if (!(await local.peek(c)).present) return;

          await local.reset(c);
          instance.counts.reset(c);
          last = undefined;
        };

        for (const step of script) {
          if (step.op === 'pass') simulation.clock.advance(step.ms);
          else if (step.op === 'back') simulation.clock.stepWall(-step.ms);
          else if (step.op === 'reset') await reset();
          else if (step.op === 'refund') refund();
          else take(step.cost);
        }
      }),
      { numRuns: randomRuns(1_000) },
    );
  });

  it('has a sliding window that counts whole buckets, even if the clock is set back', () => {
    const windows = fc.record({
      algorithm: fc.constant('sliding-window' as const),
      limit: fc.integer({ min: 1, max: 8 }),
      windowMs: fc.constantFrom(1_000, 60_000),
    });
    fc.assert(
      fc.property(windows, steps, (policy, script) => {
        const { simulation, instance } = alone();
        const { clock } = simulation;
        const { limit, windowMs } = policy;
        const { bucketMs, bucketCount } = algorithmOf(policy).replicaBuckets(
          policy,
          BROADCAST_INTERVAL,
        );
        const c = check(policy);
        /** The bucket of each unit that was allowed, oldest first. */
        let units: number[] = [];
        let newestBucket = 0;
        let last: [Check, Decision] | undefined;
        const timeLeftOf = (bucket: number) => (bucket + bucketCount) * bucketMs - clock.now();

        const take = (cost: number): void => {
          const own = { ...c, cost };
          const [actual] = instance.counts.reserve([own], 1).decisions;
          assert.ok(actual);
          const bucket = Math.max(newestBucket, Math.floor(clock.now() / bucketMs));
          const counting = units.filter((each) => each > bucket - bucketCount);
          const missing = counting.length + cost - limit;
          assert.equal(actual.allowed, missing <= 0);
          last = actual.allowed ? [own, actual] : undefined;

          if (actual.allowed) {
            newestBucket = bucket;
            units.push(...Array<number>(cost).fill(bucket));
            counting.push(...Array<number>(cost).fill(bucket));
          } else {
            const releasing = counting[missing - 1];
            const waitMs = releasing === undefined ? windowMs : timeLeftOf(releasing);
            assert.equal(actual.retryAfterMs, waitMs);
          }
          const newest = counting.at(-1);
          const resetMs = newest === undefined ? 0 : Math.min(windowMs, timeLeftOf(newest));
          assert.deepEqual([actual.remaining, actual.resetMs], [limit - counting.length, resetMs]);
        };

        for (const step of script) {
          if (step.op === 'pass') clock.advance(step.ms);
          else if (step.op === 'back') clock.stepWall(-step.ms);
          else if (step.op === 'take') take(step.cost);
          else if (step.op === 'refund' && last !== undefined) {
            instance.counts.settle(...last, 0);
            units = units.slice(0, -last[0].cost);
            last = undefined;
          }
        }
      }),
      { numRuns: randomRuns(500) },
    );
  });
});

// The name of a counter determines which instances get a unit if their shares are fractions, and
// the name depends on the tests that ran before. So exact numbers need exactly equal demand
// (`runInLockstep`). With random traffic (`run`), only averages over many windows are certain.
describe('the share of an instance', () => {
  it('is not required of a check that needs nothing, even if the counter is overdrawn', () => {
    for (const cost of [100, 150]) {
      const simulation = new Simulation(2);
      const [instance] = simulation.instances;
      assert.ok(instance);
      const c = check(FIXED);
      simulation.run(c, 1_000, () => 10);
      const rest = cost - simulation.allowed;
      assert.equal(instance.check({ ...c, cost: rest, needs: 1 }), true);

      assert.equal(instance.check(c), false);
      assert.equal(instance.check({ ...c, cost: 0, needs: 0 }), true, `after ${cost} units`);
    }
  });

  it('never allows more than the known total leaves', () => {
    fc.assert(
      fc.property(
        policies,
        fc.array(fc.nat(3), { minLength: 1, maxLength: 60 }),
        fc.nat(1_000),
        (policy, requests, seed) => {
          const simulation = new Simulation(4);
          const c = check(policy);
          simulation.clock.advance(seed);
          for (const index of requests) {
            const instance = simulation.instances[index];
            const before = instance?.counts.peek(c).remaining ?? 0;
            if (instance?.check(c) === true)
              assert.ok(before >= 1, 'allowed although nothing was left');
            simulation.clock.advance(37);
            if (seed % 3 === 0) simulation.broadcast();
          }
        },
      ),
    );
  });

  it('adds up to at most the remaining units once the instances know their equal demand', () => {
    for (const instances of [2, 3, 7, 20]) {
      for (const limit of [1, 5, 50, 1_000]) {
        const policy: Policy = { algorithm: 'fixed-window', limit, windowMs: 60_000 };
        const simulation = new Simulation(instances);
        const c = check(policy);
        // All instances send checks until the window ends, so all know the demand of all.
        simulation.clock.advance(57_000);
        simulation.runInLockstep(c, 2_900, 25);
        const before = simulation.allowed;
        simulation.clock.advance(100);
        simulation.runInLockstep(c, 3_000, 25);
        const allowed = simulation.allowed - before;
        const offered = 3 * 40 * instances;
        assert.ok(allowed <= limit, `${allowed} of ${limit} by ${instances} instances`);
        assert.ok(
          allowed >= 0.9 * Math.min(limit, offered),
          `only ${allowed} of ${limit} by ${instances} instances`,
        );
      }
    }
  });

  it('exceeds the limit by less than one unit on average if requests arrive at random', () => {
    const [windows, windowMs] = [20, 2_000];
    for (const limit of [1, 5, 50]) {
      const simulation = new Simulation(7);
      const c = check({ algorithm: 'fixed-window', limit, windowMs });
      simulation.run(c, windowMs, () => 40);
      const before = simulation.allowed;
      simulation.run(c, windows * windowMs, () => 40);
      const perWindow = (simulation.allowed - before) / windows;
      assert.ok(perWindow >= 0.9 * limit && perWindow < limit + 1, `${perWindow} of ${limit}`);
    }
  });

  it('follows the demand: an instance can use the shares of idle ones', () => {
    const simulation = new Simulation(4);
    const c = check({ algorithm: 'sliding-window', limit: 1_000, windowMs: 10_000 });
    simulation.run(c, 10_000, () => 500);
    simulation.run(c, 10_000, (instance) => (instance === 0 ? 500 : 0));
    const before = simulation.instances[0]?.allowed ?? 0;
    simulation.run(c, 20_000, (instance) => (instance === 0 ? 500 : 0));
    const allowed = (simulation.instances[0]?.allowed ?? 0) - before;
    assert.ok(allowed > 1_850 && allowed <= 2_000, `${allowed} in two windows`);
  });

  it('is proportional to demand, but never zero', () => {
    const simulation = new Simulation(2);
    const c = check({ algorithm: 'token-bucket', limit: 1_000, windowMs: 10_000, burst: 1_000 });
    simulation.run(c, 20_000, (instance) => (instance === 0 ? 300 : 100));
    const before = simulation.instances.map((instance) => instance.allowed);
    simulation.run(c, 30_000, (instance) => (instance === 0 ? 300 : 100));
    const [a = 0, b = 0] = simulation.instances.map(
      (instance, i) => instance.allowed - (before[i] ?? 0),
    );
    assert.ok(a / b > 2 && a / b < 6, `${a} to ${b}`);
  });

  it('returns a retry time within the propagation time', () => {
    const simulation = new Simulation(10);
    const c = check({ ...FIXED, limit: 5 } as Policy);
    simulation.clock.advance(57_000);
    simulation.runInLockstep(c, 2_999, 50);
    simulation.clock.advance(1);
    let denials = 0;
    for (const instance of simulation.instances) {
      const decision = instance.counts.reserve([c], 1);
      const [only] = decision.decisions;
      if (decision.allowed || only === undefined) continue;
      denials++;
      assert.ok(only.retryAfterMs >= 1 && only.retryAfterMs <= HORIZON, `${only.retryAfterMs} ms`);
      assert.equal(only.remaining, 0);
    }
    assert.ok(denials >= 4 && denials <= 6, `${denials} of 10 denied`);
  });

  it('is rounded up on changing instances, so that none has a lasting advantage', () => {
    const simulation = new Simulation(10);
    const c = check({ algorithm: 'fixed-window', limit: 3, windowMs: 1_000 });
    simulation.run(c, 240_000, () => 20);
    for (const { allowed } of simulation.instances)
      assert.ok(allowed > 30 && allowed < 140, `${allowed}`);
  });

  it('adds up to the limit if only some of the instances have demand', () => {
    const simulation = new Simulation(12);
    const c = check({ algorithm: 'fixed-window', limit: 3, windowMs: 1_000 });
    const requests = (instance: number): number => ([1, 2, 7, 8, 11].includes(instance) ? 20 : 0);
    simulation.run(c, 10_000, requests);
    const before = simulation.allowed;
    simulation.run(c, 300_000, requests);
    const perWindow = (simulation.allowed - before) / 300;
    assert.ok(perWindow > 2.4 && perWindow < 3.45, `${perWindow} of 3 a window`);
  });

  it('is kept during denials, so that simultaneous retries do not exceed the limit again', () => {
    const simulation = new Simulation(8);
    const c = check({ algorithm: 'fixed-window', limit: 4, windowMs: 60_000 });
    // Like clients that respect Retry-After: a burst at the start of each window, then a pause.
    const counts: number[] = [];
    for (let window = 0; window < 6; window++) {
      const before = simulation.allowed;
      simulation.runInLockstep(c, 1_000, 25);
      simulation.run(c, 59_000, () => 0);
      counts.push(simulation.allowed - before);
    }
    assert.ok(
      (counts[0] ?? 0) > 4,
      'at first, the instances do not know the demand of their peers',
    );
    for (const allowed of counts.slice(1)) assert.ok(allowed >= 4 && allowed <= 6, `${counts}`);
  });
});

describe('a token bucket on several instances', () => {
  for (const instances of [2, 5, 20]) {
    it(`allows its rate over time, and at least 95% of it, on ${instances} instances`, () => {
      const simulation = new Simulation(instances);
      const c = check({ algorithm: 'token-bucket', limit: 1_000, windowMs: 10_000, burst: 200 });
      simulation.run(c, 20_000, () => 400 / instances);
      const before = simulation.allowed;
      simulation.run(c, 100_000, () => 400 / instances);
      const rate = (simulation.allowed - before) / 100;
      assert.ok(rate <= 100.5 && rate > 95, `${rate} a second`);
    });
  }

  it('subtracts late charges of peers, so that all instances together keep to the rate', () => {
    const simulation = new Simulation(2);
    const c = check({ algorithm: 'token-bucket', limit: 10, windowMs: 10_000, burst: 10 });
    const [a, b] = simulation.instances;
    for (let i = 0; i < 20; i++) {
      a?.check(c);
      b?.check(c);
    }
    assert.equal(simulation.allowed, 20);
    simulation.broadcast();
    assert.equal(a?.check(c), false);
    // Ten seconds to refill the deficit, then one unit a second.
    simulation.clock.advance(10_999);
    assert.equal(a?.counts.peek(c).remaining, 0);
    simulation.clock.advance(1);
    assert.equal(a?.counts.peek(c).remaining, 1);
    assert.equal(b?.counts.peek(c).remaining, 1);
  });

  it('has a deficit of at most its burst', () => {
    const simulation = new Simulation(50);
    const c = check({ algorithm: 'token-bucket', limit: 10, windowMs: 10_000, burst: 10 });
    for (const instance of simulation.instances) for (let i = 0; i < 10; i++) instance.check(c);
    simulation.broadcast();
    simulation.clock.advance(22_000);
    simulation.broadcast();
    assert.ok(simulation.instances.some((instance) => instance.check(c)));
  });

  it('starts from the counts of peers on the first use', () => {
    const simulation = new Simulation(2);
    const c = check({ algorithm: 'token-bucket', limit: 10, windowMs: 10_000, burst: 10 });
    const [a, b] = simulation.instances;
    for (let i = 0; i < 7; i++) a?.check(c);
    simulation.broadcast();
    assert.equal(b?.counts.peek(c).remaining, 3);
  });
});

describe('a reset', () => {
  it('makes the full limit available on all instances that receive it', () => {
    for (const policy of [
      FIXED,
      { algorithm: 'sliding-window', limit: 100, windowMs: 60_000 },
      { algorithm: 'token-bucket', limit: 100, windowMs: 60_000, burst: 100 },
    ] as const) {
      const simulation = new Simulation(3);
      const c = check(policy);
      for (const instance of simulation.instances) instance.check({ ...c, cost: 30 });
      simulation.clock.advance(3_000);
      simulation.broadcast();
      simulation.clock.advance(3_000);
      const [a, b] = simulation.instances;
      assert.ok((b?.counts.peek(c).remaining ?? 100) <= 20, policy.algorithm);
      assert.equal(a?.counts.reset(c), true);
      assert.equal(a?.counts.reset(c), false);
      simulation.broadcast();
      for (const instance of simulation.instances)
        assert.equal(instance.counts.peek(c).remaining, 100, policy.algorithm);
      b?.check({ ...c, cost: 10 });
      simulation.broadcast();
      assert.equal(a?.counts.peek(c).remaining, 90, policy.algorithm);
    }
  });

  it('works on an instance that has not received the counter', () => {
    const simulation = new Simulation(2);
    const [a, b] = simulation.instances;
    const c = check(FIXED);
    a?.check({ ...c, cost: 60 });
    simulation.clock.advance(10);
    assert.equal(b?.counts.reset(c), false);
    simulation.broadcast();
    assert.equal(a?.counts.peek(c).remaining, 100);
  });
});

describe('refunded units', () => {
  it('are available on other instances once they receive the refund', () => {
    for (const policy of [
      FIXED,
      { algorithm: 'token-bucket', limit: 100, windowMs: 60_000, burst: 100 },
    ] as const) {
      const simulation = new Simulation(2);
      const [a, b] = simulation.instances;
      const c = { ...check(policy), cost: 70 };
      const [decision] = a?.counts.reserve([c], 1).decisions ?? [];
      assert.ok(decision?.allowed);
      simulation.broadcast();
      assert.equal(b?.counts.peek(c).remaining, 30);
      a?.counts.settle(c, decision, 0);
      simulation.broadcast();
      assert.equal(b?.counts.peek(c).remaining, 100);
    }
  });
});

describe('while peers are unreachable', () => {
  it('the share of the limit applies to the counts of visible instances', () => {
    const simulation = new Simulation(4);
    const c = check(FIXED);
    simulation.instances.forEach((instance, i) => {
      instance.check({ ...c, cost: [10, 20, 30, 5][i] ?? 0 });
    });
    simulation.broadcast();
    const [a] = simulation.instances;
    assert.ok(a);
    a.visible = { addresses: new Set(['h1:1']) };
    assert.equal(a.counts.reserve([{ ...c, cost: 51 }], 0.5).allowed, false);
    // Until the demand of the others is outdated.
    simulation.clock.advance(3_000);
    // All instances used 65. The two visible ones used 30 of their share of 50.
    assert.equal(a.counts.reserve([{ ...c, cost: 21 }], 0.5).allowed, false);
    assert.equal(a.counts.reserve([{ ...c, cost: 5 }], 0.5).allowed, true);
    simulation.instances[2]?.check({ ...c, cost: 40 });
    a.visible = { addresses: new Set(['h1:1']) };
    assert.equal(
      a.counts.reserve([{ ...c, cost: 36 }], 0.5).allowed,
      false,
      'the full limit applies, too',
    );
  });

  it('a denial asks for a retry in a few seconds, unless the whole limit is used up', () => {
    const [a] = new Simulation(1).instances;
    assert.ok(a);
    const c = check({ algorithm: 'sliding-window', limit: 100, windowMs: 60_000 });
    const waitMs = () => a.counts.reserve([c], 0.5).decisions[0]?.retryAfterMs ?? 0;
    a.check({ ...c, cost: 50 });
    assert.equal(waitMs(), 3_000);
    a.check({ ...c, cost: 50 });
    assert.ok(waitMs() >= 60_000);
  });

  it('a token bucket refills at its share of the rate, and fully once all peers are back', () => {
    const simulation = new Simulation(1);
    const [a] = simulation.instances;
    assert.ok(a);
    const c = check({ algorithm: 'token-bucket', limit: 100, windowMs: 10_000, burst: 100 });
    let allowed = 0;
    for (let t = 0; t < 60_000; t += 20) {
      if (a.counts.reserve([c], 0.25).allowed) allowed++;
      simulation.clock.advance(20);
    }
    assert.ok(allowed >= 25 + 148 && allowed <= 25 + 151, `${allowed} in a minute`);
    assert.equal(a.counts.peek(c).remaining, 100);
    assert.equal(a.counts.reserve([{ ...c, cost: 90 }], 1).allowed, true);
  });

  it('the share is at least one unit', () => {
    const { instance } = alone();
    const c = check({ ...FIXED, limit: 2 } as Policy);
    assert.equal(instance.counts.reserve([c], 0.1).allowed, true);
    assert.equal(instance.counts.reserve([c], 0.1).allowed, false);
  });
});

describe('a group of checks', () => {
  it('is charged completely or not at all, and counts as demand in either case', () => {
    const { instance } = alone();
    const [wide, narrow] = [check(FIXED), check({ ...FIXED, limit: 1 } as Policy)];
    assert.equal(instance.counts.reserve([wide, narrow], 1).allowed, true);
    assert.equal(instance.counts.reserve([wide, narrow], 1).allowed, false);
    assert.equal(instance.counts.peek(wide).remaining, 99);
    assert.equal(instance.replica.find(wide.counter)?.buckets[0]?.requested, 2);
  });

  it('rejects `concurrency`', () => {
    const { instance } = alone();
    assert.throws(
      () =>
        instance.counts.reserve(
          [check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 1_000 })],
          1,
        ),
      /concurrency/,
    );
  });
});

describe('a clock that is set back', () => {
  it('causes denials only for a short time', () => {
    const simulation = new Simulation(2);
    const c = check({ algorithm: 'sliding-window', limit: 100, windowMs: 10_000 });
    simulation.run(c, 5_000, () => 5);
    simulation.clock.stepWall(-3_600_000);
    const before = simulation.allowed;
    simulation.run(c, 40_000, () => 5);
    assert.ok(simulation.allowed - before > 300, `${simulation.allowed - before} of 400`);
  });
});
