/**
 * An address of Redis through which limits can never be shared ends the start. The setups
 * that look similar, but work, still start.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { readAclRule } from '../../support/docs/redis-acl-rule.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startClusterNode, startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const KEY_PREFIX = 'team-orders';
const MESSAGE =
  'redis: server is a node of a Redis Cluster: list nodes of the cluster in redis.cluster ' +
  '(if you use the flag --redis, replace it with --redis-cluster)';
const REFUSAL = { code: 'SLUICE_STORE_REFUSED', message: MESSAGE };
const FIRST_PROBE_SLOT = hashSlot(redisKeys(KEY_PREFIX).probe(0));

const configOf = (redis: object): object => ({
  listen: '127.0.0.1:0',
  admin: { listen: '127.0.0.1:0' },
  redis: { keyPrefix: KEY_PREFIX, timeout: PATIENCE, ...redis },
  routes: [{ respond: { body: 'ok' }, limits: ['per-key'] }],
  limits: { 'per-key': { key: 'header:authorization', rate: '5/1h' } },
});

const start = (redis: object) => startInProcess(configOf(redis));

async function startAndStop(redis: object): Promise<void> {
  await using _app = await start(redis);
}

/** Sends twelve requests for each of six keys to two instances, which must allow five each. */
async function assertSharesExactly(redis: object): Promise<void> {
  await using first = await start(redis);
  await using second = await start(redis);
  const requests = [...'abcdef'].flatMap((authorization) =>
    Array.from({ length: 12 }, async (_, i) => {
      const { url } = i % 2 === 0 ? first : second;
      const response = await fetch(url, { headers: { authorization } });
      await response.arrayBuffer();
      return response.status;
    }),
  );
  const statuses = await Promise.all(requests);
  assert.equal(statuses.filter((status) => status === 200).length, 30);
}

/** Creates the user of the guide for a single server, who may run no command of a cluster. */
async function asRestrictedUser(node: Redis): Promise<object> {
  await node.cli(...readAclRule('single').split(' '));
  return { url: node.url, username: 'sluice', password: 's3cret' };
}

/** Starts to move a slot. Its old node then answers with ASK for the keys that it lacks. */
async function beginMove(slot: number, from: Redis, to: Redis): Promise<void> {
  await to.cli('CLUSTER', 'SETSLOT', `${slot}`, 'IMPORTING', await from.cli('CLUSTER', 'MYID'));
  await from.cli('CLUSTER', 'SETSLOT', `${slot}`, 'MIGRATING', await to.cli('CLUSTER', 'MYID'));
}

describe('a cluster of three shards', () => {
  let cluster: RedisCluster;
  before(async () => {
    cluster = await startRedisCluster({ nodeTimeoutMs: 60_000 });
  });
  after(() => cluster.stop());

  it('ends the start with any primary or replica in redis.url', async () => {
    for (const node of cluster.nodes) {
      await assert.rejects(startAndStop(await asRestrictedUser(node)), REFUSAL);
      assert.equal(await node.cli('ACL', 'LOG'), '');
    }
  });

  it('ends sluice run --redis with one line and exit code 2', async () => {
    const { url } = await cluster.primaryOf('any');
    const listeners = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
    const { code, stderr } = await runSluice(['run', ...listeners, '--redis', url]);
    assert.deepEqual({ code, stderr }, { code: 2, stderr: `sluice: ${MESSAGE}\n` });
  });

  it('works in redis.cluster while a slot moves, and still not in redis.url', async () => {
    const from = await cluster.primaryOf('{0}');
    const to = cluster.nodes.find((node) => node !== from);
    assert.ok(to);
    await beginMove(FIRST_PROBE_SLOT, from, to);

    await assert.rejects(startAndStop({ url: from.url }), REFUSAL);
    await assertSharesExactly({ cluster: [from.url] });
  });
});

