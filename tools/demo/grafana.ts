/**
 * Starts Grafana with our data source and dashboards: the one of this machine, whose own
 * configuration is not changed, or the official image.
 */
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePort } from '../../test/support/machine/free-port.ts';
import { respondsOk, startReadyServer } from '../../test/support/servers/ready-server.ts';
import { findServer } from '../../test/support/servers/servers.ts';
import type { Ports } from './ports.ts';
import { GRAFANA_PORT, usualOrFreePort } from './ports.ts';
import { SCRAPE_EVERY_MS } from './stack.ts';

const DASHBOARDS = fileURLToPath(new URL('../../helm/sluice/dashboards', import.meta.url));
const READY_WITHIN_MS = 60_000;
/** The path in the packages for Debian and Red Hat. GF_PATHS_HOME overrides it. */
const HOME = '/usr/share/grafana';
/** The first minor version with schema 42, which the dashboards have. */
const IMAGE = 'grafana/grafana:12.2.1';
/** Includes the download of the image. */
const IMAGE_READY_WITHIN_MS = 300_000;

/** The running Grafana of the demo. Disposing of it stops it. */
export interface Grafana extends AsyncDisposable {
  readonly url: string;
}

/**
 * Undefined if Grafana is not installed. Rejects with the end of its log if it does not become
 * ready.
 */
export async function startGrafana(
  prometheusUrl: string,
  ports: Ports,
): Promise<Grafana | undefined> {
  const program = findServer('grafana-server');
  if (program === undefined) return undefined;
  const port = ports.grafana ?? (await usualOrFreePort(GRAFANA_PORT, ports));
  const dir = mkdtempSync(join(tmpdir(), 'sluice-grafana-'));
  provision(dir, prometheusUrl);
  const home = process.env['GF_PATHS_HOME'] ?? HOME;
  const url = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name: 'grafana',
    program,
    args: ['--homepath', home],
    dir,
    env: { ...paths(dir), ...settings(port) },
    ready: () => respondsOk(`${url}/api/health`),
    withinMs: READY_WITHIN_MS,
    stopSignal: 'SIGTERM',
  });
  return { url, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/**
 * Starts the official image with Docker. The container uses the network of the host, because
 * Prometheus listens on loopback only.
 *
 * @throws Error with the end of Docker's output if Grafana does not become ready
 */
export async function startGrafanaImage(prometheusUrl: string): Promise<Grafana> {
  const port = await freePort();
  const dir = mkdtempSync(join(tmpdir(), 'sluice-grafana-'));
  provision(dir, prometheusUrl);

  const url = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name: IMAGE,
    program: 'docker',
    args: [
      'run',
      '--rm',
      '--network=host',
      `--volume=${join(dir, 'provisioning')}:/etc/grafana/provisioning:ro`,
      `--volume=${DASHBOARDS}:${DASHBOARDS}:ro`,
      ...Object.entries(settings(port)).map(([name, value]) => `--env=${name}=${value}`),
      IMAGE,
    ],
    dir,
    ready: () => respondsOk(`${url}/api/health`),
    withinMs: IMAGE_READY_WITHIN_MS,
    stopSignal: 'SIGTERM',
  });
  return { url, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/** Keeps the files of an installed Grafana in `dir`. */
function paths(dir: string): Record<string, string> {
  return {
    GF_PATHS_DATA: join(dir, 'data'),
    GF_PATHS_LOGS: join(dir, 'logs'),
    GF_PATHS_PLUGINS: join(dir, 'plugins'),
    GF_PATHS_PROVISIONING: join(dir, 'provisioning'),
  };
}

/**
 * Grafana reads any setting from GF_SECTION_KEY. Everything is visible without a login, so it
 * listens on loopback only.
 */
function settings(port: number): Record<string, string> {
  return {
    GF_SERVER_HTTP_ADDR: '127.0.0.1',
    GF_SERVER_HTTP_PORT: String(port),
    GF_AUTH_ANONYMOUS_ENABLED: 'true',
    GF_AUTH_ANONYMOUS_ORG_ROLE: 'Admin',
    GF_ANALYTICS_REPORTING_ENABLED: 'false',
    GF_ANALYTICS_CHECK_FOR_UPDATES: 'false',
  };
}

function provision(dir: string, prometheusUrl: string): void {
  const files = {
    datasources: {
      apiVersion: 1,
      datasources: [
        {
          name: 'Sluice demo',
          type: 'prometheus',
          access: 'proxy',
          url: prometheusUrl,
          isDefault: true,
          jsonData: { timeInterval: `${SCRAPE_EVERY_MS / 1_000}s` },
        },
      ],
    },
    dashboards: {
      apiVersion: 1,
      providers: [{ name: 'sluice', type: 'file', options: { path: DASHBOARDS } }],
    },
  };
  for (const [kind, content] of Object.entries(files)) {
    const folder = join(dir, 'provisioning', kind);
    mkdirSync(folder, { recursive: true });
    // JSON is YAML.
    writeFileSync(join(folder, 'sluice.yaml'), JSON.stringify(content));
  }
}
