/** Instances with workers repair the records in a Redis Cluster, with the real heartbeat. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startInProcess } from '../../support/instances/app.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const CUSTOMERS = 3_000;
const RECORDS = 'shop:{fleet}:records';

async function change({ adminUrl }: Gateway, method: string, path: string, body?: object) {
  const response = await fetch(`${adminUrl}/v1/${path}`, {
    method,
    ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
  });
  assert.ok(response.ok, `${response.status} ${await response.text()}`);
}

async function statusOf({ url }: Pick<Gateway, 'url'>, key: string): Promise<number> {
  const response = await fetch(url, { headers: { 'x-api-key': key } });
  await response.arrayBuffer();
  return response.status;
}

/** Returns how often the scripts have searched or read the sorted sets of a node. */
async function rangeCallsOf(node: Redis): Promise<number> {
  const stats = await node.cli('INFO', 'commandstats');
  return Number(/cmdstat_zrange:calls=(\d+)/.exec(stats)?.[1] ?? 0);
}

it('writes back a lost deletion without touching the other customers', async (t) => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  const upstream = await startUpstream();
  t.after(() => upstream.close());
  const config = {
    workers: 2,
    redis: { cluster: cluster.nodes.map(({ url }) => url), keyPrefix: 'shop', timeout: PATIENCE },
    customers: 'header:x-api-key',
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', requireCustomer: true, limits: ['per-key'] }],
    limits: { 'per-key': { key: 'header:x-api-key', rate: '100000/1m' } },
  };
  await using first = await startAsChildProcess({ config });
  const node = await cluster.primaryOf(RECORDS);

  const customers = Array.from({ length: CUSTOMERS }, (_, i) => [`key-${i}`, {}]);
  await change(first, 'PUT', 'customers', { customers: Object.fromEntries(customers) });
  await using second = await startAsChildProcess({ config });
  await eventually('both have all', async () => (await statusOf(second, 'key-2999')) === 200);
  await node.cli('SAVE');
  await change(first, 'DELETE', 'customers/key-7');
  await eventually('both know of it', async () => (await statusOf(second, 'key-7')) !== 200);

  await node.restart();
  await eventually('Redis has the deletion again', async () => {
    assert.notEqual(await statusOf(second, 'key-7'), 200);
    return (await node.cli('ZRANGE', RECORDS, '-1', '-1')).endsWith(' null');
  });
  const rangeCalls = await rangeCallsOf(node);
  assert.ok(rangeCalls < CUSTOMERS, `${rangeCalls} calls of ZRANGE`);

  await node.cli('FLUSHALL');
  await eventually(
    'Redis has all records again',
    async () => Number(await node.cli('ZCARD', RECORDS)) === CUSTOMERS,
  );
  await using newcomer = await startInProcess({ ...config, workers: 1 });
  await eventually('it serves a customer', async () => (await statusOf(newcomer, 'key-8')) === 200);
  assert.notEqual(await statusOf(newcomer, 'key-7'), 200);
});
