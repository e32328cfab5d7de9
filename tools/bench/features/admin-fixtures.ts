/** Instances with many customers or many limits, and samplers for their admin API and commands. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { request } from '../../../test/support/clients/http.ts';
import type { Gateway } from '../../../test/support/instances/gateway-process.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { cpuTimeOfServers, runCommand, sampleServers } from './cpu-time.ts';
import { startGateway } from './gateway.ts';
import type { Context, Sampler } from './row.ts';

/** A running Sluice, with the processes whose time counts. */
export interface Instance {
  readonly gateway: Gateway;
  readonly pids: readonly number[];
}

/** An instance with customers. */
export interface Shop extends Instance {
  readonly keys: readonly string[];
}

const KEYS_PER_TEAM = 5;

/** Returns the label of the customer with this number. */
export function labelOf(customer: number): string {
  return `Customer ${customer}`;
}

/**
 * Writes a file for `sluice customer import`, with new keys. Every second customer is in the team
 * `large`, and the others are in small teams.
 */
export function writeCustomers({ size, random, dir }: Context): { file: string; keys: string[] } {
  const keys = Array.from({ length: size }, () => `sk_${random.hex(16)}`);
  const rows = keys.map((key, i) => {
    const team = i % 2 === 0 ? 'large' : `team-${Math.floor(i / 2 / KEYS_PER_TEAM)}`;
    return `${key},${labelOf(i)},${team},pro\n`;
  });
  const file = join(dir, 'customers.csv');
  writeFileSync(file, `key,label,team,teamPlan\n${rows.join('')}`);
  return { file, keys };
}

/** Starts an instance with a monthly quota and `size` customers, in Redis or in a data directory. */
export async function startShop(context: Context, store: 'redis' | 'disk'): Promise<Shop> {
  const redis = store === 'redis' ? context.cleanup.use(await startRedis()) : undefined;
  const key = 'header:x-api-key';
  const gateway = await startGateway(context, {
    ...(redis ? { redis: { url: redis.url } } : { data: join(context.dir, 'data') }),
    customers: key,
    routes: [{ respond: {}, limits: ['monthly'] }],
    limits: { monthly: { key, rate: '1000/1mo', plans: { pro: { rate: '5000/1mo' } } } },
  });

  const { file, keys } = writeCustomers(context);
  const shop = { gateway, pids: redis ? [gateway.pid, redis.pid] : [gateway.pid], keys };
  await timeCommand(context, shop, ['customer', 'import', file]);
  return shop;
}

/** Returns a configuration with `size` limits, each on a route of its own. */
export function configWithLimits({ size, random }: Context): { routes: object[]; limits: object } {
  const names = Array.from({ length: size }, () => `limit-${random.hex(6)}`);
  return {
    routes: names.map((name) => ({ match: { path: `/${name}` }, respond: {}, limits: [name] })),
    limits: Object.fromEntries(names.map((name) => [name, { key: 'ip', rate: '100/1m' }])),
  };
}

/** Runs a command, and resolves with its CPU time plus the CPU time of the instance. */
export async function timeCommand(
  { main }: Context,
  { gateway, pids }: Instance,
  args: readonly string[],
): Promise<number> {
  let ofCommand = 0;
  const ofServers = await cpuTimeOfServers(pids, async () => {
    const run = await runCommand([process.execPath, main, ...args, '--admin', gateway.adminUrl]);
    ofCommand = run.microseconds;
  });
  return ofCommand + ofServers;
}

/** Calls the admin API: with POST if there is a body. Rejects unless the status is 200. */
export async function callRoute(
  { gateway }: Instance,
  path: string,
  body?: object,
): Promise<string> {
  const post = body && {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const reply = await request({ port: gateway.adminPort, path, ...post });
  if (reply.status !== 200) throw new Error(`${path}: ${reply.status} ${reply.text()}`);
  return reply.text();
}

/** Measures the CPU time of the instance for one call of the admin API. */
export function sampleRoute(instance: Instance, path: string, body?: object): Sampler {
  return sampleServers(instance.pids, [() => callRoute(instance, path, body)]);
}
