/** Events in which Redis loses nothing cause no restore, no mark on invoices and no other count. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { hashSlot } from '../../../../src/redis/connections/hash-slot.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import { formatRequest, HttpConnection, request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { logLines, startInProcess } from '../../../support/instances/app.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import type { RedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';

const LIMIT = 1_000;
const FLEET_KEY = redisKeys('sluice').fleetWatermarks;
const TRAFFIC_PAUSE_MS = 50;
const STALL_MS = 3_000;
const SIGNS_OF_LOSS = /^sluice_(store_rollbacks|usage_losses|\w*restored\w*)_total.* [1-9]/m;

const FALLBACKS = /^sluice_fallback_decisions_total.* [1-9]/m;

interface Usage {
  readonly usage: readonly { readonly units: number }[];
  readonly incompleteSince?: string;
}

function start(redis: object, upstream: Upstream): Promise<RunningApp> {
  return startInProcess({
    redis: { ...redis, timeout: '10s' },
    upstreams: { reports: { servers: [upstream.url], timeout: '5m' } },
    routes: [
      { match: { path: '/report' }, upstream: 'reports', limits: ['parallel'] },
      { match: { path: '/free' }, respond: { status: 204 }, limits: ['parallel'] },
      { respond: { status: 204 }, limits: ['monthly'] },
    ],
    limits: {
      monthly: { key: 'header:x-api-key', rate: `${LIMIT}/1mo`, calendar: MID_MONTH },
      parallel: { key: 'header:x-api-key', algorithm: 'concurrency', max: 10 },
    },
  });
}

async function spend({ port }: RunningApp, path = '/'): Promise<void> {
  const reply = await request({ port, path, headers: { 'x-api-key': 'a' } });
  assert.equal(reply.status, 204);
}

/** Resolves with the units of the counter in Redis, or undefined while Redis is unavailable. */
async function countedUnits({ adminPort }: RunningApp): Promise<number | undefined> {
  const reply = await request({ port: adminPort, path: '/v1/limits/monthly/keys/a' });
  const remaining = /"remaining":(\d+)/.exec(reply.text())?.[1];
  return remaining === undefined ? undefined : LIMIT - Number(remaining);
}

async function hasCompleteUsage({ adminPort }: RunningApp, units: number): Promise<boolean> {
  const reply = await request({ port: adminPort, path: '/v1/limits/monthly/usage' });
  if (reply.status !== 200) return false;
  const { usage, incompleteSince } = reply.json() as Usage;
  return usage[0]?.units === units && incompleteSince === undefined;
}

/** Starts a request that holds a permit until the result is disposed of. */
async function holdPermit({ port }: RunningApp, upstream: Upstream): Promise<AsyncDisposable> {
  const connection = await HttpConnection.open(port);
  connection.write(formatRequest({ port, path: '/report', headers: { 'x-api-key': 'a' } }));
  await eventually('the request is running', () => upstream.requests === 1);
  return connection;
}

/** Sends requests that need a permit, and are not billed, until `work` has ended. */
async function underTraffic(app: RunningApp, work: () => Promise<void>): Promise<void> {
  let isDone = false;
  const send = async (): Promise<void> => {
    while (!isDone) {
      await spend(app, '/free');
      await sleep(TRAFFIC_PAUSE_MS);
    }
  };
  const worked = work().finally(() => {
    isDone = true;
  });
  await Promise.all([worked, send()]);
}

/**
 * Lets two instances count requests right before and after the event, while one of them holds a
 * permit. Unless the event closes connections, Redis must decide on every request.
 */
async function assertHarmless(
  redis: object,
  event: () => Promise<unknown>,
  { closesConnections = false } = {},
): Promise<void> {
  await using upstream = await startUpstream(() => {});
  await using first = await start(redis, upstream);
  await using second = await start(redis, upstream);
  await using _permit = await holdPermit(first, upstream);
  const apps = [first, second];
  const untilComplete = async (units: number): Promise<void> => {
    for (const app of apps) {
      await eventually(`${units} units are billed`, () => hasCompleteUsage(app, units));
    }
  };

  for (const app of apps) await spend(app);
  await untilComplete(2);
  for (const app of apps) await spend(app);
  await underTraffic(first, async () => {
    await event();
    await untilComplete(4);
    for (const app of apps) await spend(app);
    await untilComplete(6);
  });
  await eventually('6 units are counted', async () => (await countedUnits(first)) === 6);

  for (const app of apps) {
    const metrics = await request({ port: app.adminPort, path: '/metrics' });
    assert.doesNotMatch(metrics.text(), SIGNS_OF_LOSS);
    if (!closesConnections) assert.doesNotMatch(metrics.text(), FALLBACKS);
    const alarms = logLines(app).filter(({ msg }) => /restoring|incomplete/.test(String(msg)));
    assert.deepEqual(alarms, []);
  }
}

function clusterSettings({ nodes }: RedisCluster): object {
  return { cluster: nodes.map(({ url }) => url) };
}

async function hasRole(node: Redis, role: 'master' | 'slave'): Promise<boolean> {
  return (await node.cli('ROLE')).startsWith(role);
}

describe('no loss is suspected', () => {
  it('after BGSAVE', async () => {
    await using redis = await startRedis();
    await assertHarmless({ url: redis.url }, () => redis.cli('BGSAVE'));
  });

  it('after a stall', async () => {
    await using redis = await startRedis();
    await assertHarmless({ url: redis.url }, async () => {
      redis.freeze();
      await sleep(STALL_MS);
      redis.thaw();
    });
  });

  it('after a reconnect, when all keys but watermarks, counters and usage have expired', async () => {
    await using redis = await startRedis();
    const reconnect = async (): Promise<void> => {
      const keys = (await redis.cli('KEYS', '*')).split('\n');
      await redis.cli('DEL', ...keys.filter((key) => !/:(watermarks|c:|usage)/.test(key)));
      await redis.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    };
    await assertHarmless({ url: redis.url }, reconnect, { closesConnections: true });
  });

  it('after a clean restart with AOF', async () => {
    await using redis = await startRedis({ args: ['--appendonly', 'yes'] });
    const restart = async (): Promise<void> => {
      await redis.cli('SHUTDOWN').catch(() => {});
      await redis.restart();
    };
    await assertHarmless({ url: redis.url }, restart, { closesConnections: true });
  });

  it('after CLUSTER FAILOVER of every primary', async () => {
    await using cluster = await startRedisCluster();
    const replicas: Redis[] = [];
    for (const node of cluster.nodes) if (await hasRole(node, 'slave')) replicas.push(node);

    await assertHarmless(clusterSettings(cluster), async () => {
      for (const replica of replicas) {
        await cluster.startFailover(replica);
        await eventually('the replica is promoted', () => hasRole(replica, 'master'));
      }
    });
  });

  it('after a resharding that moves the permits to a new node', async () => {
    await using cluster = await startRedisCluster({ replicas: 0, empty: 1 });
    const newNode = cluster.nodes.at(-1);
    assert.ok(newNode);

    await assertHarmless(clusterSettings(cluster), async () => {
      const replies = await cluster.onPrimaries('KEYS', '*:c:parallel:*');
      const key = replies.find((reply) => reply !== '');
      assert.ok(key);
      await cluster.reshard([hashSlot(key)], newNode);
    });
  });

  it('after a resharding that moves the usage', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const owner = await cluster.primaryOf(FLEET_KEY);
    const successor = cluster.nodes.find((node) => node !== owner);
    assert.ok(successor);

    await assertHarmless(clusterSettings(cluster), () =>
      cluster.reshard([hashSlot(FLEET_KEY)], successor),
    );
  });
});
