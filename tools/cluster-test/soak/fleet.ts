/** What happens to the release during a soak test, and the setup in which it happens. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseDuration } from '../../../src/base/units.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Values } from '../../../test/support/docs/main-path.ts';
import { mergeValues, RECOMMENDED } from '../../../test/support/docs/main-path.ts';
import { DEPLOY } from '../guide.ts';
import type { Release } from '../release.ts';
import { CLIENT_POD } from '../release.ts';
import {
  freezeRedis,
  hasFailedOver,
  install,
  readRedisNodes,
  scale,
  startRedisCluster,
  waitForPods,
  waitForRedisPods,
  waitForTraffic,
} from '../steps.ts';
import { waitUntil } from '../wait.ts';
import type { Counts, Period } from './findings.ts';
import type { Prometheus } from './prometheus.ts';
import { ONE_CONNECTION_KEY } from './traffic.ts';

export const ROUTE = RECOMMENDED.config.routes[0]?.name ?? assert.fail('the route has no name');
const PODS = RECOMMENDED.replicaCount ?? assert.fail('the example has no replicaCount');
export const WINDOW_MS = 60_000;

function countOf(limit: string): number {
  const [count, window = ''] = RECOMMENDED.config.limits[limit]?.rate.split('/') ?? [];
  assert.equal(parseDuration(window), WINDOW_MS, `the window of ${limit} in the example`);
  return Number(count);
}

const LIMITS: Counts = { key: countOf('per-key'), address: countOf('per-address') };
/** The clients that exceed the limits of the example also exceed these limits. */
const RAISED: Counts = {
  key: Math.round(1.5 * LIMITS.key),
  address: Math.round(1.1 * LIMITS.address),
};

const CUSTOMERS = 50_000;
const REGISTER_CUSTOMERS = readFileSync(join(import.meta.dirname, 'register-customers.ts'), 'utf8');
/** This sorted set has exactly one member for each customer. `shop` is the example's key prefix. */
const CUSTOMERS_KEY = redisKeys('shop').records;

/** What the analysis must know about a period. */
export type Rules = Omit<Period, 'name' | 'startedAt'>;

export interface SoakEvent {
  readonly name: string;
  /** How the event changes the rules that hold before it. */
  readonly rules?: Partial<Rules>;
  /** Resolves when the event can no longer affect a request. */
  run(): Promise<void>;
}

