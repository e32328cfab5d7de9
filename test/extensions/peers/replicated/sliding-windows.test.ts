/** No interval of one window length contains more than the limit and the published excess. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { algorithmOf } from '../../../../src/algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../../../src/algorithms/sliding-window.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { randomRuns } from '../../../support/inputs/random-runs.ts';
import { BROADCAST_INTERVAL, Simulation } from './replica-simulation.ts';

interface Charge {
  readonly at: number;
  readonly units: number;
}

/** The maximum number of units in any half-open interval of `lengthMs`. */
function mostWithin(charges: readonly Charge[], lengthMs: number): number {
  let most = 0;
  let sum = 0;
  let first = 0;
  for (const { at, units } of charges) {
    sum += units;
    for (
      let oldest = charges[first];
      oldest !== undefined && oldest.at <= at - lengthMs;
      oldest = charges[++first]
    ) {
      sum -= oldest.units;
    }
    most = Math.max(most, sum);
  }
  return most;
}

function sliding(limit: number, windowMs: number): SlidingWindowPolicy {
  return { algorithm: 'sliding-window', limit, windowMs };
}

describe('a sliding window on one instance', () => {
  it('never allows more than the limit in any interval of one window length', () => {
    const bursts = fc.array(
      fc.tuple(fc.nat(1_200), fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 3 })),
      {
        minLength: 5,
        maxLength: 120,
      },
    );
    fc.assert(
      fc.property(
        fc.constantFrom(200, 250, 1_000, 1_001, 10_000),
        fc.nat(10_000),
        bursts,
        (windowMs, start, script) => {
          const simulation = new Simulation(1);
          const c = check(sliding(10, windowMs));
          simulation.clock.advance(start);
          const charges: Charge[] = [];
          for (const [pause, requests, cost] of script) {
            simulation.clock.advance(Math.floor((pause * windowMs) / 1_000));
            for (let i = 0; i < requests; i++) {
              if (simulation.instances[0]?.check({ ...c, cost }))
                charges.push({ at: simulation.clock.now(), units: cost });
            }
          }
          const most = mostWithin(charges, windowMs);
          assert.ok(most <= 10, `${most} of 10 within ${windowMs} ms`);
        },
      ),
      { numRuns: randomRuns(500) },
    );
  });

  it('allows a client with constant demand (buckets − 1) / buckets of its quota', () => {
    for (const windowMs of [250, 1_000, 10_000]) {
      const policy = sliding(100, windowMs);
      const { bucketCount } = algorithmOf(policy).replicaBuckets(policy, BROADCAST_INTERVAL);
      const simulation = new Simulation(1);
      const c = check(policy);
      const windows = 10 * bucketCount;
      for (let t = 0; t < windows * windowMs; t += 5) {
        while (simulation.instances[0]?.check(c));
        simulation.clock.advance(5);
      }
      const part = simulation.allowed / (100 * windows);
      assert.ok(
        part >= (bucketCount - 1) / bucketCount,
        `${part} with ${bucketCount} buckets of ${windowMs} ms`,
      );
    }
  });
});

/**
 * Sends bursts of twice the limit to every instance, at random moments during ten windows. Returns
 * the allowed requests, and the highest number of requests between two broadcasts.
 */
function sendBursts(instances: number, limit: number, windowMs: number) {
  const simulation = new Simulation(instances);
  const c = check(sliding(limit, windowMs));
  const random = seededRandom(instances);
  const charges: Charge[] = [];
  let requested = 0;
  let mostRequested = 0;

  for (let t = 0; t < 10 * windowMs; t++) {
    for (const instance of simulation.instances) {
      if (random.next() * windowMs > 3) continue;
      requested += 2 * limit;
      for (let i = 0; i < 2 * limit; i++)
        if (instance.check(c)) charges.push({ at: simulation.clock.now(), units: 1 });
    }
    simulation.clock.advance(1);
    if (t % BROADCAST_INTERVAL !== BROADCAST_INTERVAL - 1) continue;

    simulation.broadcast();
    mostRequested = Math.max(mostRequested, requested);
    requested = 0;
  }
  return { charges, mostRequested };
}

describe('a sliding window on several instances', () => {
  it('exceeds the limit by at most the requests between two broadcasts', () => {
    for (const instances of [2, 5]) {
      for (const [windowMs, limit] of [
        [1_000, 100],
        [10_000, 1_000],
      ] as const) {
        const { charges, mostRequested } = sendBursts(instances, limit, windowMs);
        const bound = limit + Math.min(mostRequested, (instances - 1) * limit);
        const most = mostWithin(charges, windowMs);
        assert.ok(
          most <= bound,
          `${most} of ${limit} on ${instances} instances, more than ${bound}`,
        );
      }
    }
  });

  it('allows at most 5% more than the limit with even traffic, and at least 90% of it', () => {
    const simulation = new Simulation(4);
    const [limit, windowMs] = [1_000, 10_000];
    const c = check(sliding(limit, windowMs));
    const charges: Charge[] = [];
    for (let t = 0; t < 10 * windowMs; t++) {
      for (const instance of simulation.instances)
        if (t % 2 === 0 && instance.check(c)) charges.push({ at: t, units: 1 });
      simulation.clock.advance(1);
      if (t % BROADCAST_INTERVAL === BROADCAST_INTERVAL - 1) simulation.broadcast();
    }
    const most = mostWithin(charges, windowMs);
    assert.ok(most <= 1.05 * limit, `${most} of ${limit}`);
    assert.ok(charges.length >= 0.9 * 10 * limit, `${charges.length} of ${10 * limit}`);
  });
});
