/** What happens to the release during a soak test, and the setup in which it happens. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'yaml';
import { parseDuration } from '../../../src/base/units.ts';
import { DEPLOY, Guide, REDIS } from '../guide.ts';
import type { Release } from '../release.ts';
import {
  freezeRedis,
  hasFailedOver,
  readRedisNodes,
  scale,
  startRedisCluster,
  waitForAnswer,
  waitForPods,
  waitForRedis,
  waitForRedisPods,
  waitForTraffic,
} from '../steps.ts';
import { waitUntil } from '../wait.ts';
import type { Counts, Period } from './judge.ts';
import type { Prometheus } from './prometheus.ts';

export const ROUTE = 'soak';
export const PODS = 3;
export const WINDOW_MS = 60_000;

const README = parse(new Guide('README.md').block('per-address:'));

function countOf(limit: string): number {
  const [count, window = ''] = README.limits[limit].rate.split('/');
  assert.equal(parseDuration(window), WINDOW_MS, `the window of ${limit} in the README`);
  return Number(count);
}

const LIMITS: Counts = { key: countOf('per-key'), address: countOf('per-address') };
/** The clients that exceed the limits of the README also exceed these limits. */
const RAISED: Counts = {
  key: Math.round(1.5 * LIMITS.key),
  address: Math.round(1.1 * LIMITS.address),
};

/** What the judge must know about a period. */
export type Rules = Omit<Period, 'name' | 'startedAt'>;

export interface SoakEvent {
  readonly name: string;
  /** How the event changes the rules that hold before it. */
  readonly rules?: Partial<Rules>;
  /** Resolves when the event can no longer affect a request. */
  run(): Promise<void>;
}

/** The recommended setup: the chart, the guide's Redis Cluster, and the README's two limits. */
export class Fleet {
  readonly #release: Release;
  readonly #prometheus: Prometheus;
  #workers = 1;
  #limits = LIMITS;

  constructor(release: Release, prometheus: Prometheus) {
    this.#release = release;
    this.#prometheus = prometheus;
  }

  /** The rules that hold while no event is running. */
  get rules(): Rules {
    return { lowest: this.#limits, highest: this.#limits };
  }

  async install(): Promise<void> {
    // Without a CPU request, the sender would starve whenever pods start on the same node.
    await this.#release.startUpstream(1);
    await startRedisCluster(this.#release);
    await this.#apply('helm install');
    await waitForAnswer(this.#release);
    await waitForRedis(this.#release);
    await waitForRedisPods(this.#release);
  }

  /** Returns each event once. Rounds count from 0, and alternate between two workers and one. */
  planRound(round: number): SoakEvent[] {
    const release = this.#release;
    const workers = round % 2 === 0 ? 2 : 1;
    const changingLimits = { lowest: LIMITS, highest: RAISED };
    return [
      {
        name: `rollout to workers: ${workers}`,
        run: async () => {
          this.#workers = workers;
          await this.#apply('helm upgrade');
        },
      },
      {
        name: `scale out to ${PODS + 2} pods`,
        run: async () => {
          await scale(release, PODS + 2);
          await waitForTraffic(release, PODS + 2);
        },
      },
      { name: `scale in to ${PODS} pods`, run: () => scale(release, PODS) },
      {
        name: 'delete a gateway pod',
        run: async () => {
          const [pod] = await release.pods();
          await release.sandbox.run(`kubectl delete pod ${pod}`);
          await waitForPods(release, PODS);
        },
      },
      { name: 'raise the limits', rules: changingLimits, run: () => this.#changeLimits(RAISED) },
      {
        name: 'planned failovers (Redis rollout)',
        run: async () => {
          await release.sandbox.run('kubectl rollout restart statefulset/redis');
          await waitForRedisPods(release);
        },
      },
      {
        name: 'lower the limits',
        rules: changingLimits,
        run: async () => {
          await this.#changeLimits(LIMITS);
          await sleep(WINDOW_MS);
        },
      },
      {
        name: 'unplanned failover',
        // In Redis, each worker appears as a separate instance.
        rules: { instancesInOutage: PODS * workers },
        run: async () => {
          await this.#crashPrimary(round);
          await sleep(WINDOW_MS);
        },
      },
    ];
  }

  /** Saves the current values, and runs a command of the Kubernetes guide with them. */
  async #apply(command: string): Promise<void> {
    const { sandbox } = this.#release;
    const proxy = await sandbox.run(`kubectl get pod orders -o 'jsonpath={.status.podIP}'`);
    const values = REDIS.values();
    this.#release.saveValues({
      ...values,
      replicaCount: PODS,
      config: {
        ...values.config,
        workers: this.#workers,
        trustedProxies: [proxy],
        routes: [
          { ...README.routes[0], name: ROUTE, match: { path: `/${ROUTE}` }, upstream: 'orders' },
        ],
        limits: {
          'per-key': { ...README.limits['per-key'], rate: `${this.#limits.key}/1m` },
          'per-address': { ...README.limits['per-address'], rate: `${this.#limits.address}/1m` },
        },
      },
    });
    // The network policy would shut out Prometheus, which runs outside of the cluster.
    await sandbox.run(`${DEPLOY.block(command)} --set networkPolicy.enabled=false`);
    await waitForPods(this.#release, PODS);
  }

  /** Changes the limits, and waits until the running pods have reloaded their configuration. */
  async #changeLimits(limits: Counts): Promise<void> {
    const readReloads = () => {
      return this.#prometheus.queryBy('pod', 'sluice_config_reloads_total{result="success"}');
    };
    const pods = await this.#release.pods();
    const before = await readReloads();
    this.#limits = limits;
    await this.#apply('helm upgrade');
    await waitUntil('all pods have reloaded their configuration', async () => {
      const after = await readReloads();
      return pods.every((pod) => (after.get(pod) ?? 0) > (before.get(pod) ?? 0));
    });
  }

  /** Freezes a primary until its replica has taken over, and then kills and replaces its pod. */
  async #crashPrimary(round: number): Promise<void> {
    const release = this.#release;
    // redis-0 is spared, because it reports the state of the cluster.
    const primaries = await release.sandbox.run(`for pod in redis-{1..5}; do
      if kubectl exec $pod -- redis-cli info replication | grep -q role:master; then echo $pod; fi
    done`);
    const candidates = primaries.split('\n');
    const pod = candidates[round % candidates.length];
    assert.ok(pod, 'Redis has no primary');

    await freezeRedis(release, pod);
    await waitUntil(`the replica of ${pod} has taken over`, async () => {
      return (await readRedisNodes(release)).some(hasFailedOver);
    });
    await release.sandbox.run(`kubectl delete pod ${pod} --grace-period 1 --wait=false`);
    await waitUntil(`${pod} is back as a replica`, async () => {
      const nodes = await readRedisNodes(release);
      return nodes.filter((node) => /slave .* connected$/.test(node)).length === 3;
    });
    await waitForRedisPods(release);
  }
}
