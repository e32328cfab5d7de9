/** The cases of the cluster test. Each one continues with the release of the one before. */
import assert from 'node:assert/strict';
import { VALUES } from '../../test/support/docs/main-path.ts';
import type { Case } from './case.ts';
import { GATEWAY_CASES } from './gateway-cases.ts';
import { DEPLOY, REDIS, ROTATE } from './guide.ts';
import {
  deployOnKubernetes,
  makeRedisHighlyAvailable,
  monitorSluice,
  rollOutALimit,
} from './main-path.ts';
import type { Release } from './release.ts';
import { GATEWAYS, QUOTA_PER_KEY } from './release.ts';
import {
  freezeRedis,
  hasFailedOver,
  readRedisNodes,
  replaceRedisPods,
  scale,
  waitForAnswer,
  waitForPods,
  waitForRedis,
  waitForRedisPods,
  waitForTraffic,
} from './steps.ts';
import { waitUntil } from './wait.ts';

const KEYS = 10;
const QUOTA = KEYS * QUOTA_PER_KEY;
const PRINT_METRICS = `console.log(await (await fetch('http://127.0.0.1:9088/metrics')).text())`;

const keysOf = (prefix: string): string[] => Array.from({ length: KEYS }, (_, i) => prefix + i);
const show = JSON.stringify;

function pageCase(title: string, follow: (release: Release) => Promise<void>): Case {
  return {
    name: `the guide "${title}"`,
    expected: 'each check prints what the guide shows',
    async run(release) {
      await follow(release);
      return 'all checks passed';
    },
  };
}

