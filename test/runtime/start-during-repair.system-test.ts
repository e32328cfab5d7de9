/** While a Redis that has returned empty is repaired, a new instance gives no customer a 401. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

type Instance = Pick<Gateway, 'port' | 'adminPort'>;

const CONFIG = { customers: 'header:x-api-key', routes: [{ respond: {}, requireCustomer: true }] };

async function statusOfKey({ port }: Instance, key: string): Promise<number> {
  // A new connection for each request reaches every worker.
  return (await request({ port, headers: { 'x-api-key': key, connection: 'close' } })).status;
}

async function probe({ adminPort }: Instance): Promise<number> {
  return (await request({ port: adminPort, path: '/readyz' })).status;
}

async function addCustomer({ adminPort }: Instance, key: string): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  // Without its records, an instance accepts only a key with a source, which cannot be a label.
  const path = `/v1/customers/header:x-api-key=${key}`;
  await eventually('the customer is stored', async () => {
    const reply = await request({ port: adminPort, method: 'PUT', path, headers, body: '{}' });
    return reply.status === 200;
  });
}

/** Keeps a notice in Redis, as a long repair does, so that the test does not depend on its speed. */
async function duringRepair(redis: Pick<Redis, 'cli'>, work: () => Promise<void>): Promise<void> {
  const renew = `redis.call('ZADD', KEYS[1], (redis.call('TIME')[1] + 10) * 1000, 'restoring')`;
  const renewNotice = () => redis.cli('EVAL', renew, '1', redisKeys('sluice').recordIds);
  await renewNotice();
  const timer = setInterval(() => void renewNotice(), 500);
  await work().finally(() => clearInterval(timer));
}

describe('a new instance', { concurrency: true }, () => {
  it('is ready only with the customers that another instance writes back to a Cluster', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    await using old = await startInProcess({ ...CONFIG, redis });
    await addCustomer(old, 'paying');
    await (await cluster.primaryOf('{fleet}')).cli('FLUSHALL');
    await addCustomer(old, 'newer');

    await using fresh = await startInProcess({ ...CONFIG, redis });
    await eventually('the instance is ready', async () => {
      const isReady = (await probe(fresh)) === 200;
      const status = await statusOfKey(fresh, 'paying');
      assert.ok(status === 200 || (status === 503 && !isReady), `the customer gets ${status}`);
      return isReady;
    });
    assert.equal(await statusOfKey(fresh, 'stranger'), 401);
  });

  it('that has found Redis empty gives a 503 in all workers once a repair is announced', async () => {
    await using server = await startRedis();
    const redis = { url: server.url, timeout: PATIENCE };
    await using fresh = await startAsChildProcess({ config: { ...CONFIG, redis, workers: 2 } });
    const allGet = (status: number) => async () => {
      const requests = Array.from({ length: 8 }, () => statusOfKey(fresh, 'unknown'));
      return (await Promise.all(requests)).every((each) => each === status);
    };
    await eventually('it takes Redis for a first install', allGet(401));

    await duringRepair(server, async () => {
      await eventually('it doubts its records', allGet(503));
      await addCustomer(fresh, 'known');
      await eventually('it serves', async () => (await statusOfKey(fresh, 'known')) === 200);
      assert.equal(await probe(fresh), 200);
    });
    await eventually('the notice has expired', allGet(401));
  });
});
