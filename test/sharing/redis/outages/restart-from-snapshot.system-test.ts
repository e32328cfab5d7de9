/** Counters keep their units when Redis returns with an older state. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Check } from '../../../../src/sharing/strategy.ts';
import type { TestGateway } from '../../../support/instances/redis-strategies.ts';
import {
  COUNTERS,
  checkOf,
  forever,
  reserveIn,
  startRedisStrategy,
} from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { eventually } from '../../../support/time/eventually.ts';

const LIMIT = 100;
const OPTIONS = { timeoutMs: 2_000 };
const QUOTA = checkOf('quota', forever(LIMIT));

function instanceOn({ port }: Redis): Promise<TestGateway> {
  return startRedisStrategy({ host: '127.0.0.1', port, database: 0 }, OPTIONS);
}

async function spend(instance: TestGateway, cost: number, check = QUOTA): Promise<void> {
  assert.equal((await reserveIn(instance, { ...check, cost })).allowed, true);
}

async function used({ strategy }: TestGateway, check: Check = QUOTA): Promise<number> {
  return LIMIT - (await strategy.peek(check)).remaining;
}

async function untilUsed(instance: TestGateway, units: number, check = QUOTA): Promise<void> {
  const isReached = async (): Promise<boolean> => (await used(instance, check)) === units;
  await eventually(`${check.counter} has ${units} units`, isReached);
}

async function untilLogged({ logs }: TestGateway, text: string): Promise<void> {
  await eventually(text, () => logs.some((line) => line.includes(text)));
}

async function crash(redis: Redis): Promise<void> {
  await redis.kill9();
  await redis.restart();
}

/** Does what the heartbeat does in a whole instance. */
async function checkWatermark({ strategy, connection }: TestGateway): Promise<void> {
  const node = connection.nodeOf(0);
  assert.ok(node !== undefined);
  await eventually('the node has answered', () => strategy.watermarks.check(node));
}

describe('a Redis that restarts from a snapshot', { concurrency: true }, () => {
  it('gets the highest count that an instance knows, not the sum', async () => {
    await using redis = await startRedis();
    await using a = await instanceOn(redis);
    await using b = await instanceOn(redis);
    await spend(a, 2);
    await redis.cli('SAVE');
    await spend(a, 10);
    await spend(b, 20);
    await crash(redis);

    for (const instance of [a, b]) await untilLogged(instance, 'restoring the counters');
    await untilUsed(a, 32);
  });

  it('is noticed without the permission for INFO', async () => {
    await using redis = await startRedis();
    await using a = await instanceOn(redis);
    await redis.cli('ACL', 'SETUSER', 'default', '-info');
    await spend(a, 2);
    await redis.cli('SAVE');
    await spend(a, 10);
    await checkWatermark(a);
    await redis.cli('DEBUG', 'RELOAD', 'NOSAVE');
    await checkWatermark(a);

    await untilLogged(a, 'has lost data');
    await untilUsed(a, 12);
  });

  it('does not undo an earlier refund of another instance', async () => {
    await using redis = await startRedis();
    await using a = await instanceOn(redis);
    await using b = await instanceOn(redis);
    const reserved = { ...QUOTA, cost: 50 };
    const [decision] = (await reserveIn(b, reserved)).decisions;
    assert.ok(decision);
    await spend(a, 1);
    b.strategy.settle(reserved, decision, 5);
    await untilUsed(a, 6);
    const watermarks = (): Promise<string> =>
      redis.cli('ZRANGE', 'team:{fleet}:watermarks', '0', '0', 'WITHSCORES');
    const refundedAt = Date.now();
    await eventually('both instances have renewed their watermarks', async () => {
      for (const { strategy } of [a, b]) strategy.watermarks.checkAll();
      return Number((await watermarks()).split('\n')[1]) > refundedAt;
    });

    const later = checkOf('later', QUOTA.policy);
    await redis.cli('SAVE');
    await spend(a, 3, later);
    await crash(redis);
    await untilUsed(a, 3, later);
    assert.equal(await used(a), 6);
  });

  it('gets a waiting refund once, whether the snapshot has its charge or not', async () => {
    await using redis = await startRedis();
    await using a = await instanceOn(redis);
    const saved = { ...checkOf('saved', QUOTA.policy), cost: 50 };
    const lost = { ...checkOf('lost', QUOTA.policy), cost: 50 };
    await spend(a, 10, lost);
    const [savedDecision] = (await reserveIn(a, saved)).decisions;
    await redis.cli('SAVE');
    const [lostDecision] = (await reserveIn(a, lost)).decisions;
    assert.ok(savedDecision && lostDecision);

    await redis.kill9();
    await eventually('the circuit is open', async () => {
      await a.strategy.reserve([QUOTA]);
      return a.errors.has('circuit_open');
    });
    a.strategy.settle(saved, savedDecision, 5);
    a.strategy.settle(lost, lostDecision, 5);
    await redis.restart();

    await untilUsed(a, 5, saved);
    await untilUsed(a, 15, lost);
  });

  it('is restored as a node of a cluster', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using a = await startRedisStrategy(cluster.addresses, OPTIONS);
    const checks = COUNTERS.map((counter) => checkOf(counter, QUOTA.policy));
    for (const check of checks) await spend(a, 2, check);
    for (const node of cluster.nodes) await node.cli('SAVE');
    for (const check of checks) await spend(a, 10, check);
    await Promise.all(cluster.nodes.slice(0, 2).map(crash));

    for (const check of checks) await untilUsed(a, 12, check);
  });
});

describe('a replica that replaces its primary', () => {
  it('gets the units that it has not received', async () => {
    await using replica = await startRedis();
    await using primary = await startRedis({ args: ['--repl-diskless-sync-delay', '0'] });
    await using a = await instanceOn(primary);
    await spend(a, 2);
    await replica.cli('REPLICAOF', '127.0.0.1', String(primary.port));
    const isInSync = async (redis: Redis): Promise<boolean> =>
      (await redis.cli('INFO', 'replication')).includes('master_link_status:up');
    await eventually('the replica has the counter', () => isInSync(replica));
    await replica.cli('REPLICAOF', 'NO', 'ONE');
    await spend(a, 10);
    await checkWatermark(a);

    // The address of the instance now leads to the data of the replica.
    await replica.cli('CONFIG', 'SET', 'repl-diskless-sync-delay', '0');
    await primary.cli('REPLICAOF', '127.0.0.1', String(replica.port));
    await eventually('the primary has gone back', () => isInSync(primary));
    await primary.cli('REPLICAOF', 'NO', 'ONE');
    await checkWatermark(a);
    await untilUsed(a, 12);
  });
});
