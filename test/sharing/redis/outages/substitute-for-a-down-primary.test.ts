/** While one primary of a Cluster is unavailable, a counter on another primary decides. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { DAY_MS } from '../../../../src/base/units.ts';
import { NotExecutedError } from '../../../../src/base/vocabulary/store-errors.ts';
import { FAILURE_RETRY_MS } from '../../../../src/sharing/strategy.ts';
import { CLUSTER_TIMEOUT_MS, SETTLED_MS, VirtualCluster } from '../virtual-cluster.ts';

const HOUR_MS = 3_600_000;
const SLIDING: Policy = { algorithm: 'sliding-window', limit: 90, windowMs: HOUR_MS };
const QUOTA: Policy = { algorithm: 'fixed-window', limit: 90, windowMs: DAY_MS };
const SHORT: Policy = { algorithm: 'sliding-window', limit: 100, windowMs: 10_000 };
const MONTH = {
  algorithm: 'calendar-window',
  limit: 90,
  windowMs: 30 * DAY_MS,
  end: 20_020 * DAY_MS,
} as const;
const FULL = new NotExecutedError('SLUICE_STORE_REPLY', 'OOM', { kind: 'out-of-memory' });

/** Returns the number of calls that the shards other than `home` have executed. */
function callsToOthers({ others }: VirtualCluster): number {
  return others[0].calls.length + others[1].calls.length;
}

describe('while the primary of a counter is down', () => {
  const bucket: Policy = { algorithm: 'token-bucket', limit: 90, windowMs: DAY_MS, burst: 90 };

  for (const policy of [SLIDING, QUOTA, MONTH, bucket]) {
    it(`a ${policy.algorithm} allows its whole rest on one instance, and counts it once`, async () => {
      const cluster = await VirtualCluster.start();
      const client = cluster.client(policy);
      await cluster.send(30, [0], client);
      assert.equal(callsToOthers(cluster), 0);

      cluster.home.crash();
      assert.equal(await cluster.send(50, [0], client), 50);
      cluster.home.takeOver();
      await cluster.recover();
      assert.equal(await cluster.used(client), 80);
      assert.equal(await cluster.send(50, cluster.all, client), 10);
    });
  }

  it('all instances share one count, also those that do not know the client', async () => {
    const cluster = await VirtualCluster.start(6);
    const flood = cluster.client(QUOTA);
    await cluster.send(60, [0], flood);
    cluster.home.crash();
    assert.equal(await cluster.send(200, cluster.all, flood), 30);
  });

  it('the other primaries divide the substitutes between them', async () => {
    const cluster = await VirtualCluster.start(0);
    const clients = Array.from({ length: 1_000 }, () => cluster.client(QUOTA));
    const onFirst = clients.filter((each) => cluster.substituteShardOf(each) === cluster.others[0]);
    assert.ok(onFirst.length > 400 && onFirst.length < 600, `${onFirst.length} of 1000`);
  });

  it('a denial names the substitute, is cached, and asks for an early retry', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(QUOTA);
    cluster.home.crash();
    await cluster.send(93, cluster.all, flood);

    const calls = callsToOthers(cluster);
    const { allowed, by, substitute, retryAfterMs } = await cluster.decide(0, flood);
    // A ban counts only denials without `by`.
    assert.deepEqual([allowed, by, retryAfterMs], [false, 'local', FAILURE_RETRY_MS]);
    assert.ok(substitute);
    assert.equal(callsToOthers(cluster), calls);
  });

  it('a request is charged to all of its limits or to none', async () => {
    const cluster = await VirtualCluster.start();
    const high = cluster.client(QUOTA);
    const low = { ...high, counter: `low-${high.counter}`, policy: { ...QUOTA, limit: 40 } };
    const permits: Policy = { algorithm: 'concurrency', limit: 300, permitTtlMs: 60_000 };
    const permit = { ...high, counter: `permits-${high.counter}`, policy: permits };
    cluster.home.crash();
    for (let i = 0; i < 120; i++) {
      assert.equal((await cluster.reserve(0, high, low, permit)).allowed, i < 40);
    }

    assert.equal(await cluster.send(100, [0], permit), 100 - 40);
    assert.equal(await cluster.send(100, [0], high), 90 - 40);
  });

  it('a new period of a quota gets the units that were allowed in it', async () => {
    const cluster = await VirtualCluster.start();
    const ending = { ...MONTH, end: cluster.clock.now() + 1_000 };
    const client = cluster.client(ending);
    await cluster.send(80, [0], client);
    await cluster.pass(1_000);

    const next = { ...client, policy: { ...MONTH, end: ending.end + MONTH.windowMs } };
    cluster.home.crash();
    assert.equal(await cluster.send(50, [0], next), 50);
    await cluster.recover();
    assert.equal(await cluster.used(next), 50);
  });

  it('the substitute of an earlier outage is raised to the count since', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA);
    cluster.home.crash();
    await cluster.send(30, [0], client);
    await cluster.recover();
    await cluster.send(20, [0], client);

    cluster.home.crash();
    assert.equal(await cluster.send(90, [0], client), 40);
  });

  it('a seed does not wait for a transfer to the hung primary', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(QUOTA);
    await cluster.send(60, [0], flood);
    // The transfer of another counter begins while the circuit breaker is still closed.
    cluster.home.hang();
    await cluster.decide(0, cluster.client(QUOTA));
    cluster.instance(0).sendAfterTakeover();
    await cluster.pass(1);
    cluster.home.crash();

    await cluster.decide(0, flood);
    assert.equal(await cluster.send(90, [1, 2], flood), 29);
  });

  it('an instance that stops delivers a request that a substitute is still deciding', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA);
    cluster.home.crash();
    cluster.substituteShardOf(client).replyMs = 50;
    const reservation = cluster.instance(0).reserve([client]);
    await cluster.pass(10);

    cluster.home.resume();
    await cluster.finish(cluster.instance(0).close());
    assert.ok((await reservation).decisions[0]?.substitute);
    assert.equal(await cluster.used(client), 1);
  });
});

