/** The redis strategy over a real Redis Cluster. */
import assert from 'node:assert/strict';
import { after, before, describe, it, test } from 'node:test';
import fc from 'fast-check';
import { Redis } from 'ioredis';
import type { Policy } from '../../../src/algorithms/policy.ts';
import type { Check } from '../../../src/sharing/strategy.ts';
import { strategyConformance } from '../../support/conformance/strategy.ts';
import type { TestGateway } from '../../support/instances/redis-strategies.ts';
import {
  assertOrdered,
  checkOf,
  forever,
  redisKey,
  startRedisStrategies,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startDelayProxy } from '../../support/stand-ins/delay-proxy.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

let cluster: RedisCluster;
before(async () => {
  cluster = await startRedisCluster({ replicas: 0 });
});
after(() => cluster.stop());

strategyConformance('redis over a cluster', async () => {
  const { strategy, connection } = await startRedisStrategy(cluster.addresses, {
    timeoutMs: PATIENCE_MS,
  });
  return {
    strategy,
    settlesLater: true,
    close: async () => connection.close(),
  };
});

test('calls to one shard keep their order', async () => {
  await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: PATIENCE_MS });
  await assertOrdered(gateway);
});

test('an idle instance of a large fleet reconnects to a node that it has lost', async () => {
  const options = { timeoutMs: PATIENCE_MS, instances: 1_000 };
  await using gateway = await startRedisStrategy(cluster.addresses, options);
  const reconnected = new Set<string>();
  gateway.connection.onReconnect((node) => reconnected.add(node));
  const [node] = cluster.nodes;
  assert.ok(node !== undefined);

  await node.cli('CLIENT', 'KILL', 'TYPE', 'normal');
  await eventually('it has reconnected', () => reconnected.size > 0);
});

test('reads the slot map although connecting to a node is slow', async () => {
  const [node] = cluster.nodes;
  assert.ok(node !== undefined);
  await using slowLink = await startDelayProxy(node.port, 300);
  const addresses = [{ host: '127.0.0.1', port: slowLink.port }];
  await using gateway = await startRedisStrategy(addresses, { timeoutMs: PATIENCE_MS });
  await eventually('it knows the nodes', () => gateway.connection.nodeOf(0) !== undefined);
});

test('explains that a node accepts no more clients', async () => {
  const [address] = cluster.addresses;
  assert.ok(address !== undefined);
  const operator = new Redis(address.port, address.host);
  await operator.config('SET', 'maxclients', '1');
  try {
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: PATIENCE_MS });
    await eventually('the log names the fix', () =>
      gateway.logs.some((line) => line.includes('raise maxclients')),
    );
  } finally {
    await operator.config('SET', 'maxclients', '1000');
    operator.disconnect();
  }
});

describe('groups of checks on several shards', () => {
  let gateways: readonly TestGateway[];
  before(async () => {
    gateways = await startRedisStrategies(3, cluster.addresses, { timeoutMs: PATIENCE_MS });
    await eventually('every gateway counts on every shard', async () => {
      for (const { strategy } of gateways) {
        for (let i = 0; i < 12; i++)
          await strategy.reserve([checkOf(`warm${i}`, forever(1_000_000))]);
      }
      return true;
    });
  });
  after(async () => {
    for (const gateway of gateways) await gateway[Symbol.asyncDispose]();
  });

  let run = 0;
  const remaining = async (check: Check): Promise<number> => {
    const [gateway] = gateways;
    assert.ok(gateway);
    return (await gateway.strategy.peek(check)).remaining;
  };

  it('have counters on different shards', async () => {
    const counters = Array.from({ length: 6 }, (_, i) => `spread${i}`);
    const homes = await Promise.all(
      counters.map(async (counter) => (await cluster.primaryOf(redisKey(counter))).port),
    );
    assert.equal(new Set(homes).size, 3);
  });

  it('never exceed a limit, and refund all charges of denied groups', async () => {
    const policies: readonly ((limit: number) => Policy)[] = [
      (limit) => forever(limit),
      (limit) => ({ algorithm: 'sliding-window', limit, windowMs: 864_000_000_000 }),
      (limit) => ({ algorithm: 'token-bucket', limit, windowMs: 864_000_000_000, burst: limit }),
    ];
    const counter = fc.record({
      limit: fc.integer({ min: 1, max: 12 }),
      kind: fc.integer({ min: 0, max: 2 }),
    });
    const group = fc.record({
      picks: fc.uniqueArray(fc.nat(5), { minLength: 1, maxLength: 4 }),
      cost: fc.integer({ min: 1, max: 3 }),
      by: fc.nat(2),
    });
    const counters = fc.array(counter, { minLength: 6, maxLength: 6 });
    const groups = fc.array(group, { minLength: 20, maxLength: 80 });
    await fc.assert(
      fc.asyncProperty(counters, groups, async (kinds, picked) => {
        run += 1;
        const base = kinds.map(({ limit, kind }, i) =>
          checkOf(`run${run}:${i}`, policies[kind]?.(limit) ?? forever(limit)),
        );
        const requests = picked.map(({ picks, cost, by }) => ({
          group: picks.flatMap((pick) => {
            const check = base[pick];
            return check === undefined ? [] : [{ ...check, cost }];
          }),
          by,
        }));
        const decisions = await Promise.all(
          requests.map(({ group, by }) => gateways[by]?.strategy.reserve(group)),
        );
        const charged = new Map<string, number>(base.map(({ counter }) => [counter, 0]));
        requests.forEach(({ group }, i) => {
          if (decisions[i]?.allowed !== true) return;
          for (const { counter, cost } of group)
            charged.set(counter, (charged.get(counter) ?? 0) + cost);
        });
        for (const check of base) {
          const allowed = charged.get(check.counter) ?? 0;
          assert.ok(allowed <= check.policy.limit, `${allowed} of ${check.policy.limit}`);
        }
        await eventually('denied requests are refunded', async () => {
          const left = await Promise.all(base.map(remaining));
          assert.deepEqual(
            left,
            base.map(({ counter, policy }) => policy.limit - (charged.get(counter) ?? 0)),
          );
          return true;
        });
      }),
      { numRuns: 15 },
    );
  });

  it('acquire permits on all shards or on none', async () => {
    const limits = [2, 5, 9];
    const checks = limits.map((limit, i) =>
      checkOf(`held${i}`, { algorithm: 'concurrency', limit, permitTtlMs: 60_000 }),
    );
    const all = await Promise.all(
      Array.from({ length: 30 }, (_, n) => gateways[n % 3]?.strategy.reserve(checks)),
    );
    const allowed = all.filter((reservation) => reservation?.allowed);
    assert.ok(allowed.length <= 2);
    await eventually('only allowed groups hold permits', async () => {
      const left = await Promise.all(checks.map(remaining));
      assert.deepEqual(
        left,
        limits.map((limit) => limit - allowed.length),
      );
      return true;
    });
  });
});
