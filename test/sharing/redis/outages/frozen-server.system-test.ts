/**
 * Redis freezes under load: `onFailure` applies without delay, and exact counting resumes
 * automatically.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { count, startRedisFleet } from '../../../support/instances/redis-fleet.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { ENDLESS, MID_MONTH } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { StoppableClock } from '../../../support/time/stoppable-clock.ts';
import { VirtualClockForSockets } from '../../../support/time/virtual-clock-for-sockets.ts';
import { virtualDurationOf } from '../../../support/time/virtual-duration.ts';

const TIMEOUTS = /^sluice_store_errors_total\{.*kind="timeout"/;

async function metric(adminUrl: string, pattern: RegExp): Promise<number> {
  const text = await (await fetch(`${adminUrl}/metrics`)).text();
  let sum = 0;
  for (const line of text.split('\n'))
    if (pattern.test(line)) sum += Number(line.split(' ').at(-1));
  return sum;
}

describe('Redis frozen under load', { concurrency: true }, () => {
  for (const onFailure of ['allow', 'local'] as const) {
    it(`onFailure ${onFailure}: no client errors, few timeouts; counting resumes`, async () => {
      await using redis = await startRedis();
      await using upstream = await startUpstream((_req, res) => {
        res.end('ok');
      });
      const clock = new StoppableClock();
      await using fleet = await startRedisFleet({
        redisUrl: redis.url,
        upstream: upstream.url,
        limit: { rate: '1000000/1m', onFailure },
        clock,
        redisTimeout: '50ms',
        gateways: 1,
      });
      const [gateway] = fleet.gateways;
      assert.ok(gateway);
      assert.equal(count(await clock.whileStopped(() => fleet.offer(200, 'k')), 200), 200);
      const fallbacksBefore = await metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{/);
      const timeoutsBefore = await metric(gateway.adminUrl, TIMEOUTS);

      redis.freeze();
      for (let i = 0; i < 20; i++) assert.equal(count(await fleet.offer(50, 'k'), 200), 50);
      const fallbacks =
        (await metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{/)) - fallbacksBefore;
      const timeouts = (await metric(gateway.adminUrl, TIMEOUTS)) - timeoutsBefore;
      assert.equal(fallbacks, 1_000);
      // The third timeout opens the circuit breaker. At most two come before a round of 50 checks
      // that waits in as many batches.
      assert.ok(timeouts <= 52, `${timeouts} batches waited for their timeout`);

      redis.thaw();
      await eventually(
        'decisions are counted in Redis again',
        async () => {
          const before = await metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{/);
          assert.equal(count(await clock.whileStopped(() => fleet.offer(5, 'k')), 200), 5);
          return (await metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{/)) === before;
        },
        { every: 50 },
      );
    });
  }

  it('stops long before the silent connection is replaced', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream((_req, res) => {
      res.end('ok');
    });
    const clock = new VirtualClockForSockets(Date.now());
    const fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit: { rate: '1000/1mo', calendar: MID_MONTH },
      clock,
      redisTimeout: '50ms',
      gateways: 1,
    });
    redis.freeze();
    await virtualDurationOf(clock, () => fleet.offer(1, 'k'));

    const durationMs = await virtualDurationOf(clock, () => fleet[Symbol.asyncDispose]());
    assert.ok(durationMs < 4_000, `${durationMs} ms`);
  });

  it('starts without Redis, applies onFailure, and counts exactly when it is up', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    await using upstream = await startUpstream((_req, res) => {
      res.end('ok');
    });
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit: { rate: `10/${ENDLESS}`, onFailure: 'allow', algorithm: 'fixed-window' },
      gateways: 2,
    });
    assert.equal(count(await fleet.offer(20, 'k'), 200), 40);
    await redis.restart();
    await eventually(
      'the limit holds again',
      async () => count(await fleet.offer(1, 'k'), 429) === 2,
      { every: 50 },
    );
  });
});
