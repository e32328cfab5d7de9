/**
 * Compares the cost of a check in Redis between the scripts of another version and the current
 * ones, in one run:
 *
 *     git worktree add /tmp/before v0.1.0
 *     npx node tools/bench/redis-scripts.ts /tmp/before [BUCKETS]
 *
 * BUCKETS is the number of buckets of a sliding window in that version. The default is 36.
 */
import { join, resolve } from 'node:path';
import { Redis as Client } from 'ioredis';
import type { Policy } from '../../src/algorithms/policy.ts';
import type * as CheckBatch from '../../src/sharing/redis/check-batch.ts';
import type { Check } from '../../src/sharing/strategy.ts';
import type * as VirtualScripts from '../../test/algorithms/support/virtual-scripts.ts';
import { TIME_KEY } from '../../test/algorithms/support/virtual-scripts.ts';
import { startRedis } from '../../test/support/redis.ts';
import { upperMedian } from './quantile.ts';

const CHECKS = 1_000;
const PASSES = 36;
const ROUNDS = 12;
const MINUTE = 60_000;
/** For a sliding window of a minute in 36 buckets. */
const BUCKET_MS = 1_715;

const [before, bucketsBefore = '36'] = process.argv.slice(2);
if (before === undefined)
  throw new Error('usage: node tools/bench/redis-scripts.ts FOLDER [BUCKETS]');

const sliding = (buckets: number, limit = 1_000_000): Policy => ({
  algorithm: 'sliding-window',
  limit,
  windowMs: MINUTE,
  buckets,
});
const fixed: Policy = { algorithm: 'fixed-window', limit: 1_000_000, windowMs: MINUTE };
const bucket: Policy = {
  algorithm: 'token-bucket',
  limit: 1_000,
  windowMs: MINUTE,
  burst: 1_000_000,
};

interface Side extends Version {
  readonly name: string;
  readonly policy: Policy;
}

await using redis = await startRedis();
const client = new Client(redis.url);
let now = 1_700_000_000_000;

async function cpuMicroseconds(): Promise<number> {
  const text = await client.info('cpu');
  const read = (field: string): number =>
    Number(new RegExp(`^${field}:([\\d.]+)`, 'm').exec(text)?.[1]);
  return 1e6 * (read('used_cpu_user') + read('used_cpu_sys'));
}

type Version = Awaited<ReturnType<typeof loadVersion>>;

/** The encoder and the scripts of the version in `folder`. The scripts have a virtual clock. */
async function loadVersion(folder: string) {
  const load = (file: string): Promise<unknown> => import(join(folder, file));
  const { encodeBatch } = (await load('src/sharing/redis/check-batch.ts')) as typeof CheckBatch;
  const { virtualScripts } = (await load(
    'test/algorithms/support/virtual-scripts.ts',
  )) as typeof VirtualScripts;
  const scripts = virtualScripts();
  for (const { source } of Object.values(scripts)) await client.script('LOAD', source);
  return { encodeBatch, scripts };
}

/**
 * CPU time of Redis per check. Each pass checks the keys in turn, `size` per call, with `stepMs`
 * between passes.
 */
async function cost(
  { name, policy, scripts, encodeBatch }: Side,
  size: number,
  stepMs: number,
  keyCount: number,
): Promise<number> {
  const started = await cpuMicroseconds();
  let checks = 0;
  for (let pass = 0; pass < PASSES; pass++) {
    now += stepMs;
    const calls: Promise<unknown>[] = [client.set(TIME_KEY, now)];
    for (let from = 0; from + size <= CHECKS; from += size) {
      const groups = Array.from({ length: size }, (_, i) => {
        const counter = `per-client:${name}.1m:ip=192.0.2.${(from + i) % keyCount}`;
        const check: Check = {
          limit: 'per-client',
          counter,
          policy,
          cost: 1,
          shadow: false,
          onFailure: 'local',
          lease: false,
        };
        // Earlier versions expect lists of checks.
        return Object.assign([check], {
          checks: [check],
          permits: undefined,
          leases: undefined,
          deadline: undefined,
        });
      });
      const { script, keys, args } = encodeBatch(groups, 'sluice:c:');
      calls.push(client.evalsha(scripts[script].sha, keys.length, ...keys, ...args));
      checks += size;
    }
    await Promise.all(calls);
  }
  return ((await cpuMicroseconds()) - started) / checks;
}

const versions = {
  before: await loadVersion(resolve(before)),
  after: await loadVersion(join(import.meta.dirname, '../..')),
};

process.stdout.write('| | before, µs | after, µs | ratio |\n| --- | ---: | ---: | ---: |\n');
for (const [label, policyBefore, policy, size, stepMs, keyCount = CHECKS] of [
  ['sliding-window, 26 per call, same bucket', sliding(Number(bucketsBefore)), sliding(36), 26, 0],
  ['sliding-window, 26 per call, one key', sliding(Number(bucketsBefore)), sliding(36), 26, 0, 1],
  [
    'sliding-window, 26 per call, throttled',
    sliding(Number(bucketsBefore), 10),
    sliding(36, 10),
    26,
    0,
  ],
  [
    'sliding-window, 26 per call, every tenth bucket',
    sliding(Number(bucketsBefore)),
    sliding(36),
    26,
    10 * BUCKET_MS,
  ],
  [
    'sliding-window, 26 per call, every bucket',
    sliding(Number(bucketsBefore)),
    sliding(36),
    26,
    BUCKET_MS,
  ],
  ['sliding-window, 1 per call', sliding(Number(bucketsBefore)), sliding(36), 1, 0],
  ['fixed-window, 26 per call', fixed, fixed, 26, 0],
  ['fixed-window, 1 per call', fixed, fixed, 1, 0],
  ['token-bucket, 26 per call', bucket, bucket, 26, 0],
] as const) {
  await client.flushdb();
  const sides = [
    { name: 'before', ...versions.before, policy: policyBefore },
    { name: 'after', ...versions.after, policy },
  ] as const;
  const costs: { before: number; after: number }[] = [];
  for (let round = 0; round <= ROUNDS; round++) {
    const costOf = { before: 0, after: 0 };
    for (const side of round % 2 === 0 ? sides : sides.toReversed())
      costOf[side.name] = await cost(side, size, stepMs, keyCount);
    // The first round creates the counters.
    if (round > 0) costs.push(costOf);
  }
  const numbers = [
    upperMedian(costs.map((each) => each.before)),
    upperMedian(costs.map((each) => each.after)),
    upperMedian(costs.map((each) => each.after / each.before)),
  ];
  process.stdout.write(
    `| ${label} | ${numbers.map((number) => number.toFixed(2)).join(' | ')} |\n`,
  );
}
client.disconnect();
