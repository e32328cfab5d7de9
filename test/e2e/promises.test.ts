/**
 * The main promises of Sluice, with a process for each instance and a real Redis Cluster. The
 * system tests cover many more failures. `docs/quick-start.test.ts` follows the README.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { request } from '../support/clients/http.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import type { RedisCluster } from '../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const INSTANCES = 3;
const LIMIT = 30;
/** Each instance alone gets enough requests to use up the whole limit. */
const OFFERED = INSTANCES * LIMIT;

describe('three processes on a Redis Cluster', () => {
  const resources = new AsyncDisposableStack();
  let cluster: RedisCluster;
  let gateways: readonly Gateway[];

  before(async () => {
    cluster = resources.use(await startRedisCluster({ replicas: 0 }));
    const upstream = resources.use(await startUpstream());
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      redis: { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['per-key'] }],
      limits: { 'per-key': { key: 'header:x-api-key', rate: `${LIMIT}/1h` } },
    };
    const start = async () => resources.use(await startAsChildProcess({ config }));
    gateways = await Promise.all(Array.from({ length: INSTANCES }, start));

    await eventually('each instance knows the size of the fleet', async () => {
      return (await sumOf(/^sluice_live_processes /)) === INSTANCES * INSTANCES;
    });
  });
  after(() => resources.disposeAsync());

  /** Adds up a metric over all instances. */
  async function sumOf(series: RegExp): Promise<number> {
    const values = await Promise.all(gateways.map(({ adminUrl }) => metric(adminUrl, series)));
    return values.reduce((sum, value) => sum + value);
  }

  /** Sends `OFFERED` requests at once, spread over the instances, and counts the allowed ones. */
  async function countAllowed(key: string): Promise<number> {
    const replies = await Promise.all(
      gateways.flatMap(({ port }) =>
        Array.from({ length: LIMIT }, () => request({ port, headers: { 'x-api-key': key } })),
      ),
    );

    const others = replies.filter(({ status }) => status !== 200 && status !== 429);
    assert.deepEqual(others, []);
    return replies.filter(({ status }) => status === 200).length;
  }

  /** Returns a new key whose counter is on the first shard, or one whose counter is not. */
  async function findKey(prefix: string, isOnFirstShard: boolean): Promise<string> {
    for (let number = 0; ; number++) {
      const key = `${prefix}-${number}`;
      const primary = await cluster.primaryOf(hashText(key));
      if ((primary === cluster.nodes[0]) === isOnFirstShard) return key;
    }
  }

  it('allow exactly one limit together', async () => {
    assert.equal(await countAllowed('alice'), LIMIT);
  });

  it('count each allowed and each throttled request in their metrics', async () => {
    const allowed = /^sluice_requests_total\{.*outcome="allowed"/;
    const denied = /^sluice_requests_total\{.*outcome="denied"/;
    const allowedBefore = await sumOf(allowed);
    const deniedBefore = await sumOf(denied);

    await countAllowed('bob');

    assert.equal((await sumOf(allowed)) - allowedBefore, LIMIT);
    assert.equal((await sumOf(denied)) - deniedBefore, OFFERED - LIMIT);
  });

  it('keep the limit through the outage of a shard, and report the outage', async () => {
    const affected = await findKey('carol', true);
    const unaffected = await findKey('dave', false);
    const shardsUp = () => sumOf(/^sluice_store_node_up\{/);
    const shards = cluster.nodes.length;

    await cluster.nodes[0]?.kill9();
    await eventually('each instance reports the outage', async () => {
      return (await shardsUp()) === INSTANCES * (shards - 1);
    });

    // By default (`onFailure: local`), each instance allows a third of the limit on its own.
    assert.equal(await countAllowed(affected), LIMIT, 'each instance allows its share');
    assert.equal(await countAllowed(unaffected), LIMIT, 'the other shards stay exact');
  });
});
