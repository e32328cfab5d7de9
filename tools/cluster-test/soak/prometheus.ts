/**
 * A Prometheus on this machine, which scrapes the pods of Sluice and evaluates the chart's rules.
 * It finds the pods in a file, because Debian's build of Prometheus has no `kubernetes_sd_configs`.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { GATEWAYS } from '../release.ts';
import type { Sandbox } from '../sandbox.ts';
import { waitUntil } from '../wait.ts';

export const SCRAPE_SECONDS = 5;

const CONFIG = {
  global: { scrape_interval: `${SCRAPE_SECONDS}s`, evaluation_interval: '15s' },
  rule_files: ['helm/sluice/rules/sluice.rules.yaml'],
  scrape_configs: [{ job_name: 'sluice', file_sd_configs: [{ files: ['targets.json'] }] }],
};

const POD_FIELDS = `{range .items[*]}{.metadata.name},{.status.podIP},\
{.spec.containers[0].resources.limits.memory},{.status.containerStatuses[0].restartCount} {end}`;

export interface Series {
  readonly metric: Readonly<Record<string, string>>;
  /** The time in seconds and the value. A query for a range has `values` instead. */
  readonly value: readonly [number, string];
  readonly values: readonly (readonly [number, string])[];
}

export class Prometheus {
  /** What Kubernetes has last reported about each pod, including the pods that have ended. */
  readonly pods = new Map<string, { memoryLimit: string; restarts: number }>();
  readonly #sandbox: Sandbox;
  #address = '';

  constructor(sandbox: Sandbox) {
    this.#sandbox = sandbox;
  }

  /** Starts Prometheus, which keeps its data and its log in `folder`, and ends with this process. */
  async start(folder: string): Promise<void> {
    this.#address = `127.0.0.1:${await freePort()}`;
    this.#sandbox.write('prometheus.yml', CONFIG);
    await this.#writeTargets();

    const script = `prometheus --config.file prometheus.yml --web.listen-address "$1" \
      --storage.tsdb.path "$2/prometheus" >"$2/prometheus.log" 2>&1 & cat; kill $!`;
    // If Prometheus or the discovery fails, the queries or the comparison with the clients fail.
    const ignore = (): void => {};
    this.#sandbox.run(script, [this.#address, folder], new Promise(ignore)).catch(ignore);
    setInterval(() => this.#writeTargets().catch(ignore), SCRAPE_SECONDS * 1000);

    await waitUntil('Prometheus scrapes all pods from this machine', async () => {
      const scraped = await this.query('up == 1').catch(() => []);
      return scraped.length === this.pods.size;
    });
  }

  async query(query: string): Promise<Series[]> {
    const url = `http://${this.#address}/api/v1/query?${new URLSearchParams({ query })}`;
    const response = await fetch(url);
    const body = await response.text();
    assert.ok(response.ok, `${query}: ${body}`);
    return JSON.parse(body).data.result;
  }

  /** Returns the sum of a query for each value of a label. */
  async queryBy(label: string, query: string): Promise<Map<string, number>> {
    const series = await this.query(`sum by (${label}) (${query})`);
    return new Map(series.map(({ metric, value }) => [metric[label] ?? '', Number(value[1])]));
  }

  /** Returns the sum of a counter over all pods, with the last scraped value of each ended pod. */
  async total(counter: string): Promise<number> {
    const [series] = await this.query(`sum(last_over_time(${counter}[1y]))`);
    return Number(series?.value[1] ?? 0);
  }

  /** Waits until the last scrape of each running pod has started after this call. */
  async waitForScrape(): Promise<void> {
    const now = Date.now() / 1000;
    await sleep(SCRAPE_SECONDS * 1000);
    await waitUntil('Prometheus has scraped all pods again', async () => {
      return (await this.query(`timestamp(up) < ${now}`)).length === 0;
    });
  }

  async #writeTargets(): Promise<void> {
    const { namespace } = this.#sandbox;
    const script = `kubectl get pods ${GATEWAYS} --field-selector status.phase=Running -o "$1"`;
    const output = await this.#sandbox.run(script, [`jsonpath=${POD_FIELDS}`]);

    const targets = [];
    for (const fields of output.split(' ').filter(Boolean)) {
      const [pod = '', ip, memoryLimit = '', restarts] = fields.split(',');
      this.pods.set(pod, { memoryLimit, restarts: Number(restarts) });
      targets.push({ targets: [`${ip}:9088`], labels: { namespace, pod } });
    }
    this.#sandbox.write('targets.json', targets);
  }
}
