/** Pairs of instances, one for each way of sharing records. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { request } from '../clients/http.ts';
import { freePort } from '../machine/free-port.ts';
import { startRedis } from '../servers/redis.ts';
import { startRedisCluster } from '../servers/redis-cluster.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE } from '../time/patience.ts';
import { startInProcess } from './app.ts';
import { startAsChildProcess } from './gateway-process.ts';

export interface Instance {
  readonly port: number;
  readonly adminPort: number;
}
export type Pair = readonly [Instance, Instance];

async function start(t: TestContext, config: object): Promise<Instance> {
  const app = await startInProcess(config);
  t.after(() => app[Symbol.asyncDispose]());
  return app;
}

/** Waits until a customer that one instance registers has reached the other instance. */
async function passCustomer(from: Instance, to: Instance, key: string): Promise<void> {
  const path = `/v1/customers/${key}`;
  const headers = { 'content-type': 'application/json' };
  const reply = await request({ port: from.adminPort, method: 'PUT', path, headers, body: '{}' });
  assert.equal(reply.status, 200, reply.text());

  const list = () => request({ port: to.adminPort, path: '/v1/customers' });
  const read = () => request({ port: to.adminPort, path });
  await eventually(`the customer ${key} has arrived`, async () => {
    return (await read()).status === 200 && (await list()).status === 200;
  });
}

/** Each function starts two instances with a configuration that has `customers`. */
export const RECORD_FLEETS: Record<string, (t: TestContext, config: object) => Promise<Pair>> = {
  async 'one instance'(t, config) {
    const instance = await start(t, config);
    return [instance, instance];
  },
  async Redis(t, config) {
    const server = await startRedis();
    const redis = { url: server.url, keyPrefix: 'shop', timeout: PATIENCE };
    const join = () => start(t, { ...config, redis });
    const pair = [await join(), await join()] as const;
    t.after(() => server.stop());
    return pair;
  },
  async 'a Cluster and two workers'(t, config) {
    const cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    const withWorkers = await startAsChildProcess({ config: { ...config, redis, workers: 2 } });
    t.after(() => withWorkers[Symbol.asyncDispose]());
    const other = await start(t, { ...config, redis });
    t.after(() => cluster.stop());
    return [withWorkers, other];
  },
  async peers(t, config) {
    const hosts = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const secret = '0123456789abcdef'.repeat(4);
    const join = (listen: string | undefined) =>
      start(t, { ...config, peers: { listen, secret, discovery: { hosts } } });
    const [a, b] = [await join(hosts[0]), await join(hosts[1])];
    await passCustomer(a, b, 'first');
    await passCustomer(b, a, 'second');
    return [a, b];
  },
};
