/**
 * A cluster whose nodes are replaced one after another, as planned, until none of the configured
 * ones is left.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import {
  assertDocumentedOutcomes,
  COUNTERS,
  checkOf,
  compareCounts,
  counter,
  forever,
  PREFIX,
  reserveIn,
  startCheckLoad,
  startStrategyFleet,
  stored,
  summary,
  untilDecided,
} from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';

const TIMEOUT_MS = 1_000;
const POLICY = forever(10_000);
const SOON = { every: 50 } as const;

/** A planned failover. The cluster abandons one that is requested while another is in progress. */
async function promote(cluster: RedisCluster, replica: Redis): Promise<void> {
  const isPrimary = async (): Promise<boolean> => (await replica.cli('ROLE')).startsWith('master');
  await eventually(
    'it is the primary',
    async () => {
      // The previous attempt may have succeeded late, and a primary refuses the command.
      if (await isPrimary()) return true;
      await replica.cli('CLUSTER', 'FAILOVER');
      return eventually('it has taken over', isPrimary, { within: 2_000, every: 20 });
    },
    { every: 200 },
  );
  await cluster.ready();
}

describe('replaced nodes of a cluster', { concurrency: 2 }, () => {
  it('one after another by replicas (CLUSTER FAILOVER) under load: no check or charge is lost', async (t) => {
    await using cluster = await startRedisCluster();
    // A primary whose watermark is late counts as failed, so the timeout must outlast any stall.
    await using fleet = await startStrategyFleet(2, cluster.addresses, { timeoutMs: 20_000 });
    const { gateways } = fleet;
    const [gateway] = gateways;
    assert.ok(gateway);
    await untilDecided(gateways);
    const logsBefore = gateways.map(({ logs }) => logs.length);
    const load = startCheckLoad({ gateways, policy: POLICY, counter, perSecond: 600 });
    await eventually('it is under load', () => load.seen.length > 200, SOON);
    const from = performance.now();
    for (const replica of cluster.nodes.slice(3)) {
      await promote(cluster, replica);
      const sent = load.seen.length;
      await eventually('it has received checks', () => load.seen.length > sent + 300, SOON);
    }
    await load.stop();
    t.diagnostic(summary(load.seen, from, POLICY.limit));
    gateways.forEach(({ logs }, i) => {
      assert.deepEqual(logs.slice(logsBefore[i]), []);
    });
    assert.deepEqual(
      load.seen.filter(({ outcome }) => outcome !== 'allowed'),
      [],
    );
    assert.deepEqual(compareCounts(load.seen, await stored(gateway, COUNTERS, POLICY)), {
      lost: 0,
      extra: 0,
    });
  });

  it('while calls are pending: the old primary redirects them to the new one', async () => {
    await using cluster = await startRedisCluster();
    await using fleet = await startStrategyFleet(1, cluster.addresses, { timeoutMs: 20_000 });
    const [gateway] = fleet.gateways;
    const [primary, , , replica] = cluster.nodes;
    assert.ok(gateway && primary && replica);
    await untilDecided(fleet.gateways);
    // In a planned failover, too, the primary pauses writes, and the others know the new one first,
    // but only for 40 ms.
    await primary.cli('CLIENT', 'PAUSE', '60000', 'WRITE');
    const calls = COUNTERS.map((counter) => reserveIn(gateway, checkOf(counter, POLICY)));
    await eventually('the other nodes have replied', () => gateway.batches.length > 0);
    primary.freeze();
    await replica.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
    const owner = (): string | undefined => gateway.connection.nodeOf(0);
    await eventually(
      'the instance knows the new one',
      () => owner()?.endsWith(`:${replica.port}`),
      SOON,
    );
    primary.thaw();
    await eventually(
      'it has been demoted',
      async () => (await primary.cli('ROLE')).startsWith('slave'),
      SOON,
    );
    await primary.cli('CLIENT', 'UNPAUSE');
    assert.ok((await Promise.all(calls)).every(({ allowed }) => allowed));
  });

  it('until no configured node is left: new nodes are found, even after disconnects', async (t) => {
    await using cluster = await startRedisCluster();
    const primaries = cluster.nodes.slice(0, 3);
    const replicas = cluster.nodes.slice(3);
    await using fleet = await startStrategyFleet(1, cluster.addresses.slice(0, 3), {
      timeoutMs: TIMEOUT_MS,
    });
    const { gateways } = fleet;
    const [gateway] = gateways;
    assert.ok(gateway);
    await untilDecided(gateways);
    for (const replica of replicas) await promote(cluster, replica);
    // Redirections reveal the new primaries.
    await untilDecided(gateways);
    for (const primary of primaries) await primary.kill9();
    await untilDecided(gateways);
    const load = startCheckLoad({ gateways, policy: POLICY, counter, perSecond: 200 });
    const from = performance.now();
    await Promise.all(replicas.map((replica) => replica.kill9()));
    await eventually(
      'the circuit breaker is open',
      () => load.seen.some(({ outcome }) => outcome === 'SLUICE_STORE_CIRCUIT_OPEN'),
      SOON,
    );
    await Promise.all(replicas.map((replica) => replica.restart()));
    const healedAt = performance.now();
    await untilDecided(gateways);
    await load.stop();
    t.diagnostic(summary(load.seen, from, POLICY.limit, healedAt));
    assertDocumentedOutcomes(load.seen);
    // A node decides until its watermark has shown the loss, and again after the restore.
    const isAllowed = async (): Promise<boolean> =>
      (await reserveIn(gateway, checkOf('found', POLICY))).allowed;
    await eventually('a new key is allowed', isAllowed, SOON);
  });

  it('by a node that the slot map does not name yet (ASK): no loss is reported', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using fleet = await startStrategyFleet(1, cluster.addresses, { timeoutMs: 20_000 });
    const [gateway] = fleet.gateways;
    const watermarksKey = redisKeys(PREFIX).fleetWatermarks;
    const owner = await cluster.primaryOf(watermarksKey);
    const successor = cluster.nodes.find((node) => node !== owner);
    assert.ok(gateway && successor);
    await untilDecided(fleet.gateways);
    const logsBefore = gateway.logs.length;
    const readWatermarks = (): Promise<string> =>
      successor.cli('-c', 'ZRANGE', watermarksKey, '0', '-1', 'WITHSCORES');

    // After each step of the migration, the watermark is renewed on the node that has its key.
    await cluster.reshard([hashSlot(watermarksKey)], successor, async () => {
      const before = await readWatermarks();
      const isRenewed = async (): Promise<boolean> => {
        gateway.strategy.watermarks.checkAll();
        return (await readWatermarks()) !== before;
      };
      await eventually('the watermark is renewed', isRenewed, SOON);
    });

    assert.deepEqual(gateway.logs.slice(logsBefore), []);
  });
});
