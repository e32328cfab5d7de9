/**
 * Requests with counters on several shards of a cluster, one of which is frozen: the other shards
 * still decide.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../../../src/base/errors.ts';
import type { TestFleet } from '../../../support/instances/redis-strategies.ts';
import {
  COUNTERS,
  checkOf,
  forever,
  redisKey,
  reserveIn,
  startStrategyFleet,
  stored,
  untilDecided,
} from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import type { RedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { eventually } from '../../../support/time/eventually.ts';

const TIMEOUT_MS = 250;

interface Fixture {
  readonly fleet: TestFleet;
  readonly doomed: Redis;
  /** A counter on the shard that will be frozen, and two on other shards. */
  readonly lost: string;
  readonly well: readonly [string, string];
}

async function createFixture(cluster: RedisCluster): Promise<Fixture> {
  const fleet = await startStrategyFleet(2, cluster.addresses, { timeoutMs: TIMEOUT_MS });
  await untilDecided(fleet.gateways);
  const [doomed] = cluster.nodes;
  const connection = fleet.gateways[0]?.connection;
  const isDoomed = (name: string): boolean =>
    connection?.nodeOf(connection.slotOf(redisKey(name))) === `127.0.0.1:${doomed?.port}`;
  const lost = COUNTERS.find(isDoomed);
  const [first, second] = COUNTERS.filter((name) => !isDoomed(name));
  assert.ok(doomed && lost !== undefined && first !== undefined && second !== undefined);
  return { fleet, doomed, lost, well: [first, second] };
}

describe('one of three shards frozen', { concurrency: 2 }, () => {
  it('requests on several shards are checked on available ones; denials are refunded', async () => {
    // Without replicas, there is no failover during the test.
    await using cluster = await startRedisCluster({ replicas: 0 });
    const { fleet, doomed, lost, well } = await createFixture(cluster);
    await using _ = fleet;
    const [gateway] = fleet.gateways;
    assert.ok(gateway);
    const policy = forever(5);
    const ask = (n: number, ...names: string[]) =>
      fleet.gateways[n % 2]?.strategy.reserve(
        names.map((name) => ({ ...checkOf(name, policy), onFailure: 'allow' as const })),
      );
    for (let n = 0; n < 2; n++) await ask(n, well[0]);
    doomed.freeze();
    const results = await Promise.all(
      Array.from({ length: 12 }, (_each, n) => ask(n, lost, ...well)),
    );
    for (const decision of results) {
      assert.ok(decision?.failure instanceof StoreError);
      // If a counter denies the request, no failure policy has to decide.
      assert.equal(decision.decisions[0]?.by, decision.allowed ? 'allow' : undefined);
    }
    assert.equal(
      results.filter((decision) => decision?.allowed).length,
      3,
      'the remaining units of the first counter',
    );
    await eventually('the denied ones are refunded', async () => {
      const held = await stored(gateway, well, policy);
      assert.deepEqual(Object.fromEntries(held), { [well[0]]: 5, [well[1]]: 3 });
      return true;
    });
    await assert.rejects(reserveIn(gateway, checkOf(lost, policy)), {
      code: /^SLUICE_STORE_(TIMEOUT|CIRCUIT_OPEN)$/,
    });
    doomed.thaw();
  });

  it('leased keys on the other shards are counted and denied as usual', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const { fleet, doomed, lost, well } = await createFixture(cluster);
    await using _ = fleet;
    const [gateway] = fleet.gateways;
    assert.ok(gateway);
    const wide = forever(1_000_000);
    const narrow = forever(200);
    const group = [
      { ...checkOf(lost, wide), lease: true, onFailure: 'allow' as const },
      { ...checkOf(well[0], narrow), lease: true },
    ];
    let allowedCount = 0;
    let unanswered = 0;
    const ask = async (): Promise<void> => {
      const { allowed, decisions } = await gateway.strategy.reserve(group);
      if (decisions[1] === undefined) unanswered += 1;
      else if (allowed) allowedCount += 1;
    };
    for (let i = 0; i < 100; i++) await ask();
    assert.equal(allowedCount, 100);
    doomed.freeze();
    // The circuit breaker is open, so no check waits for the timeout.
    await eventually('its circuit breaker is open', async () => {
      await assert.rejects(reserveIn(gateway, checkOf(lost, wide)), {
        code: 'SLUICE_STORE_CIRCUIT_OPEN',
      });
      return true;
    });
    await Promise.all(Array.from({ length: 200 }, ask));
    assert.equal(unanswered, 0);
    // The lease holds up to a quarter of the limit, which is unavailable while both are checked
    // together.
    assert.ok(allowedCount >= 150 && allowedCount <= 200, `${allowedCount}`);
    doomed.thaw();
  });
});
