/**
 * The bound that docs/concepts/sharing.md publishes, in many runs with random traffic for each
 * strategy. They include the first windows of a new key, in which the instances do not know each
 * other's demand yet.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ReplicatedSharing } from '../../../../src/base/vocabulary/sharings.ts';
import { check } from '../../../support/conformance/strategy.ts';
import type { Make } from './virtual-cluster.ts';
import { gossip, INTERVAL, mesh, ReplicatedFleet } from './virtual-cluster.ts';

const INSTANCES = 4;
const WINDOW_MS = 1_000;
const LIMIT = 100;
const STEP_MS = 5;
const SEEDS = 24;
/**
 * Longest network delay, milliseconds. A message that arrives within a step is handled at its end.
 */
const DELAY_MS = 10;

/**
 * τ of the formula. Gossip with a fanout of 3 reaches 4 instances in one round, but the table says
 * 3.
 */
const BOUNDS: Readonly<Record<ReplicatedSharing, { readonly tauMs: number }>> = {
  mesh: { tauMs: INTERVAL + DELAY_MS + STEP_MS },
  gossip: { tauMs: 3 * (INTERVAL + DELAY_MS + STEP_MS) },
};

interface Step {
  requested: number;
  allowed: number;
}

/**
 * Requests and allowed requests in each step. Half of the runs have steady traffic, the others
 * bursts.
 */
async function run(make: Make, seed: number): Promise<readonly Step[]> {
  const fleet = new ReplicatedFleet(make, {}, seed);
  const { random, clock } = fleet.net;
  fleet.net.jitterMs = DELAY_MS - fleet.net.delayMs;
  await fleet.start(INSTANCES);
  // Starts at a random point of the window.
  await fleet.net.advance(STEP_MS * random.below(WINDOW_MS / STEP_MS), 50);
  const key = check({ algorithm: 'fixed-window', limit: LIMIT, windowMs: WINDOW_MS });
  const burst = seed % 2 === 0 ? 1 : 2 + random.below(LIMIT);
  const perStep = (2 * LIMIT * STEP_MS) / WINDOW_MS / INSTANCES / burst;
  const weights = Array.from({ length: INSTANCES }, () => random.next() * 2);
  const steps: Step[] = [];
  const end = (Math.floor(clock.now() / WINDOW_MS) + 3) * WINDOW_MS;
  while (clock.now() < end) {
    const step = { requested: 0, allowed: 0 };
    for (const [i, weight] of weights.entries()) {
      const bursts = Math.floor(perStep * weight + random.next());
      for (let n = 0; n < bursts * burst; n++) {
        step.requested++;
        if (fleet.check(i, key)) step.allowed++;
      }
    }
    steps.push(step);
    await fleet.net.advance(STEP_MS, STEP_MS);
  }
  await fleet.close();
  return steps;
}

describe('no window exceeds the limit by more than the published bound', () => {
  const strategies = { mesh, gossip };
  for (const [sharing, { tauMs }] of Object.entries(BOUNDS)) {
    it(`with ${sharing}`, async () => {
      let [highest, total, windows] = [0, 0, 0];
      for (let seed = 1; seed <= SEEDS; seed++) {
        const steps = await run(strategies[sharing as ReplicatedSharing], seed);
        const within = Math.ceil(tauMs / STEP_MS);
        const offered = steps.map((_, i) =>
          steps.slice(i, i + within).reduce((sum, { requested }) => sum + requested, 0),
        );
        const bound = LIMIT + Math.min(Math.max(...offered), (INSTANCES - 1) * LIMIT);
        // The last two windows are complete; the first one starts at a random time.
        for (let end = steps.length; end > 0; end -= WINDOW_MS / STEP_MS) {
          const window = steps.slice(Math.max(0, end - WINDOW_MS / STEP_MS), end);
          const allowed = window.reduce((sum, step) => sum + step.allowed, 0);
          assert.ok(allowed <= bound, `seed ${seed}: ${allowed} allowed, at most ${bound}`);
          highest = Math.max(highest, allowed);
          if (window.length < WINDOW_MS / STEP_MS || seed % 2 !== 0) continue;
          total += allowed;
          windows++;
        }
      }
      // Ensures that the instances use up the limit.
      assert.ok(
        Math.abs(total / windows - LIMIT) <= 0.05 * LIMIT,
        `${total / windows} allowed on average`,
      );
      assert.ok(highest > LIMIT, 'the traffic never reaches the limit');
    });
  }
});
