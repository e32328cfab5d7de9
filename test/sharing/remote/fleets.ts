/** Instances in the test process that keep their counters in Redis or at leaders. */
import assert from 'node:assert/strict';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

export const STORES = ['one Redis', 'three shards', 'leaders'] as const;
export type StoreName = (typeof STORES)[number];

export interface PairWithStore extends AsyncDisposable {
  readonly apps: readonly [RunningApp, RunningApp];
}

const LOG = { level: 'error', access: 'off' };
const PARTITIONS = 64;

/** Starts a store, and two instances with this configuration that use it. */
export async function startPairWithStore(store: StoreName, config: object): Promise<PairWithStore> {
  await using stack = new AsyncDisposableStack();
  const settings = await startStore(store, stack);
  const start = async (own: object): Promise<RunningApp> =>
    stack.use(await startInProcess({ log: LOG, ...own, ...config }));
  const apps = await Promise.all([start(settings[0]), start(settings[1])]);
  if (store === 'leaders') await eventually('both instances lead', () => leadTogether(apps));

  const started = stack.move();
  return { apps, [Symbol.asyncDispose]: () => started.disposeAsync() };
}

/** Starts one instance with this configuration on a cluster that the test controls. */
export function startInProcessOn(cluster: RedisCluster, config: object): Promise<RunningApp> {
  return startInProcess({ log: LOG, ...clusterSettings(cluster), ...config });
}

function clusterSettings({ nodes }: RedisCluster): object {
  return { redis: { cluster: nodes.map(({ url }) => url), timeout: PATIENCE } };
}

/** Starts the servers of a store, and returns the settings of each instance. */
async function startStore(
  store: StoreName,
  stack: AsyncDisposableStack,
): Promise<[object, object]> {
  switch (store) {
    case 'one Redis': {
      const settings = { redis: { url: stack.use(await startRedis()).url, timeout: PATIENCE } };
      return [settings, settings];
    }
    case 'three shards': {
      const settings = clusterSettings(stack.use(await startRedisCluster({ replicas: 0 })));
      return [settings, settings];
    }
    case 'leaders': {
      const first = `127.0.0.1:${await freePort()}`;
      const second = `127.0.0.1:${await freePort()}`;
      const peers = {
        secret: 'a secret of these tests',
        discovery: { hosts: [first, second] },
        timeout: PATIENCE,
      };
      return [{ peers: { ...peers, listen: first } }, { peers: { ...peers, listen: second } }];
    }
  }
}

async function leadTogether(apps: readonly RunningApp[]): Promise<boolean> {
  const [first = 0, second = 0] = await Promise.all(
    apps.map(({ adminUrl }) => metric(adminUrl, /^sluice_leader_partitions/)),
  );
  return first > 0 && second > 0 && first + second === PARTITIONS;
}

/** Returns the units or permits that a key uses in the store, for each rate of a limit. */
async function usedBy(app: RunningApp, limit: string, key: string): Promise<number[]> {
  const response = await fetch(`${app.adminUrl}/v1/limits/${limit}/keys/${key}`);
  const text = await response.text();
  assert.equal(response.status, 200, text);
  const { counters }: { counters: { limit: number; remaining: number }[] } = JSON.parse(text);
  return counters.map((counter) => counter.limit - counter.remaining);
}

/** Waits until a key uses these units of each limit, since no response waits for a refund. */
export async function untilUsed(
  app: RunningApp,
  key: string,
  expected: Readonly<Record<string, readonly number[]>>,
): Promise<void> {
  await eventually(`the counters of ${key} are exact`, async () => {
    const used: Record<string, readonly number[]> = {};
    for (const limit of Object.keys(expected)) used[limit] = await usedBy(app, limit, key);
    assert.deepEqual(used, expected);
    return true;
  });
}
