/**
 * The maximum size of a counter in Redis, as docs/guides/set-up-redis.md states it, measured on a
 * real server.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { readPage } from '../../docs/markdown.ts';
import { checkOf, gatewayOn, redisKey, reserveIn } from '../../integration/redis/redis-gateways.ts';
import { ENDLESS_MS } from '../../support/endless-window.ts';
import { PATIENCE_MS } from '../../support/patience.ts';
import { startRedis } from '../../support/redis.ts';

const DAY_MS = 86_400_000;
const MAX = 2 ** 52;
const MAX_SLIDING = 2 ** 32 - 1;
/** The longest name that a counter may have. */
const LONGEST = 'k'.repeat(200);

function documentedBound(): { bytes: number; inFlight: number } {
  const { text } = readPage('docs/guides/set-up-redis.md');
  const found = /A counter never takes more than ([\d,]+) bytes/.exec(text)?.[1];
  const more = /plus (\d+) bytes for each request in flight/.exec(text)?.[1];
  assert.ok(found !== undefined && more !== undefined);
  return { bytes: Number(found.replace(',', '')), inFlight: Number(more) };
}

describe('the memory of one counter', () => {
  it('stays within the documented maximum for every key, algorithm and count', async (t) => {
    await using redis = await startRedis();
    await using gateway = await gatewayOn(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const { bytes, inFlight } = documentedBound();
    const policies: readonly Policy[] = [
      { algorithm: 'fixed-window', limit: MAX, windowMs: 400 * DAY_MS },
      { algorithm: 'sliding-window', limit: MAX_SLIDING, windowMs: 400 * DAY_MS, buckets: 36 },
      { algorithm: 'sliding-window', limit: MAX_SLIDING, windowMs: 1_180, buckets: 60 },
      { algorithm: 'token-bucket', limit: MAX, windowMs: DAY_MS, burst: MAX },
    ];
    const sizes: number[] = [];
    for (const [i, policy] of policies.entries()) {
      const check = { ...checkOf(`${i}${LONGEST}`.slice(0, 200), policy), cost: 1_000_007 };
      // All buckets of the longest window are in use, with at least one check in each of their 20
      // ms.
      const until =
        performance.now() +
        (policy.algorithm === 'sliding-window' && policy.buckets === 60 ? 1_180 : 0);
      do {
        assert.equal((await reserveIn(gateway, check)).allowed, true);
        await sleep(5);
      } while (performance.now() < until);
      sizes.push(Number(await redis.cli('MEMORY', 'USAGE', redisKey(check.counter))));
    }
    const flight: Policy = { algorithm: 'concurrency', limit: 1_000_000, permitTtlMs: DAY_MS };
    const held = 500;
    const counter = `c${LONGEST}`.slice(0, 200);
    await Promise.all(
      Array.from({ length: held }, () => reserveIn(gateway, checkOf(counter, flight))),
    );
    const concurrency = Number(
      await redis.cli('MEMORY', 'USAGE', redisKey(counter), 'SAMPLES', '0'),
    );
    t.diagnostic(`bytes: ${sizes.join(', ')}; concurrency with ${held} in flight ${concurrency}`);
    assert.ok(Math.max(...sizes) <= bytes, `${sizes}`);
    assert.ok(concurrency <= bytes + held * inFlight, `${concurrency}`);
  });

  it('is zero for a request that another limit denies', async () => {
    await using redis = await startRedis();
    await using gateway = await gatewayOn(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const one: Policy = { algorithm: 'fixed-window', limit: 1, windowMs: ENDLESS_MS };
    const guard = checkOf('guard', one);
    for (const policy of [
      { ...one, limit: 9 },
      { algorithm: 'sliding-window', limit: 9, windowMs: DAY_MS, buckets: 2 },
      { algorithm: 'token-bucket', limit: 9, windowMs: DAY_MS, burst: 9 },
    ] as const) {
      await reserveIn(gateway, guard);
      const denied = checkOf(`denied-${policy.algorithm}`, policy);
      assert.equal((await reserveIn(gateway, denied, guard)).allowed, false);
      assert.equal(await redis.cli('EXISTS', redisKey(denied.counter)), '0');
    }
  });
});
