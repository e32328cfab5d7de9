/**
 * Measures the cost of a check and the memory of a key in Redis, and prints the table of
 * tools/bench/more-results.md. Run: `npm run bench -- redis-sizing`.
 */

import { Command } from 'commander';
import { Redis as Client } from 'ioredis';
import type { Policy } from '../../src/algorithms/policy.ts';
import { loadScript } from '../../src/redis/lua-script.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { encodeBatch } from '../../src/sharing/redis/check-batch.ts';
import type { RequestGroup } from '../../src/sharing/remote/decisions.ts';
import type { Check } from '../../src/sharing/strategy.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import { startRedis } from '../../test/support/servers/redis.ts';

const POLICIES: readonly (readonly [name: string, policy: Policy])[] = [
  ['fixed-window', { algorithm: 'fixed-window', limit: 1_000_000, windowMs: 3_600_000 }],
  ['sliding-window', { algorithm: 'sliding-window', limit: 1_000_000, windowMs: 3_600_000 }],
  ['token-bucket', { algorithm: 'token-bucket', limit: 1_000, windowMs: 3_600_000, burst: 1_000 }],
  [
    'concurrency, 1 in flight',
    { algorithm: 'concurrency', limit: 1_000_000, permitTtlMs: 3_600_000 },
  ],
];
const KEYS = 20_000;
const CHECKS = 60_000;
const IN_FLIGHT = 50;
/** The number of checks that a busy instance collects in one iteration of its event loop. */
const BATCH = 20;

const scripts = { check: loadScript('check'), checkSliding: loadScript('check_sliding') };

function group(policy: Policy, key: number): RequestGroup {
  // As long as the name of a limit and an IPv4 address.
  const counter = `per-client:s100/60:192.0.${(key >> 8) & 255}.${key & 255}:${key}`;
  const check: Check = {
    limit: 'per-client',
    counter,
    policy,
    cost: 1,
    shadow: false,
    onFailure: 'local',
    lease: false,
  };
  return { checks: [check], permits: [`gw-1:${key}`], leases: undefined, deadline: undefined };
}

async function info(redis: Redis, section: string, ...fields: readonly string[]): Promise<number> {
  const text = await redis.cli('INFO', section);
  return fields.reduce(
    (sum, field) => sum + Number(new RegExp(`^${field}:([\\d.]+)`, 'm').exec(text)?.[1]),
    0,
  );
}

const cpuSeconds = (redis: Redis): Promise<number> =>
  info(redis, 'cpu', 'used_cpu_user', 'used_cpu_sys');

/**
 * Sends `count` checks, `size` per call, with keys in rotation. Returns CPU microseconds of Redis
 * per check.
 */
async function cost(
  redis: Redis,
  client: Client,
  policy: Policy,
  count: number,
  size: number,
): Promise<number> {
  let n = 0;
  const before = await cpuSeconds(redis);
  const worker = async (): Promise<void> => {
    while (n < count) {
      const from = n;
      n += size;
      const groups = Array.from({ length: size }, (_, i) => group(policy, (from + i) % KEYS));
      const { script, keys, args } = encodeBatch(groups, redisKeys('sluice').counter);
      await client.evalsha(scripts[script].sha, keys.length, ...keys, ...args);
    }
  };
  await Promise.all(Array.from({ length: Math.max(1, Math.floor(IN_FLIGHT / size)) }, worker));
  return ((await cpuSeconds(redis)) - before) * (1_000_000 / n);
}

async function measure(name: string, policy: Policy): Promise<string> {
  await using redis = await startRedis();
  const client = new Client(redis.url);
  try {
    for (const { source } of Object.values(scripts)) await client.script('LOAD', source);
    const empty = await info(redis, 'memory', 'used_memory');
    await cost(redis, client, policy, KEYS, BATCH);
    const bytes = ((await info(redis, 'memory', 'used_memory')) - empty) / KEYS;
    const single = await cost(redis, client, policy, CHECKS, 1);
    const batched = await cost(redis, client, policy, CHECKS, BATCH);
    const perCore = (us: number): string => `${Math.round(1_000_000 / us / 1_000) * 1_000}`;
    return (
      `| ${name} | ${single.toFixed(1)} | ${perCore(single)} | ` +
      `${batched.toFixed(1)} | ${perCore(batched)} | ${Math.round(bytes)} |`
    );
  } finally {
    client.disconnect();
  }
}

new Command('npm run bench -- redis-sizing')
  .description('Measures the CPU time of a check and the memory of a key in Redis.')
  .parse();

const head = [
  'one check per call: CPU µs',
  'checks/s per core',
  `${BATCH} per call: CPU µs`,
  'checks/s per core',
  'bytes per key',
];
process.stdout.write(
  `| algorithm | ${head.join(' | ')} |\n| --- | ${head.map(() => '---:').join(' | ')} |\n`,
);
for (const [name, policy] of POLICIES) process.stdout.write(`${await measure(name, policy)}\n`);
