/** Starts the servers of the demo on 127.0.0.1, and leaves out those that are not installed. */
import { fileURLToPath } from 'node:url';
import type { Snapshot } from '../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import type { Gateway } from '../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../test/support/instances/gateway-process.ts';
import { metric } from '../../test/support/instances/metrics.ts';
import { freePort } from '../../test/support/machine/free-port.ts';
import { startEtcd } from '../../test/support/servers/etcd.ts';
import type { Prometheus } from '../../test/support/servers/prometheus.ts';
import { startPrometheus } from '../../test/support/servers/prometheus.ts';
import type { ServerName } from '../../test/support/servers/servers.ts';
import { missingServers } from '../../test/support/servers/servers.ts';
import { startUpstream } from '../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { CUSTOMERS, GREEDY_CLIENT, SECOND_CLIENT } from './clients.ts';
import { DecisionTimes } from './decision-times.ts';
import { startFailure } from './failures.ts';
import type { DemoOptions } from './options.ts';
import type { Ports } from './ports.ts';
import { FIRST_ADMIN_PORT, FIRST_GATEWAY_PORT, PROMETHEUS_PORT, usualOrFreePort } from './ports.ts';
import type { DemoRedis } from './redis.ts';
import { startDemoRedis } from './redis.ts';
import type { ShopLimit, Stores } from './shop.ts';
import { INSTANCE_COUNT, instanceConfig, shopLimits, WRONG_PASSWORD } from './shop.ts';

/** The programs that the demo uses if they are installed. */
export const SERVERS: readonly ServerName[] = [
  'redis-server',
  'redis-cli',
  'etcd',
  'etcdctl',
  'prometheus',
];

const RULES = fileURLToPath(new URL('../../helm/sluice/rules/sluice.rules.yaml', import.meta.url));
/** Scrapes and rule evaluations take CPU time from the instances, which shows in their p99. */
export const SCRAPE_EVERY_MS = 5_000;
/** A check of the dashboards needs its data soon, and shows no decision times. */
const SCRAPE_IN_CHECK_EVERY_MS = 1_000;
const POLL_EVERY_MS = 200;
const ALIVE_PEERS = /^sluice_peers\{state="alive"\}/;
const MAX_START_ATTEMPTS = 3;

/** The running programs of the demo. Disposing of the stack stops them. */
export interface Stack extends AsyncDisposable {
  readonly instances: readonly Gateway[];
  /** The peer address of each instance, which is its name on the dashboard. */
  readonly peerAddresses: readonly string[];
  readonly limits: readonly ShopLimit[];
  readonly decisionTimes: DecisionTimes;
  readonly applicationUrl: string;
  readonly redis: DemoRedis;
  readonly etcdUrl: string | undefined;
  readonly prometheus: Prometheus | undefined;
}

/**
 * Resolves when everything runs. If a server other than Redis cannot start, or `stop` is aborted,
 * stops all servers and rejects.
 */
export async function startStack(options: DemoOptions, stop: AbortSignal): Promise<Stack> {
  for (let attempt = 1; ; attempt++) {
    const startedAt = performance.now();
    try {
      return await startServers(options, stop);
    } catch (error) {
      // Another program can take a port after it was found free.
      const hasLostPort = /in use|EADDRINUSE/.test(String(error));
      if (hasLostPort && attempt < MAX_START_ATTEMPTS) continue;
      throw startFailure(error, performance.now() - startedAt);
    }
  }
}

async function startServers(options: DemoOptions, stop: AbortSignal): Promise<Stack> {
  await using started = new AsyncDisposableStack();
  const application = started.use(await startApplication());
  const redis = await startDemoRedis(stop);
  const cluster = redis.kind === 'cluster' ? started.use(redis.cluster) : undefined;
  const etcd = isInstalled('etcd', 'etcdctl') ? started.use(await startEtcd()) : undefined;
  const stores: Stores = {
    redisUrls: cluster?.nodes.map(({ url }) => url),
    etcdUrl: etcd?.endpoint,
  };

  const decisionTimes = new DecisionTimes();
  const onLogLine = (line: string): void => decisionTimes.addLogLine(line);
  const peerAddresses = await freePeerAddresses();
  const configs = await instanceConfigs(options.ports, peerAddresses, application.url, stores);
  stop.throwIfAborted();
  const starts = configs.map(async (config) => {
    return started.use(await startAsChildProcess({ config, onLogLine }));
  });
  // If one instance fails, the others must be in `started` before it is disposed.
  await Promise.allSettled(starts);
  const instances = await Promise.all(starts);

  const prometheus = started.use(await startScraping(instances, options));
  const haveMet = () => doAllReport(instances, ALIVE_PEERS, INSTANCE_COUNT - 1);
  await eventually('the instances find each other', haveMet, {
    every: POLL_EVERY_MS,
    signal: stop,
  });
  await labelClients(`${instances[0]?.adminUrl}`, stop);

  const servers = started.move();
  return {
    instances,
    peerAddresses,
    limits: shopLimits(stores),
    decisionTimes,
    applicationUrl: application.url,
    redis,
    etcdUrl: stores.etcdUrl,
    prometheus,
    [Symbol.asyncDispose]: () => servers.disposeAsync(),
  };
}

