/** The Helm release under test, with the pod that is both its upstream and its client. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { StatusCounts, Traffic } from './client.ts';
import type { GuideValues } from './guide.ts';
import type { Sandbox } from './sandbox.ts';
import { REDIS_IMAGE } from './volumes.ts';

export const GATEWAYS = '-l app.kubernetes.io/component=gateway';
/** What `/quota` allows for each key. Its window is a day, so nothing returns during a run. */
export const QUOTA_PER_KEY = 60;

const CLIENT = readFileSync(join(import.meta.dirname, 'client.ts'), 'utf8');
const UPSTREAM = `
  process.on('SIGTERM', () => process.exit());
  http.createServer((request, response) => response.end('ok')).listen(3000);`;

/** The address of the Redis that `startRedis` starts. */
const REDIS_URL = 'redis://cache:6379';

/** Returns the values of a guide, with the address of the Redis that `startRedis` starts. */
export function withTestRedis({ config }: GuideValues): GuideValues {
  return { config: { ...config, redis: { ...config.redis, url: REDIS_URL } } };
}

export interface Image {
  readonly repository: string;
  readonly tag: string;
}

export class Release {
  readonly sandbox: Sandbox;
  readonly #image: Image;

  constructor(sandbox: Sandbox, image: Image) {
    this.sandbox = sandbox;
    this.#image = image;
  }

  /**
   * Starts the service `orders`, for which the image of Sluice provides Node.js. Its pod requests
   * `cpu` cores.
   */
  async startUpstream(cpu = 0): Promise<void> {
    const overrides = {
      spec: { containers: [{ name: 'orders', resources: { requests: { cpu } } }] },
    };
    await this.sandbox.run(
      `until kubectl get serviceaccount default || ((SECONDS > 30)); do sleep 1; done
       kubectl run orders --image "$1" --override-type strategic --overrides "$3" \
         --command -- node -e "$2"
       kubectl expose pod orders --port 3000
       kubectl wait pod/orders --for condition=Ready --timeout 2m`,
      [`${this.#image.repository}:${this.#image.tag}`, UPSTREAM, JSON.stringify(overrides)],
    );
  }

  /** Starts the service `cache`, which stands for the Redis that a user already has. */
  async startRedis(): Promise<void> {
    await this.sandbox.run(
      `kubectl run cache --image "$1" -- redis-server --protected-mode no --save ''
       kubectl expose pod cache --port 6379
       kubectl wait pod/cache --for condition=Ready --timeout 5m`,
      [REDIS_IMAGE],
    );
  }

  /**
   * Saves the values of a guide as values.yaml, with the image, the address of the upstream, a
   * network policy, and the routes `/quota` and `/unlimited`.
   */
  saveValues(values: GuideValues): void {
    const { config } = values;
    const quota = { key: 'header:x-api-key', rate: `${QUOTA_PER_KEY}/1d` };
    this.sandbox.write('values.yaml', {
      ...values,
      image: this.#image,
      resources: { requests: { cpu: '50m' } },
      networkPolicy: { enabled: true, from: [{ podSelector: { matchLabels: { run: 'orders' } } }] },
      config: {
        ...config,
        log: { access: 0 },
        upstreams: { orders: { servers: ['http://orders:3000'] } },
        routes: [
          ...config.routes,
          { match: { path: '/quota' }, upstream: 'orders', limits: ['quota'] },
          { match: { path: '/unlimited' }, upstream: 'orders' },
        ],
        // With "deny", a status of 200 or 429 proves that Redis has decided.
        limits: { ...config.limits, quota: config.redis ? { ...quota, onFailure: 'deny' } : quota },
      },
    });
  }

  /** Sends requests to the service: steadily while `during` is pending, then the final ones. */
  async send(
    path: string,
    traffic: Partial<Traffic>,
    during?: Promise<unknown>,
  ): Promise<StatusCounts> {
    const defaults = { url: `http://sluice${path}`, keys: ['key'], perSecond: 0, finalRequests: 0 };
    const [output] = await Promise.all([
      this.sandbox.run(
        'kubectl exec -i orders -- node --input-type=module-typescript -e "$1" "$2"',
        [CLIENT, JSON.stringify({ ...defaults, ...traffic })],
        during,
      ),
      during,
    ]);
    return JSON.parse(output);
  }

  /** Returns a field of each pod of Sluice, including pods that are terminating. */
  async pods(field = '.metadata.name'): Promise<string[]> {
    const script = `kubectl get pods ${GATEWAYS} -o jsonpath='{.items[*]${field}}'`;
    return (await this.sandbox.run(script)).split(' ');
  }

  /** Returns the number of pods of Sluice that have answered a request. */
  async countPodsWithTraffic(): Promise<number> {
    const script = `
      for (const ip of process.argv.slice(1)) {
        const metrics = await (await fetch('http://' + ip + ':9088/metrics')).text();
        if (/^sluice_requests_total.* [1-9]\\d*$/m.test(metrics)) console.log(ip);
      }`;
    const args = [script, ...(await this.pods('.status.podIP'))];
    const output = await this.sandbox.run('kubectl exec orders -- node -e "$@"', args);
    return output.split('\n').filter(Boolean).length;
  }
}
