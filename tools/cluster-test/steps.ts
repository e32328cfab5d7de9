/** The operations on the cluster that the cases and the soak test share. */
import assert from 'node:assert/strict';
import type { Values } from '../../test/support/docs/main-path.ts';
import { DEPLOY, REDIS } from './guide.ts';
import type { Release } from './release.ts';
import { Terminal } from './terminal.ts';
import { createRedisVolumes, hasDefaultStorageClass } from './volumes.ts';
import { waitUntil } from './wait.ts';

/** Waits until Sluice has exactly `count` pods, all of them ready. */
export async function waitForPods(release: Release, count: number): Promise<void> {
  await waitUntil(`Sluice has ${count} ready pods`, async () => {
    const states = await release.pods('.status.conditions[?(@.type=="Ready")].status');
    return states.length === count && states.every((state) => state === 'True');
  });
}

export async function waitForAnswer(release: Release): Promise<void> {
  await waitUntil('the service answers with 200', async () => {
    return (await release.send('/unlimited', { finalRequests: 1 }))[200] === 1;
  });
}

export async function scale(release: Release, count: number): Promise<void> {
  // Helm 4 refuses to upgrade a field that another manager has changed.
  const patch = JSON.stringify({ spec: { replicas: count } });
  await release.sandbox.run('kubectl patch deployment sluice --field-manager helm -p "$1"', [
    patch,
  ]);
  await waitForPods(release, count);
}

/** Waits until `count` pods of Sluice have answered a request. */
export async function waitForTraffic(release: Release, count: number): Promise<void> {
  await waitUntil(`${count} pods have traffic`, async () => {
    return (await release.countPodsWithTraffic()) === count;
  });
}

/** Starts the Redis Cluster example with the commands of its guide. */
export async function startRedisCluster({ sandbox }: Release): Promise<void> {
  // A new namespace accepts pods only once it has its service account.
  await sandbox.run(
    'until kubectl get serviceaccount default || ((SECONDS > 30)); do sleep 1; done',
  );
  if (!(await hasDefaultStorageClass(sandbox))) await createRedisVolumes(sandbox);

  const output = await sandbox.run(REDIS.block('kubectl apply'));
  assert.match(output, /All 16384 slots covered/);
}

/** Installs the chart as its guide does, and waits until it works, without sending a request. */
export async function install(release: Release, values: Values): Promise<void> {
  const { sandbox } = release;
  release.saveValues(values);
  await sandbox.run(DEPLOY.block('helm install'));
  await new Terminal(sandbox).waitFor(DEPLOY.block('sluice status'));

  const connect = `net.connect(80, 'sluice', () => process.exit())`;
  await waitUntil('the service accepts connections', () => {
    return sandbox.run('kubectl exec shop -- node -e "$1"', [connect]).then(
      () => true,
      () => false,
    );
  });
}

/** Waits until every pod of Sluice can reach every primary of Redis. Needs the test routes. */
export async function waitForRedis(release: Release): Promise<void> {
  for (const ip of await release.pods('.status.podIP')) {
    await waitUntil(`Redis decides the requests to ${ip}`, async () => {
      const keys = Array.from({ length: 30 }, () => crypto.randomUUID());
      const traffic = { url: `http://${ip}:8080/quota`, keys, finalRequests: keys.length };
      return (await release.send('/quota', traffic))[200] === keys.length;
    });
  }
}

/** Deletes all pods of the Redis Cluster at once, and waits until they are gone. */
export async function replaceRedisPods({ sandbox }: Release): Promise<void> {
  const readUids = async (): Promise<string[]> => {
    const script = `kubectl get pods -l app=redis -o jsonpath='{.items[*].metadata.uid}'`;
    return (await sandbox.run(script)).split(' ');
  };
  const oldUids = await readUids();

  // kubectl 1.34 can take a new pod of a StatefulSet for the deleted one, and then waits forever:
  // https://github.com/kubernetes/kubernetes/issues/135562
  await sandbox.run('kubectl delete pods -l app=redis --wait=false');
  await waitUntil('the old pods of Redis are gone', async () => {
    return (await readUids()).every((uid) => !oldUids.includes(uid));
  });
}

/** Returns the lines of CLUSTER NODES, as `pod` sees them. */
export async function readRedisNodes({ sandbox }: Release, pod = 'redis-0'): Promise<string[]> {
  return (await sandbox.run(`kubectl exec ${pod} -- redis-cli cluster nodes`)).split('\n');
}

/** Waits until all pods of the Redis Cluster are ready, and have the latest template. */
export async function waitForRedisPods({ sandbox }: Release): Promise<void> {
  await sandbox.run('kubectl rollout status statefulset/redis --timeout 5m');
}

/** Freezes Redis with an endless script, so that it cannot hand over or write its files again. */
export async function freezeRedis({ sandbox }: Release, pod: string): Promise<void> {
  const freeze = `redis-cli config set busy-reply-threshold 600000
    redis-cli eval 'while true do end' 0 >/dev/null 2>&1 &
    sleep 1`;
  await sandbox.run('kubectl exec "$1" -- sh -c "$2"', [pod, freeze]);
}

/** Returns whether a line of CLUSTER NODES shows a node that has failed and has no slots. */
export function hasFailedOver(node: string): boolean {
  return / \S+,fail\b.*connected$/.test(node);
}
