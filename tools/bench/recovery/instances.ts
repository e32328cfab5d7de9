/** Starts the gateway or the library of a checkout, with limits that both can share. */
import { join } from 'node:path';
import type {
  createLimiter,
  LimiterOptions,
  Logger,
  RedisOptions,
} from '../../../src/library/types/index.d.ts';
import type { Gateway } from '../../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { metric } from '../../../test/support/instances/metrics.ts';
import { eventually } from '../../../test/support/time/eventually.ts';

/** The units of each limit in one window. */
export const LIMIT = 100;
/** In a gateway, each limit has the route of its name. */
export const WINDOW_MS = { hourly: 3_600_000, short: 10_000 };
export type LimitName = keyof typeof WINDOW_MS;

/** The library gets the gateway's default, which is shorter than its own. */
const REDIS_TIMEOUT = '250ms';

/** Warnings are expected during an outage. */
const ERRORS_ONLY: Logger = {
  debug() {},
  info() {},
  warn() {},
  error: (fields, message) => process.stderr.write(`${message}: ${JSON.stringify(fields)}\n`),
};

export function startGateway(checkout: string, redis: RedisOptions): Promise<Gateway> {
  const limits = Object.entries(WINDOW_MS);
  return startAsChildProcess({
    env: { NODE_ENV: 'production' },
    program: [process.execPath, join(checkout, 'bin/sluice.cjs')],
    config: {
      log: { level: 'warn', access: 'off' },
      redis,
      routes: limits.map(([name]) => ({
        match: { path: `/${name}` },
        respond: { status: 200 },
        limits: [name],
      })),
      limits: Object.fromEntries(
        limits.map(([name, ms]) => [name, { key: 'header:x-api-key', rate: `${LIMIT}/${ms}ms` }]),
      ),
    },
  });
}

export async function untilFleetSize({ adminUrl }: Gateway, instances: number): Promise<void> {
  await eventually(
    'the instance knows the size of the fleet',
    async () => (await metric(adminUrl, /^sluice_live_processes/)) === instances,
  );
}

/** Returns the library's options for a limit. */
export function limitOptions(name: LimitName): LimiterOptions {
  return { name, rate: `${LIMIT}/${WINDOW_MS[name]}ms` };
}

/**
 * Imports the bundle of a checkout, and returns a function that creates its limiters. Limiters with
 * equal settings for Redis belong to one instance, and share its connections and circuit breakers.
 */
export async function importLibrary(checkout: string) {
  const library: { createLimiter: typeof createLimiter } = await import(
    join(checkout, 'dist/index.mjs')
  );
  return (redis: RedisOptions, options: LimiterOptions) =>
    library.createLimiter({
      ...options,
      redis: { ...redis, timeout: REDIS_TIMEOUT },
      logger: ERRORS_ONLY,
    });
}
