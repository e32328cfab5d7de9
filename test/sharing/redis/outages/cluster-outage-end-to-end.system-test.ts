/** Instances on a Redis Cluster, configured as by an operator, through the crash of a primary. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';

const LIMIT = 6;

describe('instances on a cluster', { concurrency: 2 }, () => {
  it('clients get only 200 and 429; limits hold before and after a primary’s crash', async () => {
    await using cluster = await startRedisCluster();
    await using upstream = await startUpstream();
    const config = {
      log: { access: 'off' },
      redis: {
        cluster: cluster.addresses.slice(0, 3).map(({ host, port }) => `redis://${host}:${port}`),
        keyPrefix: 'team',
        timeout: '500ms',
      },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['per-key'] }],
      limits: {
        'per-key': {
          key: 'header:x-key',
          rate: `${LIMIT}/${ENDLESS}`,
          algorithm: 'fixed-window',
          sharing: 'redis',
        },
      },
    };
    await using first = await startInProcess(config);
    await using second = await startInProcess(config);
    const status = async (n: number, key: string): Promise<number> =>
      (await request({ port: (n % 2 === 0 ? first : second).port, headers: { 'x-key': key } }))
        .status;
    const countAllowed = async (key: string): Promise<number> => {
      const requests = Array.from({ length: 3 * LIMIT }, (_, n) => status(n, key));
      const statuses = await Promise.all(requests);
      assert.ok(statuses.every((each) => each === 200 || each === 429));
      return statuses.filter((each) => each === 200).length;
    };
    let attempts = 0;
    const exact = async (): Promise<boolean> => {
      attempts += 1;
      const keys = Array.from({ length: 6 }, (_, i) => `a${attempts}-${i}`);
      return (await Promise.all(keys.map(countAllowed))).every((each) => each === LIMIT);
    };
    await eventually('exact over all shards', exact, { every: 50 });
    await (await cluster.primaryOf('any')).kill9();
    // Without its shard, each instance allows its share, half of the limit. A key may be counted
    // both in Redis and in memory.
    assert.ok((await countAllowed('during')) <= 2 * LIMIT);
    await eventually('exact again', exact, { every: 50 });
  });

  it('with a global limit on a frozen shard, limits per key hold on other shards', async (t) => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using upstream = await startUpstream();
    const shared = { algorithm: 'fixed-window', sharing: 'redis', onFailure: 'allow' };
    const config = {
      log: { access: 'off' },
      redis: {
        cluster: cluster.addresses.map(({ host, port }) => `redis://${host}:${port}`),
        keyPrefix: 'team',
        // Only the frozen shard may exceed it, also on a busy machine.
        timeout: '3s',
      },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['whole', 'per-key'] }],
      limits: {
        whole: { ...shared, key: 'global', rate: `1000000/${ENDLESS}` },
        'per-key': { ...shared, key: 'header:x-key', rate: `${LIMIT}/${ENDLESS}` },
      },
    };
    await using first = await startInProcess(config);
    await using second = await startInProcess(config);
    const status = async (n: number, key: string): Promise<number> =>
      (await request({ port: (n % 2 === 0 ? first : second).port, headers: { 'x-key': key } }))
        .status;
    /** The node that has the counter, and the units in it. */
    const find = async (
      limit: string,
      key = '',
    ): Promise<{ port: number; used: number } | undefined> => {
      for (const node of cluster.nodes) {
        const name = await node.cli('KEYS', `team:c:${limit}:*${key && hashText(key)}}`);
        if (name !== '')
          return { port: node.port, used: Number((await node.cli('GET', name)).split(':')[2]) };
      }
      return undefined;
    };
    const keys = Array.from({ length: 24 }, (_, i) => `key${i}`);
    await eventually('every key is counted', async () => {
      await Promise.all(keys.map((key, i) => status(i, key)));
      return !(await Promise.all(keys.map((key) => find('per-key', key)))).includes(undefined);
    });
    const frozenPort = (await find('whole'))?.port;
    const frozen = cluster.nodes.find(({ port }) => port === frozenPort);
    const others: { key: string; used: number }[] = [];
    for (const key of keys) {
      const { port, used = 0 } = (await find('per-key', key)) ?? {};
      if (port !== frozenPort) others.push({ key, used });
    }
    assert.ok(frozen !== undefined && others.length > 6);
    frozen.freeze();
    const seen = await Promise.all(
      others.map(async ({ key, used }) => {
        const statuses = await Promise.all(
          Array.from({ length: 3 * LIMIT }, (_, n) => status(n, key)),
        );
        assert.ok(statuses.every((each) => each === 200 || each === 429));
        return used + statuses.filter((each) => each === 200).length;
      }),
    );
    t.diagnostic(`allowed of ${LIMIT}, for each key on the other shards: ${seen.join(' ')}`);
    assert.deepEqual(new Set(seen), new Set([LIMIT]));
    frozen.thaw();
  });
});
