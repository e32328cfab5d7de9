/** An instance finds the right server if a sentinel or an open connection leads to a wrong one. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { loadScript } from '../../../src/redis/lua-script.ts';
import type { TestGateway } from '../../support/instances/redis-strategies.ts';
import {
  checkOf,
  forever,
  redisKey,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import type { Sentinel } from '../../support/servers/redis-sentinel.ts';
import { startRedisSentinel, startSentinel } from '../../support/servers/redis-sentinel.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const NEVER_DOWN_MS = 600_000;
const CHECK = checkOf('client', forever(1_000_000));

function gatewayWith(...sentinels: readonly { readonly port: number }[]): Promise<TestGateway> {
  const nodes = sentinels.map(({ port }) => ({ host: '127.0.0.1', port }));
  return startRedisStrategy({
    sentinel: { name: 'main', nodes, username: undefined, password: undefined },
  });
}

/** Starts a primary whose only sentinel knows no other sentinel. */
async function startLonePrimary(t: TestContext): Promise<{ server: Redis; sentinel: Sentinel }> {
  const server = await startRedis();
  const sentinel = await startSentinel(server, NEVER_DOWN_MS);
  t.after(() => Promise.all([server.stop(), sentinel.stop()]));
  return { server, sentinel };
}

/** Starts a primary with three sentinels that reach each other. */
async function startMajority(t: TestContext) {
  const setup = await startRedisSentinel({ replicas: 0, downAfterMs: NEVER_DOWN_MS });
  t.after(() => setup.stop());
  return { server: await setup.primary(), sentinels: setup.sentinels };
}

/** Makes sentinels name another primary, without an announcement. */
async function monitor(sentinels: readonly Sentinel[], { port }: Redis): Promise<void> {
  for (const sentinel of sentinels) await sentinel.cli('SENTINEL', 'REMOVE', 'main');
  for (const sentinel of sentinels) {
    await sentinel.cli('SENTINEL', 'MONITOR', 'main', '127.0.0.1', `${port}`, '2');
  }
}

function untilCountsOn(server: Redis, gateway: TestGateway): Promise<unknown> {
  return eventually('the gateway counts on the server', async () => {
    await gateway.strategy.reserve([CHECK]);
    return (await server.cli('KEYS', `${redisKey('client')}*`)) !== '';
  });
}

async function connectionsTo(server: Redis): Promise<string[]> {
  return (await server.cli('CLIENT', 'LIST')).match(/^id=\d+(?= .* name=test )/gm) ?? [];
}

async function assertUnused(server: Redis): Promise<void> {
  assert.doesNotMatch(await server.cli('INFO', 'commandstats'), /cmdstat_eval/);
}

/**
 * Ends the subscription to a sentinel, and waits until the gateway has asked that sentinel twice.
 * The second question shows that the gateway has drawn its conclusion from the first.
 */
async function interrupt(sentinel: Sentinel): Promise<void> {
  const nextId = async () => Number(await sentinel.cli('CLIENT', 'ID'));
  await eventually('the gateway has subscribed', async () => {
    return (await sentinel.cli('CLIENT', 'LIST', 'TYPE', 'pubsub')) !== '';
  });
  const firstId = await nextId();
  await sentinel.cli('CLIENT', 'KILL', 'TYPE', 'pubsub');

  // Each connection takes an ID. The gateway opens one to subscribe, and one for each question.
  let ownConnections = 1;
  await eventually('the gateway has asked twice', async () => {
    ownConnections += 1;
    return (await nextId()) - firstId - ownConnections >= 3;
  });
}