describe('the seed of a sliding window', () => {
  it('lets a client at 90% pass, although 24 instances date its requests too late', async () => {
    const cluster = await VirtualCluster.start(24);
    const client = cluster.client(SHORT);
    const random = seededRandom(1);
    const instances = Array.from({ length: 150 }, () => random.below(24));
    await cluster.send(100, instances, client, 111);

    cluster.home.crash();
    assert.equal(await cluster.send(50, instances.slice(100), client, 111), 50);
  });

  it('keeps the time of a burst that the instance knows well', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(SHORT);
    await cluster.send(90, [0], flood);
    cluster.home.crash();
    // The seed may expire ahead by its largest entry, which has 3 units.
    assert.ok((await cluster.send(160, [0], flood, 50)) <= 10 + 3);
  });

  it('keeps the times of a client that has reached its limit', async () => {
    const cluster = await VirtualCluster.start(2);
    const flood = cluster.client(SHORT);
    await cluster.send(99, [1], flood);
    await cluster.send(1, [0], flood);
    cluster.home.crash();
    assert.equal(await cluster.send(160, [0], flood, 50), 0);
  });
});

describe('a reservation', () => {
  const TOKENS: Policy = { algorithm: 'sliding-window', limit: 1_000, windowMs: HOUR_MS };

  it('is corrected in the substitute and in the real counter', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(TOKENS, { cost: 400 });
    cluster.home.crash();
    for (const units of [50, 500, 0, 50]) {
      const decision = await cluster.decide(0, client);
      assert.equal(decision.allowed, true);
      cluster.instance(0).settle(client, decision, units);
      await cluster.pass(10);
    }

    assert.equal((await cluster.decide(1, { ...client, cost: 0 })).remaining, 400);
    await cluster.recover();
    assert.equal(await cluster.used(client), 600);
  });

  it('from before the outage is refunded in the seed of another instance', async () => {
    const cluster = await VirtualCluster.start();
    const large = cluster.client(TOKENS, { cost: 800 });
    const small = { ...large, cost: 100 };
    const decision = await cluster.decide(1, large);
    await cluster.decide(0, small);
    cluster.home.crash();
    await cluster.noticeFailure();
    await cluster.decide(0, small);

    cluster.instance(1).settle(large, decision, 100);
    await cluster.pass(10);
    assert.equal(await cluster.send(9, [0], small), 7);
  });

  it('is refunded if the primary replies while its substitute is still asked', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(TOKENS, { cost: 400 });
    cluster.home.replyMs = CLUSTER_TIMEOUT_MS + 10;
    cluster.substituteShardOf(client).replyMs = 50;
    const decision = await cluster.decide(0, client);
    assert.ok(decision.substitute);

    cluster.home.replyMs = 1;
    cluster.instance(0).settle(client, decision, 50);
    await cluster.recover();
    assert.equal(await cluster.used(client), 50);
  });

  it('is refunded if the primary charges it late, although another check has denied it', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(TOKENS, { cost: 400 });
    const strict = { ...client, counter: `strict-${client.counter}`, onFailure: 'deny' } as const;
    cluster.home.hang();
    assert.equal((await cluster.reserve(0, client, strict)).allowed, false);
    assert.equal(callsToOthers(cluster), 0);

    await cluster.recover();
    assert.equal(await cluster.used(client), 0);
  });
});