export const CASES: readonly Case[] = [
  pageCase('Make Redis highly available', makeRedisHighlyAvailable),
  pageCase('Deploy on Kubernetes', deployOnKubernetes),
  pageCase('Monitor Sluice', monitorSluice),
  pageCase('Roll out a limit', rollOutALimit),
  ...GATEWAY_CASES,
  {
    name: 'helm test',
    expected: 'it fails after an upgrade to a wrong upstream, and passes after a rollback',
    async run(release) {
      const { sandbox } = release;
      release.saveWithTestRoutes(VALUES.installed);
      await sandbox.run(DEPLOY.block('helm upgrade'));

      const change = `--set 'config.upstreams.shop.servers={http://shpo.cluster.local:3000}'`;
      await sandbox.run(`${DEPLOY.block('helm upgrade')} ${change}`);
      await assert.rejects(sandbox.run(DEPLOY.block('helm test')), /\b50[234]\b/);

      await sandbox.run('helm rollback sluice --wait');
      await waitForPods(release, 2);
      await waitForAnswer(release);
      await sandbox.run(DEPLOY.block('helm test'));
      return 'failed with 5xx, then passed';
    },
  },
  {
    name: 'a rollout under load, from Redis to peers',
    expected: 'all pods are replaced, and at least 200 requests all get 200',
    async run(release) {
      const oldPods = await release.pods();
      const { redis: _, ...withoutRedis } = VALUES.installed.config;
      release.saveWithTestRoutes({ config: withoutRedis });
      const rollOut = async (): Promise<void> => {
        // The next case needs this setting.
        const change = '--set config.server.maxConnectionAge=5s';
        await release.sandbox.run(`${DEPLOY.block('helm upgrade')} ${change}`);
        await waitUntil('the old pods are gone', async () => {
          return (await release.pods()).every((pod) => !oldPods.includes(pod));
        });
      };

      const counts = await release.send('/unlimited', { perSecond: 50 }, rollOut());
      assert.deepEqual(Object.keys(counts), ['200'], show(counts));
      assert.ok((counts[200] ?? 0) >= 200, show(counts));
      return show(counts);
    },
  },
  {
    name: 'scaling from 2 to 4 pods and back, with connections that stay open',
    expected: `the new pods get traffic, and exactly ${QUOTA} requests of a quota of ${QUOTA} pass`,
    async run(release) {
      const scaleOutAndIn = async (): Promise<void> => {
        await scale(release, 4);
        await waitForTraffic(release, 4);
        await scale(release, 2);
      };

      const traffic = { keys: keysOf('scaling'), perSecond: 10, finalRequests: QUOTA };
      const counts = await release.send('/quota', traffic, scaleOutAndIn());
      assert.deepEqual(Object.keys(counts), ['200', '429'], show(counts));
      assert.equal(counts[200], QUOTA, show(counts));
      return `traffic on 4 pods, ${show(counts)}`;
    },
  },
  {
    name: 'an upgrade with a wrong Redis password',
    expected: 'Helm fails and rolls back, and the old pods restart and answer with 200',
    async run(release) {
      const { sandbox } = release;
      const oldPods = await release.pods();
      release.saveWithTestRoutes({ config: VALUES.installed.config });
      const change = '--set secrets.redisPassword=wrong --timeout 25s';
      await assert.rejects(sandbox.run(`${DEPLOY.block('helm upgrade')} ${change}`), /rolled back/);
      await waitForPods(release, 2);
      assert.deepEqual(await release.pods(), oldPods);

      // The end of the container can also end the command that has caused it.
      for (const pod of oldPods) {
        await sandbox.run(`kubectl exec ${pod} -- node -e 'process.kill(1)' || true`);
      }
      await sandbox.run(`kubectl wait pods ${GATEWAYS} --timeout 2m \
        --for 'jsonpath={.status.containerStatuses[0].restartCount}=1'`);
      await waitForPods(release, 2);
      await waitForAnswer(release);
      return 'rolled back, and 2 restarted pods are ready';
    },
  },
  {
    name: 'limits in the Redis Cluster example',
    expected: `exactly ${QUOTA} requests pass, half of them after all Redis pods are replaced`,
    async run(release) {
      release.saveWithTestRoutes(VALUES.installed);
      await release.sandbox.run(DEPLOY.block('helm upgrade'));
      await waitForPods(release, 2);
      await waitForRedis(release);
      const keys = keysOf('redis');
      const before = await release.send('/quota', { keys, finalRequests: QUOTA / 2 });
      assert.deepEqual(before, { 200: QUOTA / 2 });

      const deletedAt = Date.now();
      await replaceRedisPods(release);
      await waitForRedis(release);
      const outageSeconds = Math.round((Date.now() - deletedAt) / 1000);

      const after = await release.send('/quota', { keys, finalRequests: QUOTA });
      assert.deepEqual(after, { 200: QUOTA / 2, 429: QUOTA / 2 });
      return `${show(before)}, an outage of ${outageSeconds} s, then ${show(after)}`;
    },
  },
  {
    name: 'a new Redis password, with rollouts of Sluice and of Redis under load',
    expected: 'Redis decides at least 200 requests, and none fails',
    async run(release) {
      await waitForRedisPods(release);
      const rollOut = async (): Promise<void> => {
        await release.sandbox.run(ROTATE.block('kubectl patch secret'));
        await waitForPods(release, 2);
        await release.sandbox.run(ROTATE.block('statefulset/redis'));
      };

      // With so many keys, every primary gets requests, and no key reaches its quota.
      const keys = Array.from({ length: 500 }, (_, i) => `rollout${i}`);
      const counts = await release.send('/quota', { keys, perSecond: 50 }, rollOut());
      assert.deepEqual(Object.keys(counts), ['200'], show(counts));
      assert.ok((counts[200] ?? 0) >= 200, show(counts));
      return show(counts);
    },
  },
  {
    name: 'a node of the Redis Cluster example that has lost its volume',
    expected: 'it is not ready until the steps of the guide make it a replica',
    async run(release) {
      const { sandbox } = release;
      const failedId = await sandbox.run('kubectl exec redis-3 -- redis-cli cluster myid');
      await freezeRedis(release, 'redis-3');
      await sandbox.run(`kubectl exec redis-3 -- sh -c 'rm -r /data/*'`);
      await sandbox.run('kubectl delete pod redis-3 --grace-period 1 --wait=false');

      await waitUntil('the empty node has joined, and the failed one has no slots', async () => {
        const nodes = await readRedisNodes(release);
        return (
          nodes.some(hasFailedOver) && nodes.some((node) => / master .* connected$/.test(node))
        );
      });
      await sandbox.run('kubectl wait pod/redis-3 --for condition=Ready=false --timeout 1m');

      const nodes = await readRedisNodes(release);
      const replicas = nodes.filter((node) => /slave /.test(node));
      const primaryId = nodes
        .filter((node) => / connected \d/.test(node))
        .map((node) => node.slice(0, node.indexOf(' ')))
        .find((id) => !replicas.some((replica) => replica.includes(id)));
      assert.ok(primaryId, nodes.join('\n'));
      const steps = `PRIMARY_ID=$1 FAILED_ID=$2\n${REDIS.block('cluster replicate')}`;
      await sandbox.run(steps, [primaryId, failedId]);

      await waitForRedisPods(release);
      const repaired = await readRedisNodes(release);
      assert.equal(repaired.length, 6, repaired.join('\n'));
      assert.equal(repaired.filter((node) => /slave /.test(node)).length, 3, repaired.join('\n'));
      return '6 ready nodes, 3 of them replicas';
    },
  },
  {
    // kubectl apply merges the ports of a container by their number, as Helm 3 does.
    name: 'an upgrade with kubectl apply that first adds peers, in a second release',
    expected: `the peers have TCP and UDP endpoints, and exactly ${QUOTA} requests pass`,
    async run(release) {
      const { sandbox } = release;
      const apply = async (sharing: object): Promise<void> => {
        const quota = { key: 'header:x-api-key', rate: `${QUOTA_PER_KEY}/1d`, ...sharing };
        const routes = [{ name: 'all', respond: { body: 'ok' }, limits: ['quota'] }];
        const persistence = { enabled: false };
        release.saveValues({ persistence, config: { routes, limits: { quota } } });
        await sandbox.run(`
          helm template applied helm/sluice -f values.yaml --set httpRoute.enabled=false \
            --no-hooks | kubectl apply -f -
          kubectl rollout status deployment/applied-sluice --timeout 2m`);
      };
      await apply({ sharing: 'local' });
      await apply({ sharing: 'random-leaders', onFailure: 'deny' });

      const ports = await sandbox.run(`kubectl get endpointslices \
        -l kubernetes.io/service-name=applied-sluice-peers \
        -o jsonpath='{range .items[*].ports[*]}{.protocol}/{.port} {end}'`);
      assert.deepEqual(new Set(ports.split(' ')), new Set(['TCP/7946', 'UDP/7946']));

      await waitUntil('only the two new pods are left, and each has found the other', async () => {
        const counts = await sandbox.run(
          `
          for pod in $(kubectl get pods -l app.kubernetes.io/instance=applied -o name); do
            kubectl exec "$pod" -- node -e "$1" | grep -cx 'sluice_peers{state="alive"} 1' || true
          done`,
          [PRINT_METRICS],
        );
        return counts === '1\n1';
      });

      // Pods that count alone would allow the quota twice.
      const traffic = { url: 'http://applied-sluice', keys: keysOf('applied'), concurrency: KEYS };
      const counts = await release.send('/', { ...traffic, finalRequests: 2 * QUOTA });
      assert.deepEqual(counts, { 200: QUOTA, 429: QUOTA });
      return `${ports}, ${show(counts)}`;
    },
  },
];
