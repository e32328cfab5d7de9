/** Real stores behind names whose every lookup takes longer than an attempt to connect. */
import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import { after, before, describe, it, mock } from 'node:test';
import { setTimeout as delayed } from 'node:timers/promises';
import { systemClock } from '../../../src/base/clock.ts';
import { EtcdClient } from '../../../src/extensions/peers/etcd/etcd-client.ts';
import { checkOf, forever, startRedisStrategy } from '../../support/instances/redis-strategies.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';

const LOOKUP_MS = 2_500;
const ONE = checkOf('one', forever(1_000));
/** Each spelling is a name of its own, for which the system would never ask a name server. */
const NAMES = {
  single: 'Localhost',
  sentinel: 'lOcalhost',
  primary: 'loCalhost',
  cluster: 'locAlhost',
  etcd: 'localhost',
};

async function assertCounts(where: Parameters<typeof startRedisStrategy>[0]): Promise<void> {
  await using gateway = await startRedisStrategy(where);
  await eventually(
    'it counts',
    async () => (await gateway.strategy.reserve([ONE])).failure === undefined,
  );
}

describe('with slow DNS, Sluice reaches', { concurrency: true }, () => {
  const asked = new Set<string>();
  before(() => {
    mock.method(dns, 'lookup', (name: string) => {
      asked.add(name);
      return delayed(LOOKUP_MS, [{ address: '127.0.0.1', family: 4 }], { ref: false });
    });
  });
  after(() => mock.restoreAll());

  it('a single Redis', async () => {
    await using redis = await startRedis();
    await assertCounts({ host: NAMES.single, port: redis.port, database: 0 });
    assert.ok(asked.has(NAMES.single));
  });

  it('a sentinel, and the primary that it names', async (t) => {
    await using redis = await startRedis();
    const sentinel = await startSentinel(redis, 30_000);
    t.after(() => sentinel.stop());
    await sentinel.cli('SENTINEL', 'CONFIG', 'SET', 'resolve-hostnames', 'yes');
    await sentinel.cli('SENTINEL', 'CONFIG', 'SET', 'announce-hostnames', 'yes');
    await sentinel.cli('SENTINEL', 'MONITOR', 'named', NAMES.primary, `${redis.port}`, '1');

    const nodes = [{ host: NAMES.sentinel, port: sentinel.port }];
    await assertCounts({
      sentinel: { name: 'named', nodes, username: undefined, password: undefined },
    });
    assert.ok(asked.has(NAMES.sentinel) && asked.has(NAMES.primary));
  });

  it('a cluster', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await assertCounts(cluster.addresses.map(({ port }) => ({ host: NAMES.cluster, port })));
    assert.ok(asked.has(NAMES.cluster));
  });

  it('etcd', async (t) => {
    await using etcd = await startEtcd();
    const endpoints = [`http://${NAMES.etcd}:${etcd.port}`];
    const access = { endpoints, username: undefined, password: undefined, tls: undefined };
    const client = new EtcdClient({ access, clock: systemClock });
    t.after(() => client.close());
    await eventually('etcd replies', () => client.read('sluice/').catch(() => false));
    assert.ok(asked.has(NAMES.etcd));
  });
});
