/** `sharing: redis` with 100/1m: three instances together never allow more than 100 in any 60 s. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { seededRandom } from '../../../src/base/random.ts';
import { TIME_KEY, virtualScripts } from '../../support/algorithms/virtual-scripts.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { checkOf, startStrategyFleet } from '../../support/instances/redis-strategies.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const CLIENTS = randomRuns(4_000);
const STEPS = 150;
const LIMIT = 100;
const WINDOW_MS = 60_000;
const BUCKET_MS = 1_715;
const POLICY = {
  algorithm: 'sliding-window',
  limit: LIMIT,
  windowMs: WINDOW_MS,
} as const;

interface Charge {
  readonly at: number;
  cost: number;
}

describe('a sliding window over three instances', () => {
  it(`holds in every interval of one window length, for ${CLIENTS} clients`, async () => {
    await using redis = await startRedis();
    let now = 1_700_000_000_000;
    await redis.cli('SET', TIME_KEY, String(now));
    await using fleet = await startStrategyFleet(
      3,
      { host: '127.0.0.1', port: redis.port, database: 0 },
      {
        timeoutMs: PATIENCE_MS,
        // Known denials expire by the same time.
        clock: systemClockWith({ now: () => now, monotonic: () => now }),
        scripts: virtualScripts(),
      },
    );
    const random = seededRandom(11);
    const below = (end: number): number => Math.floor(random.next() * end);
    const charges = Array.from({ length: CLIENTS }, (): Charge[] => []);
    let allowed = 0;
    let denied = 0;

    const ask = async (client: number, instance: number, cost: number): Promise<void> => {
      const strategy = fleet.gateways[instance]?.strategy;
      assert.ok(strategy !== undefined);
      const check = { ...checkOf(`client-${client}`, POLICY), cost };
      const [decision] = (await strategy.reserve([check])).decisions;
      assert.ok(decision);
      if (!decision.allowed) {
        denied++;
        return;
      }
      allowed++;
      assert.equal(decision.at, now);
      const charge = { at: now, cost };
      charges[client]?.push(charge);
      if (below(10) === 0) {
        strategy.settle(check, decision, 0);
        charge.cost = 0;
      }
    };

    for (let step = 0; step < STEPS; step++) {
      // Bursts at the edges of buckets and of the window, and at random times.
      const toEdge = BUCKET_MS - (now % BUCKET_MS);
      const moves = [
        toEdge - 1,
        toEdge,
        below(BUCKET_MS),
        below(10_000),
        WINDOW_MS - 1,
        BUCKET_MS * below(36),
      ];
      now += Math.max(0, moves[below(20)] ?? below(2 * BUCKET_MS));
      await redis.cli('SET', TIME_KEY, String(now));
      const pending: Promise<void>[] = [];
      for (let client = 0; client < CLIENTS; client++) {
        if (below(6) > 0) continue;
        for (let i = 0; i < 3; i++)
          pending.push(ask(client, i, [1, 10, 30, 1 + below(LIMIT)][below(4)] ?? 1));
      }
      await Promise.all(pending);
    }

    for (const [client, log] of charges.entries()) {
      for (const last of log) {
        const used = log
          .filter(({ at }) => at > last.at - WINDOW_MS && at <= last.at)
          .reduce((sum, { cost }) => sum + cost, 0);
        assert.ok(used <= LIMIT, `client ${client}: ${used} in the 60 s up to ${last.at}`);
      }
    }
    assert.ok(
      Math.min(allowed, denied) > 10 * CLIENTS,
      `one-sided: ${allowed} allowed, ${denied} denied`,
    );
  });
});
