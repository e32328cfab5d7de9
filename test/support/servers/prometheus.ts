/** Starts a Prometheus for one test. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from './ready-server.ts';
import { requireServer } from './servers.ts';

export interface PrometheusOptions {
  /** `host:port` of the admin listeners to scrape. */
  readonly targets: readonly string[];
  /** Paths of rule files. */
  readonly rules?: readonly string[];
  /** Default: a free port. */
  readonly port?: number;
  /** Scrape interval in milliseconds. Default 500. */
  readonly everyMs?: number;
}

export interface Sample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: number;
}

export interface Prometheus extends AsyncDisposable {
  readonly url: string;
  /** Runs an instant query. Rejects with Prometheus's error message if it is invalid. */
  query(expr: string): Promise<readonly Sample[]>;
}

export async function startPrometheus(options: PrometheusOptions): Promise<Prometheus> {
  const dir = temporaryFolder('prometheus');
  const every = `${options.everyMs ?? 500}ms`;
  const port = options.port ?? (await freePort());
  const config = {
    global: { scrape_interval: every, scrape_timeout: every, evaluation_interval: every },
    rule_files: options.rules ?? [],
    scrape_configs: [
      { job_name: 'sluice', static_configs: [{ targets: options.targets }] },
      // Prometheus scrapes itself, so that another program exports the standard process metrics.
      { job_name: 'prometheus', static_configs: [{ targets: [`127.0.0.1:${port}`] }] },
    ],
  };
  const file = join(dir, 'prometheus.yml');
  // JSON is valid YAML.
  writeFileSync(file, JSON.stringify(config));
  const url = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name: 'prometheus',
    program: requireServer('prometheus'),
    args: [
      `--config.file=${file}`,
      `--storage.tsdb.path=${dir}`,
      `--web.listen-address=127.0.0.1:${port}`,
    ],
    dir,
    ready: () => respondsOk(`${url}/-/ready`),
  });
  return {
    url,
    query: async (expr) => {
      const response = await fetch(`${url}/api/v1/query?query=${encodeURIComponent(expr)}`);
      const body = (await response.json()) as QueryResponse;
      if (body.status !== 'success') throw new Error(`${expr}: ${body.error ?? 'no response'}`);
      return (body.data?.result ?? []).map(({ metric, value }) => ({
        metric,
        value: Number(value[1]),
      }));
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

interface QueryResponse {
  readonly status: string;
  readonly error?: string;
  readonly data?: {
    readonly result: readonly {
      readonly metric: Record<string, string>;
      readonly value: readonly [number, string];
    }[];
  };
}