/** Returns whether all running instances let Redis decide again, on every shard. */
export async function areAllShardsUsed(instances: readonly Gateway[]): Promise<boolean> {
  for (const { adminUrl } of instances.filter(isRunning)) {
    const response = await fetch(`${adminUrl}/v1/snapshot`);
    const { store } = (await response.json()) as Snapshot;
    if (!store?.nodes.every(({ state }) => state === 'up')) return false;
  }
  return true;
}

function isRunning(instance: Gateway): boolean {
  return instance.exit() === undefined;
}

function isInstalled(...programs: readonly ServerName[]): boolean {
  return missingServers(programs).length === 0;
}

function startApplication(): ReturnType<typeof startUpstream> {
  return startUpstream((request, response) => {
    const status = request.url === '/login' ? WRONG_PASSWORD : 200;
    response.writeHead(status, { 'content-type': 'text/plain' });
    response.end(`Welcome to the shop. This is ${request.url}\n`);
  });
}

async function freePeerAddresses(): Promise<string[]> {
  const addresses: string[] = [];
  while (addresses.length < INSTANCE_COUNT) addresses.push(loopback(await freePort()));
  return addresses;
}

async function instanceConfigs(
  ports: Ports,
  allPeers: readonly string[],
  application: string,
  stores: Stores,
) {
  const configs: object[] = [];
  for (const [i, peer] of allPeers.entries()) {
    const port = ports.gateways[i] ?? (await usualOrFreePort(FIRST_GATEWAY_PORT + i, ports));
    const adminPort = ports.admins[i] ?? (await usualOrFreePort(FIRST_ADMIN_PORT - i, ports));
    const listeners = { listen: loopback(port), admin: loopback(adminPort), peer };
    configs.push(instanceConfig({ ...listeners, allPeers, application }, stores));
  }
  return configs;
}

async function startScraping(instances: readonly Gateway[], { ports, check }: DemoOptions) {
  if (!isInstalled('prometheus')) return undefined;
  return startPrometheus({
    targets: instances.map(({ adminPort }) => loopback(adminPort)),
    rules: [RULES],
    everyMs: check ? SCRAPE_IN_CHECK_EVERY_MS : SCRAPE_EVERY_MS,
    port: ports.prometheus ?? (await usualOrFreePort(PROMETHEUS_PORT, ports)),
  });
}

/** Returns whether a metric has this value on all instances that are still running. */
async function doAllReport(instances: readonly Gateway[], series: RegExp, value: number) {
  const running = instances.filter(isRunning);
  const values = await Promise.all(running.map(({ adminUrl }) => metric(adminUrl, series)));
  return values.every((reported) => reported === value);
}

/**
 * Labels the API keys, which the dashboard otherwise shows as hashes. Instances share the labels.
 * Retries after a 503, because Redis misses its timeout on a busy machine.
 */
export async function labelClients(adminUrl: string, stop?: AbortSignal): Promise<void> {
  const patiently = { every: POLL_EVERY_MS, signal: stop };
  for (const client of [...CUSTOMERS, GREEDY_CLIENT, SECOND_CLIENT]) {
    const putLabel = async () => {
      const response = await fetch(`${adminUrl}/v1/customers/${client}`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ label: client }),
      });
      const { detail } = (await response.json()) as { detail?: string };
      if (response.status === 503) throw new Error(detail);
      return { isStored: response.ok, detail };
    };

    const { isStored, detail } = await eventually(`${client} has a label`, putLabel, patiently);
    if (!isStored) throw new Error(`cannot label ${client}: ${detail}`);
  }
}

function loopback(port: number): string {
  return `127.0.0.1:${port}`;
}
