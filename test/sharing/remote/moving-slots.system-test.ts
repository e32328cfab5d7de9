/**
 * Resharding causes no 503 and no wrong count. While a slot moves, Redis refuses a script with
 * several keys unless all of them are on one node, and the key of a ban rarely exists at all.
 */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { Redis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { Bursts, countStatuses, times } from './bursts.ts';
import { startInProcessOn, untilUsed } from './fleets.ts';

const BY_KEY = { key: 'header:x-key', onFailure: 'deny' };
const RATES = ['1000000/1d', '2000000/7d', '3000000/30d'];
const FEW = 3;
const LIMITS = {
  plan: { ...BY_KEY, rate: RATES, ban: { for: '1h', after: 50 } },
  permits: { ...BY_KEY, algorithm: 'concurrency', max: 1_000 },
  leased: { ...BY_KEY, rate: RATES, lease: 'auto' },
  priced: { ...BY_KEY, rate: RATES, cost: { request: 1, response: 'header:x-cost' } },
  successes: { ...BY_KEY, rate: RATES, charge: { status: 200 } },
  strict: { ...BY_KEY, rate: `${FEW}/1d`, ban: { for: '1h' }, match: { method: 'POST' } },
};

function thrice(units: number): number[] {
  return RATES.map(() => units);
}

async function counterKeysOn(node: Redis): Promise<string[]> {
  const keys = await node.cli('KEYS', 'sluice:c:*');
  return keys === '' ? [] : keys.split('\n');
}

describe('while the slot of a client moves, one key at a time', () => {
  const started = new AsyncDisposableStack();
  let cluster: RedisCluster;
  let bursts: Bursts;
  let app: RunningApp;
  before(async () => {
    cluster = started.use(await startRedisCluster({ replicas: 0 }));
    bursts = started.use(await Bursts.start());
    const routes = Object.entries({
      '/plan': ['plan', 'permits'],
      '/leased': ['leased'],
      '/settled': ['priced', 'successes'],
      '/strict': ['plan', 'permits', 'strict'],
    }).map(([path, limits]) => ({ match: { path }, upstream: 'app', limits }));
    const config = { upstreams: bursts.upstreams, routes, limits: LIMITS };
    app = started.use(await startInProcessOn(cluster, config));
  });
  afterEach(() => bursts.finish());
  after(() => started.disposeAsync());

  async function assertAllowed(count: number, path: string, key: string): Promise<void> {
    const outcomes = await bursts.send([app], times(count, { path, key }));
    assert.deepEqual(countStatuses(outcomes), { 200: count });
  }

  /**
   * Runs `first`, and moves the counters that it has created to another node. `step` runs when the
   * move has begun, after each key, and when the move has ended.
   */
  async function moveCounters(
    first: () => Promise<void>,
    step: (source: Redis) => Promise<void>,
  ): Promise<void> {
    const allKeys = async (): Promise<Set<string>> =>
      new Set((await Promise.all(cluster.nodes.map(counterKeysOn))).flat());
    const earlier = await allKeys();
    await first();
    const created = [...(await allKeys())].filter((key) => !earlier.has(key));
    assert.ok(created.length >= RATES.length);

    for (const [slot, [key = '']] of Map.groupBy(created, (each) => hashSlot(each))) {
      const source = await cluster.primaryOf(key);
      const target = cluster.nodes.find((node) => node !== source);
      assert.ok(target);
      await cluster.reshard([slot], target, () => step(source));
      await step(source);
    }
  }

  it('three rates count each request, and permits are acquired and released', async () => {
    let requests = 0;
    // Requests stay in progress from one step to the next, so that their permits move, too.
    const acquire = async (): Promise<void> => {
      await assertAllowed(5, '/plan', 'ann');
      requests += 5;
      await untilUsed(app, 'ann', { plan: thrice(requests), permits: [5] });
    };
    const release = async (): Promise<void> => {
      await bursts.finish();
      await untilUsed(app, 'ann', { plan: thrice(requests), permits: [0] });
    };

    await moveCounters(acquire, async () => {
      await release();
      await acquire();
    });
    await release();
  });

  it('further charges and refunds reach each rate', async () => {
    let priced = 0;
    let successes = 0;
    const spend = async (): Promise<void> => {
      await assertAllowed(2, '/settled', 'bob');
      await bursts.finish(200, { 'x-cost': '10' });
      await assertAllowed(3, '/settled', 'bob');
      await bursts.finish(404, { 'x-cost': '0' });
      priced += 2 * 11 + 3;
      successes += 2;
      await untilUsed(app, 'bob', { priced: thrice(priced), successes: thrice(successes) });
    };

    await moveCounters(spend, spend);
  });

  it('leases are acquired, and their unused units return', async () => {
    const acquired = (): Promise<number> =>
      metric(app.adminUrl, /^sluice_lease_units_total\{.*result="acquired"/);
    let requests = 0;
    const lease = async (): Promise<void> => {
      const earlier = await acquired();
      // Only a key with many requests in a short time gets a lease.
      do {
        await assertAllowed(10, '/leased', 'cleo');
        await bursts.finish();
        requests += 10;
        assert.ok(requests < 10_000, 'the instance acquires no lease');
      } while ((await acquired()) === earlier);
      await untilUsed(app, 'cleo', { leased: thrice(requests) });
    };

    await moveCounters(lease, lease);
  });

  it('a denied request uses nothing, and its ban holds', async () => {
    const key = 'dora';
    const post = { method: 'POST', path: '/strict', key };
    const useUp = async (): Promise<void> => {
      assert.deepEqual(countStatuses(await bursts.send([app], times(FEW, post))), { 200: FEW });
    };

    await moveCounters(useUp, async () => {
      assert.deepEqual(countStatuses(await bursts.send([app], times(5, post))), { 429: 5 });
      // The limit counts only POST, so nothing but its ban denies a GET.
      const banned = await bursts.send([app], [{ path: '/strict', key }]);
      assert.deepEqual(countStatuses(banned), { 429: 1 });
      await untilUsed(app, key, { plan: thrice(FEW), strict: [FEW], permits: [FEW] });
    });
  });

  // This test comes last, because `onFailure: deny` causes 503s during the recovery.
  it('counters are restored if the old node loses its data', async () => {
    const restored = (): Promise<number> => metric(app.adminUrl, /^sluice_counters_restored_total/);
    const spend = async (): Promise<void> => {
      await assertAllowed(5, '/plan', 'emil');
      await bursts.finish();
      await untilUsed(app, 'emil', { permits: [0] });
    };
    let steps = 0;

    await moveCounters(spend, async (source) => {
      // In the second step, one rate has moved, and two are lost.
      if (++steps === 2) {
        await source.cli('FLUSHALL');
        await source.cli('CLIENT', 'KILL', 'TYPE', 'normal');
        await eventually('counters are restored', async () => (await restored()) > 0);
      }
      await untilUsed(app, 'emil', { plan: thrice(5) });
    });
  });
});

describe('redis-cli --cluster rebalance under traffic', () => {
  const CLIENTS = 6;
  const CONNECTIONS_PER_CLIENT = 3;
  /** The new node gets about 100 slots: the lowest ones of each of the three other nodes. */
  const WEIGHT = 0.02;
  const FIRST_SLOTS = [0, 5_462, 10_923];
  const MOVED_FROM_EACH = 30;
  const KEYS_PER_SLOT = 500;

  /** Returns API keys whose counters the rebalance moves. Their hash is the hash tag. */
  function movingClients(): string[] {
    const clients = [];
    for (let n = 0; clients.length < CLIENTS; n++) {
      const slot = hashSlot(hashText(`client-${n}`));
      const moves = FIRST_SLOTS.some((first) => slot >= first && slot < first + MOVED_FROM_EACH);
      if (moves) clients.push(`client-${n}`);
    }
    return clients;
  }

  /** Adds other keys to the slot of a client, so that requests arrive while the slot moves. */
  async function fillSlot(cluster: RedisCluster, client: string): Promise<void> {
    const tag = `{${hashText(client)}}`;
    const pairs = Array.from({ length: KEYS_PER_SLOT }, (_, n) => [`other:${n}:${tag}`, '1']);
    const node = await cluster.primaryOf(tag);
    await node.cli('MSET', ...pairs.flat());
  }

  it('causes no 503, and each request counts once', async (t) => {
    await using cluster = await startRedisCluster({ replicas: 0, empty: 1 });
    const newNode = cluster.nodes.at(-1);
    assert.ok(newNode);
    await using app = await startInProcessOn(cluster, {
      routes: [{ respond: { status: 200 }, limits: ['plan', 'permits'] }],
      limits: { plan: LIMITS.plan, permits: LIMITS.permits },
    });
    const clients = movingClients();
    const outcomes: { readonly client: string; readonly status: number }[] = [];
    const send = async (client: string): Promise<void> => {
      const { status } = await request({ port: app.port, headers: { 'x-key': client } });
      outcomes.push({ client, status });
    };
    await Promise.all(clients.map((client) => fillSlot(cluster, client)));
    await Promise.all(clients.map(send));

    let isRebalancing = true;
    const keepSending = async (client: string): Promise<void> => {
      while (isRebalancing) await send(client);
      await send(client);
    };
    const rebalance = async (): Promise<void> => {
      const weight = `${await newNode.cli('CLUSTER', 'MYID')}=${WEIGHT}`;
      const options = ['--cluster-use-empty-masters', '--cluster-weight', weight];
      const command = ['--cluster', 'rebalance', `127.0.0.1:${newNode.port}`];
      await newNode.cli(...command, ...options, '--cluster-pipeline', '1');
    };
    await Promise.all([
      rebalance().finally(() => {
        isRebalancing = false;
      }),
      ...clients.flatMap((client) =>
        Array.from({ length: CONNECTIONS_PER_CLIENT }, () => keepSending(client)),
      ),
    ]);

    const errors = await cluster.onPrimaries('INFO', 'errorstats');
    t.diagnostic(`${outcomes.length} requests; ${errors.join().match(/(ASK|TRYAGAIN):\S+/g)}`);
    assert.deepEqual(countStatuses(outcomes), { 200: outcomes.length });
    for (const client of clients) {
      const requests = outcomes.filter((outcome) => outcome.client === client).length;
      await untilUsed(app, client, { plan: thrice(requests), permits: [0] });
    }
    assert.equal((await counterKeysOn(newNode)).length, CLIENTS * RATES.length);
  });
});
