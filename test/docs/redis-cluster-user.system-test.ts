/**
 * Checks the permissions of the cluster user in the guide to Redis, including resharding
 * and a failover.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashSlot } from '../../src/redis/connections/hash-slot.ts';
import { readAclRule } from '../support/docs/redis-acl-rule.ts';
import {
  checkOf,
  forever,
  redisKey,
  reserveIn,
  startRedisStrategy,
} from '../support/instances/redis-strategies.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { eventually } from '../support/time/eventually.ts';

const rule = readAclRule('cluster');

const COUNTERS = Array.from({ length: 30 }, (_, i) => `k${i}`);

describe('the cluster user in the guide to Redis', () => {
  it('may do checks, resharding and a failover, but may not use other keys', async () => {
    await using cluster = await startRedisCluster({ empty: 1 });
    // The test gateways use a different prefix.
    const words = rule.replace('~shop:*', '~team:*').split(' ');
    assert.ok(words.length > 20);
    for (const node of cluster.nodes) await node.cli(...words);
    const access = { username: 'shop', password: 's3cret', tls: undefined };
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: 1_000, access });
    const policy = forever(1_000);
    const all = async (): Promise<boolean> => {
      const checks = COUNTERS.map(async (name) => reserveIn(gateway, checkOf(name, policy)));
      return (await Promise.all(checks)).every(({ allowed }) => allowed);
    };
    await eventually('Redis decides all checks', all, { every: 50 });
    const empty = cluster.nodes.at(-1);
    assert.ok(empty);
    await cluster.reshard([hashSlot(redisKey('k0'))], empty, () => all().catch(() => false));
    const primary = await cluster.primaryOf(redisKey('k1'));
    await primary.kill9();
    await eventually('Redis decides all checks after the failover', all, { every: 50 });
    for (const node of cluster.nodes)
      if (node !== primary) assert.equal(await node.cli('ACL', 'LOG'), '');
    await assert.rejects(async () => {
      const other = await empty.cli('ACL', 'DRYRUN', 'shop', 'GET', 'other:c:x');
      if (other !== 'OK') throw new Error(other);
    }, /no permissions/);
  });
});
