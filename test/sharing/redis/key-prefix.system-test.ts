/** An operator can see in the log under which prefix an instance keeps its keys in Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

/** Starts an instance, and expects one line with its prefix after `onStarted` has run. */
async function assertLogsPrefix(redis: object, onStarted = async () => {}): Promise<void> {
  await using app = await startInProcess({
    redis: { ...redis, keyPrefix: 'shop', timeout: PATIENCE },
    routes: [{ respond: {}, limits: ['api'] }],
    limits: { api: { key: 'ip', rate: '1/1h' } },
  });
  const prefixes = (): unknown[] =>
    logLines(app).flatMap((line) =>
      line.msg === 'redis: first connection' ? [line['keyPrefix']] : [],
    );

  await onStarted();
  await eventually('the prefix is logged', () => prefixes().length > 0);
  assert.deepEqual(prefixes(), ['shop']);
}

describe('the first connection to Redis logs the key prefix', () => {
  it('with a single server', async () => {
    await using redis = await startRedis();
    await assertLogsPrefix({ url: redis.url });
  });

  it('with a server that starts after Sluice', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    await assertLogsPrefix({ url: redis.url }, () => redis.restart());
  });

  it('with Sentinel', async () => {
    await using sentinel = await startRedisSentinel();
    const nodes = sentinel.addresses.map(({ host, port }) => `${host}:${port}`);
    await assertLogsPrefix({ sentinel: { name: sentinel.name, nodes } });
  });

  it('with a Cluster', async () => {
    await using cluster = await startRedisCluster();
    const nodes = cluster.addresses.map(({ host, port }) => `redis://${host}:${port}`);
    await assertLogsPrefix({ cluster: nodes });
  });
});