describe('a token bucket', () => {
  const BUCKET: Policy = { algorithm: 'token-bucket', limit: 10, windowMs: 1_000, burst: 100 };

  for (const instances of [[0], [0, 1], [0, 1, 2, 3]]) {
    it(`is not overcharged for a client at 95% on ${instances.length} of 12 instances`, async () => {
      const cluster = await VirtualCluster.start(12);
      const client = cluster.client(BUCKET);
      await cluster.send(80, instances, client);
      cluster.home.crash();
      assert.equal(await cluster.send(190, instances, client, 105), 190);

      cluster.home.resume();
      assert.equal(await cluster.send(40, instances, client, 105), 40);
      // The client has left 31 tokens in the bucket.
      const used = await cluster.used(client);
      assert.ok(used > 50 && used <= 75, `${used} instead of 69`);
    });
  }

  it('gets an additional charge that follows a single timeout', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client({ ...BUCKET, windowMs: DAY_MS });
    const decision = await cluster.decide(0, client);
    cluster.home.replyMs = CLUSTER_TIMEOUT_MS + 10;
    await cluster.decide(0, client);
    cluster.home.replyMs = 1;

    cluster.instance(0).settle(client, decision, 50);
    await cluster.recover();
    assert.equal(await cluster.used(client), 51);
  });
});

describe('shares decide', () => {
  it('if no other primary answers, and then for the rest of the outage', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(QUOTA);
    for (const shard of cluster.shards) shard.crash();
    assert.equal(await cluster.send(30, [0], flood), 30);
    assert.equal(await cluster.send(30, [1, 2], flood), 30);

    for (const shard of cluster.others) shard.resume();
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.send(200, cluster.all, flood), 30);
  });

  it('only once if a substitute is late', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA);
    cluster.home.crash();
    cluster.substituteShardOf(client).replyMs = CLUSTER_TIMEOUT_MS + 10;
    const late = await cluster.decide(0, client);
    assert.deepEqual([late.allowed, late.substitute], [true, undefined]);

    cluster.substituteShardOf(client).replyMs = 1;
    assert.equal(await cluster.send(100, [0], client), 89);
  });

  it('if two steps leave a substitute so little time that its node would seem down', async () => {
    const cluster = await VirtualCluster.start();
    const [slow, healthy] = cluster.others;
    const own = cluster.client(QUOTA, { granularity: 'client' }, slow);
    let shared = cluster.client(QUOTA, { granularity: 'shared' });
    while (cluster.substituteShardOf(shared) !== healthy) {
      shared = cluster.client(QUOTA, { granularity: 'shared' });
    }

    // The two steps leave 10 ms of their two timeouts.
    slow.replyMs = CLUSTER_TIMEOUT_MS - 10;
    cluster.home.hang();
    healthy.replyMs = 30;
    for (let i = 0; i < 3; i++) {
      assert.equal((await cluster.reserve(0, own, shared)).allowed, true);
    }

    const bystander = cluster.client(QUOTA, { onFailure: 'deny' }, healthy);
    assert.equal((await cluster.decide(0, bystander)).allowed, true);
  });

  it('if the primary is out of memory, and while it recovers from that', async () => {
    const cluster = await VirtualCluster.start();
    cluster.home.refusal = FULL;
    assert.equal(await cluster.send(90, [0], cluster.client(QUOTA)), 30);
    cluster.home.resume();
    await cluster.send(40, [0], cluster.client(QUOTA), 100);
    assert.equal(callsToOthers(cluster), 0);
  });

  it('if too many checks wait for the primary', async () => {
    const cluster = await VirtualCluster.start();
    const busy = cluster.client(QUOTA, { onFailure: 'allow' });
    for (let i = 0; i < 20_000; i++) void cluster.instance(0).reserve([busy]);

    const reservation = cluster.instance(0).reserve([cluster.client(QUOTA)]);
    assert.ok(!(reservation instanceof Promise));
    assert.equal(reservation.decisions[0]?.by, 'local');
  });

  it('for leases, bans and permits', async () => {
    const cluster = await VirtualCluster.start();
    const ban = { ...SLIDING, limit: 1 };
    const permits: Policy = { algorithm: 'concurrency', limit: 90, permitTtlMs: 60_000 };
    cluster.home.crash();
    assert.equal(await cluster.send(90, [0], cluster.client(QUOTA, { lease: true })), 30);
    assert.equal(await cluster.send(90, [0], cluster.client(permits)), 30);
    assert.equal(await cluster.send(2, [0], cluster.client(ban)), 1);
    await cluster.decide(0, cluster.client(SLIDING, { cost: 0, onlyReads: true }));
    assert.equal(callsToOthers(cluster), 0);
  });
});

