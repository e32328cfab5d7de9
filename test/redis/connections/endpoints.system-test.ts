/** Several shards behind `redis.url`, as with proxies and managed services. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedisProxy } from '../../support/servers/envoy.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const QUOTA = 5;
const CUSTOMERS = 10;
const SHARDS_MESSAGE = /redis.url has several shards, so/;
const TAGS_MESSAGE = /ignores hash tags.*enable_hashtagging/;

/** Each request has two limits, whose counters may be on different shards. */
function config(redisPort: number, upstream: string): object {
  const limit = { key: 'header:x-customer', lease: 'none' };
  return {
    log: { access: 'off' },
    redis: { url: `redis://127.0.0.1:${redisPort}`, timeout: '10s' },
    upstreams: { app: { servers: [upstream] } },
    routes: [{ upstream: 'app', limits: ['quota', 'wide'] }],
    limits: { quota: { ...limit, rate: `${QUOTA}/1h` }, wide: { ...limit, rate: '1000/1h' } },
  };
}

function hasLogged(gateway: RunningApp, message: RegExp): boolean {
  return message.test(JSON.stringify(logLines(gateway)));
}

function fallbacksOf(gateway: RunningApp): Promise<number> {
  return metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{limit="quota"/);
}

async function statusOf({ port }: RunningApp, customer: string): Promise<number> {
  return (await request({ port, headers: { 'x-customer': customer } })).status;
}

/** Sends requests of all customers at the same time, each round with another one first. */
async function assertExact(gateway: RunningApp): Promise<void> {
  const fallbacksBefore = await fallbacksOf(gateway);
  let allowed = 0;
  for (let round = 0; round < 3 * QUOTA; round++) {
    const customers = Array.from({ length: CUSTOMERS }, (_, i) => `c${(i + round) % CUSTOMERS}`);
    const statuses = await Promise.all(customers.map((customer) => statusOf(gateway, customer)));
    allowed += statuses.filter((status) => status === 200).length;
  }

  assert.equal(allowed, CUSTOMERS * QUOTA);
  assert.equal(await fallbacksOf(gateway), fallbacksBefore);
}

async function assertStoredOnce(shards: readonly Redis[]): Promise<void> {
  const lists = await Promise.all(shards.map((shard) => shard.cli('KEYS', '*:c:*')));
  const counters = lists.flatMap((list) => list.split('\n')).filter((key) => key !== '');
  assert.deepEqual(counters, [...new Set(counters)]);
}

async function startShards(stack: AsyncDisposableStack, count: number): Promise<Redis[]> {
  const shards: Redis[] = [];
  while (shards.length < count) shards.push(stack.use(await startRedis()));
  return shards;
}

function proxyFor(shards: readonly Redis[], port: number, followsHashTags: boolean) {
  return startRedisProxy({ port, shards: shards.map((shard) => shard.port), followsHashTags });
}

describe('shards behind one address', () => {
  it('an endpoint that enforces hash slots counts exactly', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, replicas: 0 });
    const [node] = cluster.nodes;
    assert.ok(node !== undefined);
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(node.port, upstream.url));

    await assertExact(gateway);
    assert.ok(hasLogged(gateway, SHARDS_MESSAGE));
  });

  it('Envoy with two shards counts exactly', async () => {
    await using stack = new AsyncDisposableStack();
    const shards = await startShards(stack, 2);
    const port = await freePort();
    stack.use(await proxyFor(shards, port, true));
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(port, upstream.url));

    await assertExact(gateway);
    await assertStoredOnce(shards);
  });

  it('Envoy without hash tags ends the start with the fix', async () => {
    await using stack = new AsyncDisposableStack();
    const port = await freePort();
    stack.use(await proxyFor(await startShards(stack, 2), port, false));

    await assert.rejects(startInProcess(config(port, 'http://127.0.0.1:9')), TAGS_MESSAGE);
  });

  it('Envoy with one shard needs neither hash tags nor separate calls', async () => {
    await using stack = new AsyncDisposableStack();
    const port = await freePort();
    stack.use(await proxyFor(await startShards(stack, 1), port, false));
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(port, upstream.url));

    await assertExact(gateway);
    assert.ok(!hasLogged(gateway, SHARDS_MESSAGE));
  });

  it('each new connection is probed, also if Redis was down at the start', async () => {
    await using stack = new AsyncDisposableStack();
    const shards = await startShards(stack, 2);
    const port = await freePort();
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(port, upstream.url));
    for (let i = 0; i < CUSTOMERS; i++) assert.equal(await statusOf(gateway, `early${i}`), 200);

    const withoutTags = stack.use(await proxyFor(shards, port, false));
    await eventually('the fix is logged', () => hasLogged(gateway, TAGS_MESSAGE));
    await withoutTags[Symbol.asyncDispose]();

    stack.use(await proxyFor(shards, port, true));
    await eventually('Redis decides again', async () => {
      const before = await fallbacksOf(gateway);
      await statusOf(gateway, `ready${before}`);
      return (await fallbacksOf(gateway)) === before;
    });
    await assertExact(gateway);

    // The charges of the outage are on the shards on which checks look for them.
    for (let i = 0; i < CUSTOMERS; i++) await statusOf(gateway, `early${i}`);
    await assertStoredOnce(shards);
  });
});