/** The recommended setup: the chart with recommended-values.yaml, and the guide's Redis Cluster. */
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
    await startRedisCluster(this.#release);
    // Without a CPU request, the sender would starve whenever pods start on the same node.
    await this.#release.startUpstream(1);
    await install(this.#release, await this.#readValues());
    await waitForRedisPods(this.#release);

    const register = 'kubectl exec deploy/sluice -- node --input-type=module-typescript -e "$@"';
    await this.#release.sandbox.run(register, [REGISTER_CUSTOMERS, String(CUSTOMERS)]);
  }

  /** Returns each event once. The first event gives each pod this number of workers. */
  planRound(workers: number): SoakEvent[] {
    const release = this.#release;
    const changingLimits = { lowest: LIMITS, highest: RAISED };
    return [
      { name: `rollout (workers: ${workers})`, run: () => this.#rollOut(workers) },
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
        rules: { hasOutage: true },
        run: async () => {
          await this.#crashPrimary();
          await sleep(WINDOW_MS);
        },
      },
      {
        name: 'a primary restarts empty',
        rules: { hasOutage: true },
        run: async () => {
          await this.#restartPrimaryEmpty();
          await sleep(WINDOW_MS);
        },
      },
    ];
  }

  /** Returns the example, with the test's addresses and log, and with what events have changed. */
  async #readValues(): Promise<Values> {
    const { sandbox } = this.#release;
    const proxy = await sandbox.run(`kubectl get pod shop -o 'jsonpath={.status.podIP}'`);
    return mergeValues(RECOMMENDED, {
      networkPolicy: {
        from: [CLIENT_POD],
        // The block admits Prometheus, which runs outside of the cluster.
        adminFrom: [CLIENT_POD, { ipBlock: { cidr: '0.0.0.0/0' } }],
      },
      config: {
        trustedProxies: [proxy],
        log: { access: 0 },
        // One worker is the chart's default.
        ...(this.#workers > 1 && { workers: this.#workers }),
        limits: {
          'per-key': { rate: `${this.#limits.key}/1m` },
          'per-address': { rate: `${this.#limits.address}/1m` },
        },
      },
    });
  }

  async #upgrade(): Promise<void> {
    this.#release.saveValues(await this.#readValues());
    await this.#release.sandbox.run(DEPLOY.block('helm upgrade'));
    await waitForPods(this.#release, PODS);
  }

  /** Replaces all pods with pods that have this number of workers. */
  async #rollOut(workers: number): Promise<void> {
    if (workers !== this.#workers) {
      this.#workers = workers;
      await this.#upgrade();
      return;
    }

    await this.#release.sandbox.run(`kubectl rollout restart deployment/sluice
      kubectl rollout status deployment/sluice --timeout 5m`);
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
    await this.#upgrade();
    await waitUntil('all pods have reloaded their configuration', async () => {
      const after = await readReloads();
      return pods.every((pod) => (after.get(pod) ?? 0) > (before.get(pod) ?? 0));
    });
  }

  /** Returns the pod of the primary that has the Redis key with this pattern. */
  async #findPrimaryOf(pattern: string): Promise<string> {
    const script = `for pod in redis-{0..5}; do
      kubectl exec $pod -- redis-cli info replication | grep -q role:master || continue
      if kubectl exec $pod -- redis-cli --scan --pattern "$1" | grep -q .; then echo $pod; fi
    done`;
    const pod = await this.#release.sandbox.run(script, [pattern]);
    assert.match(pod, /^redis-\d$/, `exactly one primary must have ${pattern}`);
    return pod;
  }

  /**
   * Freezes a primary until its replica has taken over, and then kills and replaces its pod. It
   * picks the primary of the client on one connection, because an outage hits that client hardest.
   */
  async #crashPrimary(): Promise<void> {
    const release = this.#release;
    const pod = await this.#findPrimaryOf(`*:c:per-key:*${hashText(ONE_CONNECTION_KEY)}*`);
    const healthyPod = pod === 'redis-0' ? 'redis-1' : 'redis-0';

    await freezeRedis(release, pod);
    await waitUntil(`the replica of ${pod} has taken over`, async () => {
      return (await readRedisNodes(release, healthyPod)).some(hasFailedOver);
    });
    await release.sandbox.run(`kubectl delete pod ${pod} --grace-period 1 --wait=false`);
    await waitUntil(`${pod} is back as a replica`, async () => {
      const nodes = await readRedisNodes(release, healthyPod);
      return nodes.filter((node) => /slave .* connected$/.test(node)).length === 3;
    });
    await waitForRedisPods(release);
  }

  /**
   * Restarts a primary without its data, before its replica takes over, so that both are empty. It
   * picks the primary that has the customers, which the instances must then write back.
   */
  async #restartPrimaryEmpty(): Promise<void> {
    const { sandbox } = this.#release;
    const pod = await this.#findPrimaryOf(CUSTOMERS_KEY);
    const redisCli = (...args: string[]): Promise<string> =>
      sandbox.run(`kubectl exec ${pod} -- redis-cli "$@"`, args).catch(() => '');
    const forbidFailover = `for pod in redis-{0..5}; do
      kubectl exec $pod -- redis-cli config set cluster-replica-no-failover "$1"
    done`;
    const readRunId = async () => /run_id:\w+/.exec(await redisCli('info', 'server'))?.[0];
    const oldRunId = (await readRunId()) ?? assert.fail(`${pod} does not respond`);

    await sandbox.run(forbidFailover, ['yes']);
    await sandbox.run(`kubectl exec ${pod} -- rm -rf /data/appendonlydir /data/dump.rdb`);
    // The container ends with Redis, so this command reports an error.
    await redisCli('shutdown', 'nosave', 'now');
    await waitUntil(`${pod} has restarted`, async () => {
      return ![undefined, oldRunId].includes(await readRunId());
    });
    await waitUntil('all customers are back', async () => {
      return Number(await redisCli('zcard', CUSTOMERS_KEY)) === CUSTOMERS;
    });
    assert.match(await redisCli('role'), /^master/, 'the replica must not take over');

    await sandbox.run(forbidFailover, ['no']);
    await waitForRedisPods(this.#release);
  }
}
