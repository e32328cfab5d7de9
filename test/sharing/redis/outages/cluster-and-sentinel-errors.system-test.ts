/**
 * Redis servers that respond but cannot count: a wrong password, a missing permission, a primary
 * demoted to replica.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  assertDocumentedOutcomes,
  COUNTERS,
  checkOf,
  compareCounts,
  counter,
  forever,
  reserveIn,
  sentinelAddress,
  startCheckLoad,
  startRedisStrategy,
  stored,
  summary,
  untilDecided,
} from '../../../support/instances/redis-strategies.ts';
import { NO_CREDENTIALS } from '../../../support/servers/redis.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../../support/servers/redis-sentinel.ts';
import { eventually } from '../../../support/time/eventually.ts';

const TIMEOUT_MS = 250;
const PATIENT = { replicas: 0 };
const POLICY = forever(200);

describe('a cluster or sentinel setup that cannot count', { concurrency: 2 }, () => {
  it('wrong password: is logged, requests are decided, and counting resumes if fixed', async () => {
    await using cluster = await startRedisCluster(PATIENT);
    await cluster.onPrimaries('ACL', 'SETUSER', 'team', 'on', '>pw', '~team:*', '+@all');
    const access = { ...NO_CREDENTIALS, username: 'team', password: 'wrong' };
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: 1_000, access });
    await assert.rejects(
      async () => reserveIn(gateway, checkOf('x', POLICY)),
      /^SluiceError: redis: /,
    );
    assert.ok(
      gateway.logs.some((line) => line.includes('WRONGPASS')),
      gateway.logs.join('\n'),
    );
    await cluster.onPrimaries('ACL', 'SETUSER', 'team', '>wrong');
    await untilDecided([gateway]);
  });

  it('scripts not permitted: every shard logs the command; counting resumes if fixed', async () => {
    await using cluster = await startRedisCluster(PATIENT);
    const user = ['ACL', 'SETUSER', 'team', 'on', '>pw', '~team:*', '+@all'];
    await cluster.onPrimaries(...user, '-evalsha', '-eval');
    const access = { ...NO_CREDENTIALS, username: 'team', password: 'pw' };
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: 1_000, access });
    assert.equal(
      gateway.logs.filter((line) => /missing permission for eval /.test(line)).length,
      3,
      gateway.logs.join('\n'),
    );
    await cluster.onPrimaries(...user, '+evalsha', '+eval');
    await untilDecided([gateway]);
  });

  it('demoted primary (READONLY): finds the new primary, and allows no unit twice', async (t) => {
    await using sentinel = await startRedisSentinel();
    await using gateway = await startRedisStrategy(sentinelAddress(sentinel), {
      timeoutMs: TIMEOUT_MS,
    });
    const old = await sentinel.primary();
    const load = startCheckLoad({ gateways: [gateway], policy: POLICY, counter, perSecond: 400 });
    await sleep(300);
    const orderedAt = performance.now();
    await eventually('another is primary', async () => {
      // Sentinels reject a failover while one is in progress, and abort it if the machine is too
      // busy.
      await sentinel.sentinels[0]?.cli('SENTINEL', 'FAILOVER', sentinel.name).catch(() => {});
      await sleep(1_000);
      return (await sentinel.primary()) !== old;
    });
    await untilDecided([gateway]);
    await sleep(300);
    await load.stop();
    assertDocumentedOutcomes(load.seen);
    const held = await stored(gateway, COUNTERS, POLICY);
    const { lost } = compareCounts(load.seen, held);
    t.diagnostic(`${summary(load.seen, orderedAt, POLICY.limit)}; ${lost} lost`);
    // For a moment there are two primaries. Charges on the old one since the promotion are lost,
    // earlier ones are not.
    const since = load.seen.filter(
      ({ at, outcome }) => at > orderedAt - 100 && outcome === 'allowed',
    ).length;
    assert.ok(lost <= since, `lost ${lost} of ${since}`);
    for (const [name, count] of held) assert.ok(count <= POLICY.limit, name);
  });
});
