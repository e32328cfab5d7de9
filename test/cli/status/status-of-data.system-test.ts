/** `sluice status` while customers or usage are missing, although all servers work. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Snapshot } from '../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = Pick<Gateway, 'adminPort'>;

const MONTHLY = { ...SHOP, limits: { api: { key: 'header:x-api-key', rate: '600/1mo' } } };
const TOO_SMALL = 'Redis cannot hold all customers and blocks';
const NO_USAGE = 'Usage for invoices may be missing';

async function snapshotOf({ adminPort }: Instance): Promise<Snapshot> {
  return (await request({ port: adminPort, path: '/v1/snapshot?fleet=false' })).json() as Snapshot;
}

async function hasProblem(instance: Instance, wanted: string): Promise<boolean> {
  return (await snapshotOf(instance)).verdict.problems.some(({ title }) => title === wanted);
}

/** Waits for a problem, and then runs the command. */
async function statusWith(instance: Instance, title: string) {
  await eventually(`the status says "${title}"`, () => hasProblem(instance, title));
  return runInProcess(['status', '--admin', `127.0.0.1:${instance.adminPort}`]);
}

async function change({ adminPort }: Instance, method: string, path: string, body = {}) {
  const json = { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const reply = await request({ port: adminPort, method, path, ...(method === 'PUT' && json) });
  assert.equal(reply.status, 200);
}

async function usedMemory(redis: Redis): Promise<number> {
  return Number(/used_memory:(\d+)/.exec(await redis.cli('INFO', 'memory'))?.[1]);
}

describe('sluice status', () => {
  it('warns without customers, and fails after the last customer is gone', async () => {
    await using redis = await startRedis();
    await using shop = await startShop({ ...SHOP, redis: { url: redis.url, timeout: PATIENCE } });
    const { app } = shop;

    const atFirst = await statusWith(app, 'No customers are registered');
    assert.equal(atFirst.code, 0);
    assert.match(atFirst.stdout, /^! No customers are registered\n.*401\n.*redis\.keyPrefix/m);
    assert.match(atFirst.stdout, /sluice restore before you add or import .*sluice customer add/);
    assert.doesNotMatch(atFirst.stdout, /Healthy/);

    await change(app, 'PUT', '/v1/customers/secret');
    const withCustomer = await snapshotOf(app);
    assert.equal(withCustomer.noCustomers, undefined);

    await change(app, 'DELETE', '/v1/customers/secret');
    const atLast = await statusWith(app, 'No customers are left');
    assert.equal(atLast.code, 1);
    assert.doesNotMatch(atLast.stdout, /Healthy/);

    await using later = await startShop({ ...SHOP, redis: { url: redis.url, timeout: PATIENCE } });
    const noCustomers = async () => (await snapshotOf(later.app)).noCustomers;
    assert.equal(await eventually('the records are loaded', noCustomers), 'none-left');
  });

  it('needs no customers if no route requires them', async () => {
    await using shop = await startShop({ ...SHOP, routes: [{ respond: {}, limits: ['api'] }] });
    assert.equal((await snapshotOf(shop.app)).noCustomers, undefined);
  });

  it('does not count a 401 as throttled, unlike a 429', async () => {
    const limits = { api: { key: 'header:x-api-key', rate: '1/1h' } };
    await using shop = await startShop({ ...SHOP, limits });
    await change(shop.app, 'PUT', '/v1/customers/secret');
    const statuses = [];
    for (const key of ['a', 'b', 'secret', 'secret']) statuses.push(await shop.statusOf(key));
    assert.deepEqual(statuses, [401, 401, 200, 429]);

    await eventually('one of four requests is throttled', async () => {
      const { successful, throttled } = (await snapshotOf(shop.app)).traffic.perSecond;
      return Math.round((100 * throttled) / (successful + throttled)) === 25;
    });
  });

  it('warns of marked usage, on a Cluster with two workers', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    await using gateway = await startAsChildProcess({ config: { ...MONTHLY, workers: 2, redis } });
    await change(gateway, 'PUT', '/v1/customers/key');
    await eventually('usage is stored', async () => {
      await request({ port: gateway.port, headers: { 'x-api-key': 'key' } });
      const list = await request({ port: gateway.adminPort, path: '/v1/limits/api/usage' });
      return JSON.stringify(list.json()).includes('"units"');
    });
    await eventually('nothing is marked', async () => !(await hasProblem(gateway, NO_USAGE)));

    await cluster.onPrimaries('FLUSHALL');

    await eventually('only warnings are left', async () => {
      const { usageGap, verdict } = await snapshotOf(gateway);
      return usageGap !== undefined && verdict.level === 'warn';
    });
    const { code, stdout } = await statusWith(gateway, NO_USAGE);
    assert.match(stdout, /^! Usage .*\n.* from \d{4}-[\d-]+T[\d:]+Z to \d{4}-[\d-]+T[\d:]+Z$/m);
    assert.doesNotMatch(stdout, /Healthy/);
    assert.equal(code, 0);
  });

  for (const policy of ['noeviction', 'allkeys-lru']) {
    it(`fails if the customers do not fit into a Redis with ${policy}`, async () => {
      await using redis = await startRedis({ args: ['--maxmemory-policy', policy] });
      const config = { ...SHOP, redis: { url: redis.url, timeout: PATIENCE } };
      await using gateway = await startInProcess(config);
      const emptyBytes = await usedMemory(redis);
      const keys = Array.from({ length: 2_000 }, (_, i) => `key-${i}`);
      const customers = Object.fromEntries(keys.map((key) => [key, { label: key.repeat(50) }]));
      await change(gateway, 'PUT', '/v1/customers', { customers });
      const halfBytes = Math.round((emptyBytes + (await usedMemory(redis))) / 2);

      // One loss is repaired, and raises no alarm.
      await redis.cli('FLUSHALL');
      const countRecords = async () => Number(await redis.cli('ZCARD', 'sluice:{fleet}:records'));
      await eventually('all records are back', async () => (await countRecords()) === keys.length);
      assert.equal(await hasProblem(gateway, TOO_SMALL), false);

      await redis.cli('CONFIG', 'SET', 'maxmemory', String(halfBytes));
      await redis.cli('FLUSHALL');

      const { code, stdout } = await statusWith(gateway, TOO_SMALL);
      assert.equal(code, 1);
      assert.doesNotMatch(stdout, /Healthy/);
      await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
    });
  }
});