describe('sentinels that disagree', { concurrency: 2 }, () => {
  it('a new instance passes over a sentinel that is cut off from the others', async (t) => {
    await using deposed = await startRedisSentinel({ replicas: 0 });
    const old = await deposed.primary();
    const [cutOff = assert.fail(), ...unreachable] = deposed.sentinels;
    for (const sentinel of unreachable) sentinel.freeze();
    const right = await startMajority(t);
    await eventually('the sentinel misses the others', async () => {
      return (await cutOff.cli('SENTINEL', 'SENTINELS', 'main')).match(/s_down/g)?.length === 2;
    });

    await using gateway = await gatewayWith(cutOff, ...right.sentinels.slice(1));
    await untilCountsOn(right.server, gateway);
    await assertUnused(old);
  });

  it('uses a lone sentinel if no other replies, and moves when the majority returns', async (t) => {
    const [lone, right] = await Promise.all([startLonePrimary(t), startMajority(t)]);
    await using relay = await startRelay(right.sentinels[0]?.port ?? assert.fail());
    relay.cut();
    await using gateway = await gatewayWith(lone.sentinel, relay);
    await untilCountsOn(lone.server, gateway);

    relay.restore();
    await untilCountsOn(right.server, gateway);
    await eventually('the gateway has left', async () => {
      return (await connectionsTo(lone.server)).length === 0;
    });
  });

  it('finds a failover that was announced while it had no subscription', async (t) => {
    const { server, sentinels } = await startMajority(t);
    await using promoted = await startRedis();
    await using gateway = await gatewayWith(...sentinels);
    await untilCountsOn(server, gateway);

    await monitor(sentinels, promoted);
    await sentinels[0]?.cli('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await untilCountsOn(promoted, gateway);
  });

  it('stays if a returning sentinel has no majority', async (t) => {
    const [right, lone] = await Promise.all([startMajority(t), startLonePrimary(t)]);
    const [ours = assert.fail()] = right.sentinels;
    await using gateway = await gatewayWith(ours, lone.sentinel);
    await untilCountsOn(right.server, gateway);

    await ours.stop();
    await interrupt(lone.sentinel);
    await assertUnused(lone.server);
  });

  it('stays if a returning sentinel has a majority, but another one disagrees', async (t) => {
    const [right, stale] = await Promise.all([startMajority(t), startMajority(t)]);
    const [ours = assert.fail()] = right.sentinels;
    const [returning = assert.fail()] = stale.sentinels;
    // If the first sentinel replies late, a new instance rightly believes the second one.
    await using relay = await startRelay(returning.port);
    relay.cut();
    await using gateway = await gatewayWith(ours, relay);
    await untilCountsOn(right.server, gateway);

    relay.restore();
    await interrupt(returning);
    await assertUnused(stale.server);
  });

  it('leaves a primary that replies NOREPLICAS for the one that is now named', async (t) => {
    const { server, sentinel } = await startLonePrimary(t);
    await using promoted = await startRedis();
    await using gateway = await gatewayWith(sentinel);
    await untilCountsOn(server, gateway);

    await monitor([sentinel], promoted);
    await server.cli('CONFIG', 'SET', 'min-replicas-to-write', '1');
    await untilCountsOn(promoted, gateway);
  });
});

describe('an address that now leads to another server', { concurrency: 2 }, () => {
  const gatewayAt = (port: number) => startRedisStrategy({ host: '127.0.0.1', port, database: 0 });

  it('leaves the demoted node of a cluster with one shard', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, nodeTimeoutMs: PATIENCE_MS });
    const [old = assert.fail(), promoted = assert.fail()] = cluster.nodes;
    await using address = await startRelay(old.port);
    await using gateway = await gatewayAt(address.port);
    await untilCountsOn(old, gateway);

    address.switchTo(promoted.port);
    await promoted.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
    await eventually('the gateway has left', async () => {
      await gateway.strategy.reserve([CHECK]);
      return (await connectionsTo(old)).length === 0;
    });
    await promoted.cli('FLUSHALL');
    await untilCountsOn(promoted, gateway);
  });

  it('stays on a server that replies OOM or BUSY, and opens no further connection', async () => {
    await using own = await startRedis({ args: ['--lua-time-limit', '1'] });
    await using other = await startRedis();
    await using address = await startRelay(own.port);
    await using gateway = await gatewayAt(address.port);
    const before = await connectionsTo(own);
    address.switchTo(other.port);
    const script = {
      ...loadScript('shard_probe'),
      source: "redis.call('SET', KEYS[1], 1)",
      sha: '',
    };
    const write = () => gateway.connection.run(script, [redisKey('other')], []).catch(String);

    await own.cli('CONFIG', 'SET', 'maxmemory', '1');
    assert.match(String(await write()), /OOM/);
    await own.cli('CONFIG', 'SET', 'maxmemory', '0');

    const endless = own.cli('EVAL', 'while true do end', '0').catch(() => {});
    await eventually('the server is busy', async () => /BUSY/.test(String(await write())));
    await own.cli('SCRIPT', 'KILL');
    await endless;

    await untilCountsOn(own, gateway);
    assert.deepEqual(await connectionsTo(own), before);
    assert.doesNotMatch(await other.cli('INFO', 'commandstats'), /cmdstat_hello/);
  });
});
