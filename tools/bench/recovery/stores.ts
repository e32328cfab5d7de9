/** The setups of Redis, each with the fault that a measurement causes in it. */
import assert from 'node:assert/strict';
import type { RedisOptions } from '../../../src/library/types/index.d.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import type { RealTime } from './priority.ts';
import { prioritize } from './priority.ts';

/** A Redis whose outage the benchmark starts and ends. */
export interface Store extends AsyncDisposable {
  /** The section `redis` of the configuration. */
  readonly config: RedisOptions;
  /** All servers, including replicas. */
  readonly nodes: readonly Redis[];
  /** The primaries that the outage does not affect. */
  readonly healthyPrimaries: readonly Redis[];
  /** The primary that fails. */
  readonly failingPrimary: Redis;
  /** Returns whether the outage affects the counters of a key. */
  isAffected(key: string): boolean;
  fail(): Promise<void>;
  /** Resolves with the server that has the affected counters from now on. */
  recover(): Promise<Redis>;
}

/**
 * Starts three primaries with a replica each. The first primary crashes. Its replica takes over
 * only on command, so that the measurement decides how long the outage lasts.
 */
export async function startCrashingCluster(realTime: RealTime): Promise<Store> {
  const args = ['--cluster-replica-no-failover', 'yes'];
  const cluster = await startRedisCluster({ nodeTimeoutMs: 5_000, args });
  for (const node of cluster.nodes) await prioritize(node, realTime);
  const [primary, , , replica] = cluster.nodes;
  assert(primary !== undefined && replica !== undefined, 'the first primary has a replica');
  const lastSlot = Math.floor(16_384 / 3);
  return {
    config: { cluster: cluster.nodes.map(({ url }) => url) },
    nodes: cluster.nodes,
    healthyPrimaries: cluster.nodes.slice(1, 3),
    failingPrimary: primary,
    isAffected: (key) => hashSlot(hashText(key)) <= lastSlot,
    fail: () => primary.kill9(),
    async recover() {
      await replica.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
      return replica;
    },
    [Symbol.asyncDispose]: () => cluster.stop(),
  };
}

/** Starts a single server that crashes, and restarts without its data. */
export async function startCrashingRedis(realTime: RealTime): Promise<Store> {
  const redis = await startRedis();
  await prioritize(redis, realTime);
  return {
    ...singleServer(redis),
    fail: () => redis.kill9(),
    async recover() {
      await redis.restart();
      await prioritize(redis, realTime);
      return redis;
    },
  };
}

/** Starts a single server that hangs, and then continues with its data and its connections. */
export async function startHangingRedis(realTime: RealTime): Promise<Store> {
  const redis = await startRedis();
  await prioritize(redis, realTime);
  return {
    ...singleServer(redis),
    fail: async () => redis.freeze(),
    async recover() {
      redis.thaw();
      return redis;
    },
  };
}

function singleServer(redis: Redis): Omit<Store, 'fail' | 'recover'> {
  return {
    config: { url: redis.url },
    nodes: [redis],
    healthyPrimaries: [],
    failingPrimary: redis,
    isAffected: () => true,
    [Symbol.asyncDispose]: () => redis.stop(),
  };
}
