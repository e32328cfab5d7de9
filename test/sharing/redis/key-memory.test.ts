/**
 * The maximum size of a counter in Redis, as docs/guides/set-up-redis.md states it, measured on a
 * real server.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Redis as Client } from 'ioredis';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { TIME_KEY, virtualScripts } from '../../support/algorithms/virtual-scripts.ts';
import { readPage } from '../../support/docs/markdown.ts';
import {
  checkOf,
  redisKey,
  reserveIn,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { ENDLESS_MS } from '../../support/time/endless-window.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const DAY_MS = 86_400_000;
const MAX = 2 ** 52;
const MAX_SLIDING = 2 ** 32 - 1;
const BUCKETS = 36;
const MAX_ENTRIES = 108;
const MAX_ENTRY_BYTES = 10;
/** The longest name that a counter may have. */
const LONGEST = 'k'.repeat(200);
/** The documented maximum of a counter, and what each request in flight adds to it. */
const BOUND = { bytes: 2_000, inFlight: 120 };

it('the guide states the maximum that these tests check', () => {
  const { text } = readPage('docs/guides/set-up-redis.md');

  for (const bytes of Object.values(BOUND)) {
    assert.ok(text.includes(` ${bytes.toLocaleString('en-US')} bytes`), `${bytes} bytes`);
  }
});

describe('the memory of one counter', () => {
  it('stays within the documented maximum for every key, algorithm and count', async (t) => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const { bytes, inFlight } = BOUND;
    const policies: readonly Policy[] = [
      { algorithm: 'fixed-window', limit: MAX, windowMs: 400 * DAY_MS },
      { algorithm: 'sliding-window', limit: MAX_SLIDING, windowMs: 400 * DAY_MS },
      { algorithm: 'token-bucket', limit: MAX, windowMs: DAY_MS, burst: MAX },
    ];
    const sizes: number[] = [];
    for (const [i, policy] of policies.entries()) {
      const check = { ...checkOf(`${i}${LONGEST}`.slice(0, 200), policy), cost: 1_000_007 };
      assert.equal((await reserveIn(gateway, check)).allowed, true);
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

  it('stays within the documented maximum for the longest log of a sliding window', async (t) => {
    await using redis = await startRedis();
    const client = new Client(redis.url);
    t.after(() => client.disconnect());
    let now = systemClock.now();
    await client.set(TIME_KEY, now);
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS, scripts: virtualScripts() },
    );
    // The times of such a long window take the most bytes.
    const policy: Policy = { algorithm: 'sliding-window', limit: 1_000, windowMs: 400 * DAY_MS };
    const check = checkOf(LONGEST, policy);

    // A cost of 0 ends the newest entry, so each round adds one. The last rounds find the log full.
    let most = 0;
    for (let round = 0; round < MAX_ENTRIES + 2; round++) {
      for (const cost of [0, 1]) await reserveIn(gateway, { ...check, cost });
      await client.set(TIME_KEY, ++now);
      most = Math.max(most, Number(await client.memory('USAGE', redisKey(LONGEST))));
    }
    t.diagnostic(`bytes: ${most}`);
    assert.ok(most > MAX_ENTRIES * MAX_ENTRY_BYTES, `the log was never full: ${most}`);
    // Raises can insert one more entry into each bucket.
    assert.ok(most + BUCKETS * MAX_ENTRY_BYTES <= BOUND.bytes, `${most}`);
  });

  it('is zero for a request that another limit denies', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const one: Policy = { algorithm: 'fixed-window', limit: 1, windowMs: ENDLESS_MS };
    const guard = checkOf('guard', one);
    for (const policy of [
      { ...one, limit: 9 },
      { algorithm: 'sliding-window', limit: 9, windowMs: DAY_MS },
      { algorithm: 'token-bucket', limit: 9, windowMs: DAY_MS, burst: 9 },
    ] as const) {
      await reserveIn(gateway, guard);
      const denied = checkOf(`denied-${policy.algorithm}`, policy);
      assert.equal((await reserveIn(gateway, denied, guard)).allowed, false);
      assert.equal(await redis.cli('EXISTS', redisKey(denied.counter)), '0');
    }
  });
});
