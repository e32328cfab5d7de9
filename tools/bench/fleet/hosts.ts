/** Lets many hosts ask a few instances on a Redis Cluster through forward auth. */
import { once } from 'node:events';
import { join } from 'node:path';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { metric } from '../../../test/support/instances/metrics.ts';
import { end, spawnOwned } from '../../../test/support/machine/child.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import { residentMegabytes } from '../process.ts';

const DRIVER_FILE = join(import.meta.dirname, 'hosts-driver.ts');
const INSTANCES = 3;
const ROUNDS = 3;
/** The hosts of a key use all instances, and together send twice its quota. */
export const HOSTS_PER_KEY = 200;
const QUOTA = (HOSTS_PER_KEY * ROUNDS) / 2;

/** In a round, a driver sends one check from each of these hosts to the instance on `port`. */
export interface Round {
  readonly port: number;
  readonly hosts: readonly { readonly address: string; readonly key: string }[];
}

/** Returns the counts of a run, and the memory of each instance with all connections open. */
export async function measureHosts(count: number, timeoutMs: number, signal: AbortSignal) {
  const hosts = Array.from({ length: count }, (_, n) => ({
    address: `127.1.${Math.floor(n / 256)}.${n % 256}`,
    key: `key-${Math.floor(n / HOSTS_PER_KEY)}`,
  }));
  await using stack = new AsyncDisposableStack();
  const { addresses } = stack.use(await startRedisCluster({ replicas: 0 }));
  const cluster = addresses.map(({ host, port }) => `redis://${host}:${port}`);

  const instances = [];
  for (let index = 0; index < INSTANCES; index++) {
    const port = await freePort();
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      forwardAuth: { listen: `127.0.0.1:${port}` },
      log: { level: 'warn', access: 'off' },
      redis: { cluster, timeout: `${timeoutMs}ms` },
      limits: { quota: { key: 'header:x-api-key', rate: `${QUOTA}/1d`, sharing: 'redis' } },
      upstreams: { unused: { servers: ['http://127.0.0.1:9'] } },
      routes: [{ upstream: 'unused', limits: ['quota'] }],
    };
    const gateway = stack.use(await startAsChildProcess({ config, env: { SLUICE_WARM_UP: 'on' } }));
    const driver = spawnOwned(process.execPath, [DRIVER_FILE], { stdio: [0, 1, 2, 'ipc'] });
    stack.defer(async () => void (await end(driver, 'SIGKILL')));
    const round: Round = { port, hosts: hosts.filter((_, n) => n % INSTANCES === index) };
    instances.push({ gateway, driver, round });
  }

  const exits = instances.map(({ driver }) => once(driver, 'exit', { signal }));
  const failure = Promise.race(exits).then(() => Promise.reject(new Error('a driver has ended')));
  let allowed = 0;
  for (let played = 0; played < ROUNDS; played++) {
    for (const { driver, round } of instances) driver.send(round);
    const replies = Promise.all(instances.map(({ driver }) => once(driver, 'message')));
    for (const [ofDriver] of await Promise.race([replies, failure])) allowed += ofDriver;
  }

  const pids = instances.map(({ gateway }) => gateway.pid);
  const memoryMiB = pids.map((pid) => Math.round(residentMegabytes({ pids: [pid] })));
  let fallbacks = 0;
  for (const { gateway } of instances) {
    fallbacks += await metric(gateway.adminUrl, /^sluice_fallback_decisions_total/);
  }
  const quota = (count / HOSTS_PER_KEY) * QUOTA;
  return { hosts: count, checks: count * ROUNDS, quota, allowed, fallbacks, memoryMiB };
}