describe('if all primaries hang, a decision', () => {
  async function waitOf(cluster: VirtualCluster, decided: unknown): Promise<number> {
    const start = cluster.clock.monotonic();
    await cluster.finish(decided);
    return cluster.clock.monotonic() - start;
  }

  async function hung(): Promise<VirtualCluster> {
    const cluster = await VirtualCluster.start();
    for (const shard of cluster.shards) shard.hang();
    return cluster;
  }

  it('takes two timeouts, and sends no check twice to one counter', async () => {
    const cluster = await hung();
    const client = cluster.client(QUOTA);
    assert.equal(
      await waitOf(cluster, cluster.instance(0).reserve([client])),
      2 * CLUSTER_TIMEOUT_MS,
    );

    await cluster.recover();
    const calls = cluster.shards.flatMap((shard) => shard.calls);
    const checked = calls.filter(({ script }) => script === 'check').flatMap(({ keys }) => keys);
    assert.deepEqual([checked.length, new Set(checked).size], [2, 2]);
    assert.equal(await cluster.used(client), 1);
  });

  it('takes two timeouts with two steps, too', async () => {
    const cluster = await hung();
    const own = cluster.client(QUOTA, { granularity: 'client' });
    const shared = cluster.client(QUOTA, { granularity: 'shared' });
    assert.equal(
      await waitOf(cluster, cluster.instance(0).reserve([own, shared])),
      2 * CLUSTER_TIMEOUT_MS,
    );
  });

  it('keeps the deadline of its caller', async () => {
    const cluster = await hung();
    for (const budgetMs of [20, CLUSTER_TIMEOUT_MS + 20]) {
      const deadline = cluster.clock.monotonic() + budgetMs;
      const decided = cluster.instance(0).reserve([cluster.client(QUOTA)], deadline);
      assert.equal(await waitOf(cluster, decided), budgetMs);
    }
  });
});

describe('an operator', () => {
  it('gets no report that a substitute was restored, evicted or left uncertain', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA, { cost: 10 });
    const shard = cluster.substituteShardOf(client);
    await cluster.decide(0, client);
    cluster.home.crash();
    await cluster.decide(0, client);
    shard.data.delete(':c:');
    const decision = await cluster.decide(0, client);
    await cluster.pass(10);

    shard.hang();
    cluster.instance(0).settle(client, decision, 5);
    await cluster.decide(0, client);
    shard.takeOver();
    await cluster.recover();
    assert.deepEqual(cluster.reported, { restored: 0, missing: 0, uncertain: 0 });
  });

  it('gets no report of lost units if only a substitute misses an additional charge', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA, { cost: 10 });
    const shard = cluster.substituteShardOf(client);
    cluster.home.crash();
    const decision = await cluster.decide(0, client);

    // Three failures open the circuit breaker of the substitute's node.
    shard.crash();
    await cluster.send(3, [0], cluster.client(QUOTA, { onFailure: 'allow' }, shard));
    cluster.instance(0).settle(client, decision, 25);

    cluster.home.resume();
    await cluster.finish(cluster.instance(0).close());
    assert.equal(await cluster.used(client), 25);
    assert.equal(cluster.reported.uncertain, 0);
  });

  it('resets the substitute of a key, too', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(QUOTA);
    cluster.home.crash();
    await cluster.send(90, [0], client);
    await cluster.recover();

    assert.equal(await cluster.finish(cluster.instance(0).reset(client)), true);
    await cluster.pass(10);
    cluster.home.crash();
    assert.equal(await cluster.send(100, [0], client), 90);
  });

  it('learns that a reset must be repeated if it has missed the substitute', async () => {
    const cluster = await VirtualCluster.start();
    // The log of resets is on the second of the other shards.
    let client = cluster.client(QUOTA);
    while (cluster.substituteShardOf(client) === cluster.others[1]) client = cluster.client(QUOTA);
    await cluster.finish(cluster.instance(0).reset(client));

    cluster.others[0].crash();
    await assert.rejects(cluster.finish(cluster.instance(0).reset(client)), /not connected/);
  });
});