describe('a cluster of one shard in redis.url', () => {
  it('counts exactly, with the permissions for a single server', async () => {
    await using node = await startClusterNode();
    await assertSharesExactly(await asRestrictedUser(node));
    assert.match(await node.cli('INFO', 'errorstats'), /CROSSSLOT/);
    assert.equal(await node.cli('ACL', 'LOG'), '');
  });

  it('starts while its first slot moves away, to which it answers with ASK', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, replicas: 0, empty: 1 });
    const [from, to] = cluster.nodes;
    assert.ok(from && to);
    await beginMove(FIRST_PROBE_SLOT, from, to);
    await assert.rejects(from.cli('GET', '{0}'), /ASK/);

    await startAndStop({ url: from.url });
  });

  it('starts with a warning if the address leads to the replica, as in a failover', async () => {
    await using cluster = await startRedisCluster({ primaries: 1 });
    await using app = await start({ url: cluster.nodes[1]?.url });
    await eventually('the warning', async () => {
      await (await fetch(app.url, { headers: { authorization: 'a' } })).arrayBuffer();
      return app.stdout().includes('node of a Redis Cluster');
    });
  });

  it('replaces a worker after a second shard was added, but does not start again', async (t) => {
    if (process.platform !== 'linux') return t.skip('the test finds the workers in /proc');
    await using cluster = await startRedisCluster({ primaries: 1, replicas: 0, empty: 1 });
    const [from, to] = cluster.nodes;
    assert.ok(from && to);
    const config = { ...configOf({ url: from.url }), workers: 2 };
    await using gateway = await startAsChildProcess({ config });

    const toId = await to.cli('CLUSTER', 'MYID');
    // Reassigning the slots leaves their keys behind, but takes far less time than a resharding.
    const slots = Array.from({ length: 1_000 }, (_, slot) => String(slot));
    await from.cli('CLUSTER', 'DELSLOTS', ...slots);
    await to.cli('CLUSTER', 'DELSLOTS', ...slots);
    await to.cli('CLUSTER', 'ADDSLOTS', ...slots);
    await eventually('the first node knows the new owner', async () =>
      (await from.cli('CLUSTER', 'SLOTS')).includes(toId),
    );
    await assert.rejects(startAsChildProcess({ config }), /node of a Redis Cluster/);

    const children = readFileSync(`/proc/${gateway.pid}/task/${gateway.pid}/children`, 'utf8');
    process.kill(Number.parseInt(children, 10), 'SIGKILL');
    const read = (name: RegExp): Promise<number> => metric(gateway.adminUrl, name);
    await eventually(
      'a worker has exited',
      async () => (await read(/^sluice_worker_exits_total /)) > 0,
    );
    await eventually('it is replaced', async () => (await read(/^sluice_workers /)) === 2);
    assert.equal(await read(/^sluice_worker_exits_total /), 1);
  });
});

describe('a node of a cluster that cannot be checked at the start', () => {
  it('lets Sluice start, and is reported when it replies', async () => {
    await using cluster = await startRedisCluster({ primaries: 2, replicas: 0 });
    const node = await cluster.primaryOf('{0}');
    node.freeze();
    await using app = await start({ url: node.url, timeout: '100ms' });
    node.thaw();

    await eventually('the check is repeated', () =>
      app
        .stdout()
        .split('\n')
        .some((line) => line.includes('access check failed') && line.includes(MESSAGE)),
    );
  });
});

describe('a proxy that rejects the scripts', () => {
  const REJECTION =
    '-ERR bad lua script for redis cluster, all the keys that the script uses should be passed ' +
    'using the KEYS array, and KEYS should not be in expression';

  it('ends the start', async (t) => {
    await using redis = await startRedis();
    // This Redis never gets a script, so it answers each call with NOSCRIPT.
    const proxy = createServer((client) => {
      const server = connect(redis.port, '127.0.0.1');
      client.on('error', () => server.destroy()).pipe(server);
      server.on('error', () => client.destroy()).on('end', () => client.end());
      server.on('data', (data) => client.write(String(data).replaceAll(/-NOSCRIPT.*/g, REJECTION)));
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    t.after(() => proxy.close());

    const { port } = proxy.address() as AddressInfo;
    await assert.rejects(startAndStop({ url: `redis://127.0.0.1:${port}` }), {
      code: 'SLUICE_STORE_REFUSED',
      message: /^redis: proxy rejects the Lua scripts: turn off its check/,
    });
  });
});

describe('a single server in redis.cluster', () => {
  it('ends the start, and names redis.url', async () => {
    await using redis = await startRedis();
    await assert.rejects(startAndStop({ cluster: [redis.url] }), {
      code: 'SLUICE_STORE_REFUSED',
      message: 'redis: not a Redis Cluster: use redis.url for a single server',
    });
  });
});
