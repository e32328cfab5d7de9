/** Routine work on a Redis Cluster starts no needless recovery, and leaves nothing behind. */
import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { PROBE_NUMBERS } from '../../../src/base/vocabulary/probe-numbers.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Check } from '../../../src/sharing/strategy.ts';
import type { TestGateway } from '../../support/instances/redis-strategies.ts';
import {
  checkOf,
  forever,
  PREFIX,
  redisKey,
  reserveIn,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { ENDLESS_MS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const KEYS = redisKeys(PREFIX);
const PROBE_SLOTS = new Set(
  Array.from({ length: PROBE_NUMBERS }, (_, n) => hashSlot(KEYS.probe(n))),
);
const NO_DETECTION = 'cannot detect whether it loses data';

function connectTo(cluster: RedisCluster): Promise<TestGateway> {
  return startRedisStrategy(cluster.addresses, { timeoutMs: PATIENCE_MS });
}

function slotOf(counter: string): number {
  return hashSlot(redisKey(counter));
}

function permitCheck(counter: string): Check {
  return checkOf(counter, { algorithm: 'concurrency', limit: 100, permitTtlMs: ENDLESS_MS });
}

/** Returns a counter whose slot also has a test counter for probes, or one whose slot has none. */
function findCounter({ hasProbe }: { readonly hasProbe: boolean }): string {
  for (let n = 0; ; n++) if (PROBE_SLOTS.has(slotOf(`k${n}`)) === hasProbe) return `k${n}`;
}

/** Acquires a permit from Redis, and returns the function that releases it. */
async function acquire(gateway: TestGateway, check: Check): Promise<() => void> {
  const { allowed, decisions } = await reserveIn(gateway, check);
  const [decision] = decisions;
  assert.ok(allowed && decision);
  return () => gateway.strategy.settle(check, decision, 0);
}

function isRoutedTo({ connection }: TestGateway, counter: string, node: Redis): boolean {
  return connection.nodeOf(slotOf(counter)) === `127.0.0.1:${node.port}`;
}

async function hasSynced(replica: Redis): Promise<boolean> {
  return (await replica.cli('ROLE')).split('\n')[3] === 'connected';
}

test('failing back to a node that once crashed starts no recovery', async () => {
  await using cluster = await startRedisCluster();
  await using gateway = await connectTo(cluster);
  const check = permitCheck('capacity');
  const node = await cluster.primaryOf(redisKey(check.counter));
  await acquire(gateway, check);

  await node.kill9();
  await eventually('the replica has taken over', async () => {
    await acquire(gateway, check);
    return !isRoutedTo(gateway, check.counter, node);
  });
  await node.restart();
  await eventually('the node is a replica', () => hasSynced(node));
  await cluster.ready();
  await eventually('the recovery has ended', () => acquire(gateway, check));

  await cluster.startFailover(node);
  const failures: unknown[] = [];
  const request = (): Promise<unknown> =>
    acquire(gateway, check).then(
      (release) => release(),
      (error: unknown) => failures.push(error),
    );
  await eventually('the node has its slots again', async () => {
    await request();
    return isRoutedTo(gateway, check.counter, node);
  });
  // A recovery would begin within a few round trips to the node.
  for (let trips = 0; trips < 20; trips++) await request();
  assert.deepEqual(failures, []);
  assert.ok(!gateway.logs.join().includes(NO_DETECTION));
});

describe('a shard with a single slot', () => {
  async function startShardFor(counter: string) {
    const cluster = await startRedisCluster({ replicas: 0, empty: 1 });
    const shard = cluster.nodes.at(-1);
    assert.ok(shard);
    await cluster.reshard([slotOf(counter)], shard);
    const id = await shard.cli('CLUSTER', 'MYID');
    for (const node of cluster.nodes) {
      await node.cli('CLUSTER', 'SETSLOT', String(slotOf(counter)), 'NODE', id);
    }
    return { cluster, shard, [Symbol.asyncDispose]: () => cluster.stop() };
  }

  it('gets its lost counters back if it can be probed', async () => {
    const check = checkOf(findCounter({ hasProbe: true }), forever(10));
    await using fixture = await startShardFor(check.counter);
    await using gateway = await connectTo(fixture.cluster);
    await reserveIn(gateway, check);

    await fixture.shard.cli('FLUSHALL');
    await fixture.shard.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await eventually(
      'the counter is restored',
      async () => (await gateway.strategy.peek(check)).remaining === 9,
    );
    await eventually('the shard decides again', () => reserveIn(gateway, check));
    assert.ok(!gateway.logs.join().includes(NO_DETECTION));
  });

  it('otherwise serves, warns once, and is not searched for each check', async (t) => {
    const check = permitCheck(findCounter({ hasProbe: false }));
    await using fixture = await startShardFor(check.counter);
    await using gateway = await connectTo(fixture.cluster);
    await acquire(gateway, check);

    await fixture.shard.cli('FLUSHALL');
    await fixture.shard.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await eventually(
      'the permit is registered again',
      async () => (await fixture.shard.cli('ZCARD', redisKey(check.counter))) === '1',
    );
    await eventually('the shard decides again', () => acquire(gateway, check));

    const warnings = (): string[] => gateway.logs.filter((line) => line.includes(NO_DETECTION));
    await eventually('the log has a warning', async () => {
      (await acquire(gateway, check))();
      return warnings().length > 0;
    });

    const checks = 50;
    const lookups = t.mock.method(gateway.connection, 'slotOf');
    for (let n = 0; n < checks; n++) await acquire(gateway, check);
    const searches = Math.floor(lookups.mock.callCount() / PROBE_NUMBERS);
    assert.ok(searches < checks / 2, `${searches} searches for ${checks} checks`);
    assert.equal(warnings().length, 1);
  });
});

test('a renewal that is redirected after the release leaves no permit', async () => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  await using gateway = await connectTo(cluster);
  const check = permitCheck(findCounter({ hasProbe: false }));
  const key = redisKey(check.counter);
  const source = await cluster.primaryOf(key);
  const target = cluster.nodes.find((node) => node !== source);
  assert.ok(target);
  const release = await acquire(gateway, check);

  // The source holds the renewal back, as in CLUSTER FAILOVER. It only gives up an empty slot.
  await source.cli('DEL', key);
  await source.cli('CLIENT', 'PAUSE', String(PATIENCE_MS), 'WRITE');
  gateway.strategy.sendAfterTakeover();
  await cluster.reshard([slotOf(check.counter)], target);
  await eventually('the slot has moved', () => isRoutedTo(gateway, check.counter, target));

  await target.cli('ZADD', key, '+inf', 'another permit');
  const expiry = (): Promise<string> => target.cli('PTTL', key);
  release();
  await eventually('the release has run', async () =>
    (await target.cli('INFO', 'commandstats')).includes('cmdstat_zrem:'),
  );
  assert.equal(await expiry(), '-1');

  await source.cli('CLIENT', 'UNPAUSE');
  await eventually('the renewal has run', async () => (await expiry()) !== '-1');
  await eventually('the permit is gone', async () => (await target.cli('ZCARD', key)) === '1');
});

describe('a reset', () => {
  it('works at each step of the move of its slot', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using gateway = await connectTo(cluster);
    const check = checkOf(findCounter({ hasProbe: false }), forever(10));
    const source = await cluster.primaryOf(redisKey(check.counter));
    const target = cluster.nodes.find((node) => node !== source);
    assert.ok(target);
    await reserveIn(gateway, check);

    await cluster.reshard([slotOf(check.counter)], target, async () => {
      await reserveIn(gateway, check);
      assert.equal(await gateway.strategy.reset(check), true);
      assert.equal((await gateway.strategy.peek(check)).remaining, 10);
    });
  });

  it('can be repeated when the slot of the log of resets has begun to move', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using gateway = await connectTo(cluster);
    const check = checkOf('client', forever(10));
    const source = await cluster.primaryOf(KEYS.resetLog);
    const target = cluster.nodes.find((node) => node !== source);
    assert.ok(target);
    await gateway.strategy.reset(check);

    const targetId = await target.cli('CLUSTER', 'MYID');
    await source.cli('CLUSTER', 'SETSLOT', String(hashSlot(KEYS.resetLog)), 'MIGRATING', targetId);
    await assert.doesNotReject(gateway.strategy.reset(check));
  });

  it('still works on nodes that are full', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using gateway = await connectTo(cluster);
    const check = checkOf('client', forever(10));
    await reserveIn(gateway, check);

    await cluster.onPrimaries('CONFIG', 'SET', 'maxmemory', '1');
    assert.equal(await gateway.strategy.reset(check), true);
    assert.equal(await gateway.strategy.reset(checkOf('unknown', forever(10))), false);
  });
});
