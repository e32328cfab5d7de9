/** The Helm release under test, with the pod that is both its upstream and its client. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Values } from '../../test/support/docs/main-path.ts';
import { mergeValues } from '../../test/support/docs/main-path.ts';
import type { StatusCounts, Traffic } from './client.ts';
import type { Gateway } from './gateway.ts';
import { DEPLOY } from './guide.ts';
import type { Sandbox } from './sandbox.ts';

export const GATEWAYS = '-l app.kubernetes.io/component=gateway';
/** Selects the pod that sends the requests, in a network policy. */
export const CLIENT_POD = { podSelector: { matchLabels: { run: 'shop' } } };
/** What `/quota` allows for each key. Its window is a day, so nothing returns during a run. */
export const QUOTA_PER_KEY = 60;

const CLIENT = readFileSync(join(import.meta.dirname, 'client.ts'), 'utf8');

export interface Image {
  readonly repository: string;
  readonly tag: string;
}

export class Release {
  readonly sandbox: Sandbox;
  /** The Gateway in front of the release. Without a Gateway, the release has no HTTPRoute. */
  readonly gateway: Gateway | undefined;
  readonly #image: Image;

  constructor(sandbox: Sandbox, image: Image, gateway?: Gateway) {
    this.sandbox = sandbox;
    this.#image = image;
    this.gateway = gateway;
  }

  /** Starts the guide's trial service `shop`, with a pod that requests `cpu` cores. */
  async startUpstream(cpu = 0): Promise<void> {
    const overrides = {
      spec: { containers: [{ name: 'shop', resources: { requests: { cpu } } }] },
    };
    const flags = '--image "$1" --override-type strategic --overrides "$2"';
    await this.sandbox.run(
      DEPLOY.block('kubectl run shop').replace(/--image \S+/, () => flags),
      [`${this.#image.repository}:${this.#image.tag}`, JSON.stringify(overrides)],
    );
  }

  /**
   * Saves values.yaml, with the image under test, the test's host name, and CPU requests that fit
   * on a small node.
   */
  saveValues(values: Values): void {
    const overrides = {
      image: this.#image,
      httpRoute: this.gateway ? { hostnames: [this.gateway.host] } : { enabled: false },
      resources: { requests: { cpu: '50m' } },
    };
    this.sandbox.write('values.yaml', mergeValues(values, overrides));
  }

  /** Saves values.yaml for two pods, with the additional routes `/unlimited` and `/quota`. */
  saveWithTestRoutes(values: Values): void {
    const { config } = values;
    const quota = { key: 'header:x-api-key', rate: `${QUOTA_PER_KEY}/1d` };
    const changes = {
      replicaCount: 2,
      persistence: { enabled: false },
      networkPolicy: { enabled: true, from: [CLIENT_POD] },
      config: {
        log: { access: 0 },
        routes: [
          { match: { path: '/unlimited' }, upstream: 'shop' },
          { match: { path: '/quota' }, upstream: 'shop', limits: ['quota'] },
          ...config.routes,
        ],
        // With "deny", a status of 200 or 429 proves that Redis has decided.
        limits: { quota: config.redis ? { ...quota, onFailure: 'deny' } : quota },
      },
    };
    this.saveValues(mergeValues(values, changes));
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
        'kubectl exec -i shop -- node --input-type=module-typescript -e "$1" "$2"',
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
    const output = await this.sandbox.run('kubectl exec shop -- node -e "$@"', args);
    return output.split('\n').filter(Boolean).length;
  }
}
