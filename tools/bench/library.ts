/**
 * Compares Sluice as a library with others for Node.js, on one Redis: CPU time and latency of a
 * check, what each admits, and its start. Run `npm run build` first.
 */

import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { end, spawnOwned } from '../../test/support/machine/child.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { wholeNumberFrom } from '../whole-number.ts';
import type { Algorithm, LibrarySetting, Load, LoadResult, Started } from './library-process.ts';
import { describeMachine } from './machine.ts';
import { installPackages } from './programs.ts';
import { median } from './results.ts';

const ALGORITHMS: Readonly<Record<LibrarySetting['library'], readonly Algorithm[]>> = {
  'express-rate-limit': ['fixed-window'],
  'rate-limiter-flexible': ['fixed-window'],
  '@upstash/ratelimit': ['fixed-window', 'sliding-window', 'token-bucket'],
  Sluice: ['fixed-window', 'sliding-window', 'token-bucket'],
};
const AT_ONCE = [1, 50];
const UNREACHED = { limit: 1_000_000_000, windowSeconds: 3_600 };
const REACHED = { limit: 100, windowSeconds: 2 };
const PARALLEL = 1_000;
const STARTS = 3;
/** V8 has optimized Sluice's code after about this many checks, and smaller libraries earlier. */
const WARM_UP_CHECKS = 50_000;

interface Sample {
  readonly processMicros: number;
  readonly redisMicros: number;
  readonly callsPerCheck: number;
  readonly p99Ms: number;
}

interface Library extends Started, AsyncDisposable {
  readonly name: string;
  apply(load: Load): Promise<LoadResult>;
}

const options = new Command('npm run bench -- library')
  .description('Compares Sluice with other libraries for Node.js. Run "npm run build" first.')
  .option('--rounds <number>', 'measurements of each library', wholeNumberFrom(1), 5)
  .option('--duration <seconds>', 'duration of a measurement', '0.5')
  .option('--only <words>', 'parts of names of libraries or algorithms, separated by commas', '')
  .parse()
  .opts<{ rounds: number; duration: string; only: string }>();

await installPackages(join(import.meta.dirname, 'contestants/libraries'));
await using redis = await startRedis();
const wanted = Object.entries(ALGORITHMS)
  .flatMap(([library, algorithms]) =>
    algorithms.map((algorithm) => ({ library, algorithm }) as LibrarySetting),
  )
  .filter((setting) => options.only.split(',').some((word) => nameOf(setting).includes(word)));

function nameOf({ library, algorithm }: LibrarySetting): string {
  return `${library}, ${algorithm.replace('-', ' ')}`;
}

async function start(setting: LibrarySetting): Promise<Library> {
  const file = `${import.meta.dirname}/library-process.ts`;
  const child = spawnOwned(
    process.execPath,
    ['--expose-gc', file, JSON.stringify({ ...setting, redisUrl: redis.url })],
    {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      env: { ...process.env, NODE_ENV: 'production' },
    },
  );
  const ended = once(child, 'exit').then(() =>
    Promise.reject(new Error(`${nameOf(setting)} ended`)),
  );
  ended.catch(() => {});
  const reply = async <T>(): Promise<T> => {
    const [message] = (await Promise.race([once(child, 'message'), ended])) as [T];
    return message;
  };
  return {
    ...(await reply<Started>()),
    name: nameOf(setting),
    apply: (load) => {
      child.send(load);
      return reply<LoadResult>();
    },
    [Symbol.asyncDispose]: async () => void (await end(child, 'SIGTERM')),
  };
}

/** CPU microseconds and script calls of Redis so far. */
async function redisUsage(): Promise<readonly [micros: number, calls: number]> {
  const info = await redis.cli('INFO', 'everything');
  const read = (field: string): number =>
    Number(new RegExp(`^${field}([\\d.]+)`, 'm').exec(info)?.[1] ?? 0);
  return [
    1e6 * (read('used_cpu_user:') + read('used_cpu_sys:')),
    read('cmdstat_evalsha:calls=') + read('cmdstat_eval:calls='),
  ];
}

async function measure(library: Library, atOnce: number): Promise<Sample> {
  const [microsBefore, callsBefore] = await redisUsage();
  const { checks, allowed, micros, p99Ms } = await library.apply({
    atOnce,
    ms: 1_000 * Number(options.duration),
  });
  const [microsAfter, callsAfter] = await redisUsage();
  if (allowed < checks)
    throw new Error(`${library.name}: ${checks - allowed} of ${checks} checks were denied`);
  return {
    processMicros: micros / checks,
    redisMicros: (microsAfter - microsBefore) / checks,
    callsPerCheck: (callsAfter - callsBefore) / checks,
    p99Ms,
  };
}

/** Counts checks instead of time, so that a slow machine measures optimized code too. */
async function warmUp(library: Library): Promise<void> {
  const load = { atOnce: Math.max(...AT_ONCE), ms: 250 };
  let checks = 0;
  while (checks < WARM_UP_CHECKS) checks += (await library.apply(load)).checks;
}

function print(head: readonly string[], rows: readonly (readonly string[])[]): void {
  const lines = [head, head.map((_, i) => (i === 0 ? '---' : '---:')), ...rows];
  process.stdout.write(`${lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}\n\n`);
}

/** The libraries are measured one after another, and ratios calculated within a round. */
async function compareCosts(): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const libraries: Library[] = [];
  for (const setting of wanted)
    libraries.push(stack.use(await start({ ...setting, ...UNREACHED })));
  for (const library of libraries) await warmUp(library);
  for (const atOnce of AT_ONCE) {
    const samples = libraries.map((): Sample[] => []);
    for (let round = 0; round <= options.rounds; round++) {
      for (const [i, library] of libraries.entries()) {
        const sample = await measure(library, atOnce);
        // In the first round, compilers adapt to the number of concurrent checks.
        if (round > 0) samples[i]?.push(sample);
      }
    }
    const total = ({ processMicros, redisMicros }: Sample): number => processMicros + redisMicros;
    const middle = (of: readonly Sample[], value: (sample: Sample) => number): number =>
      median(of.map(value));
    const others = samples.filter((_, i) => !libraries[i]?.name.startsWith('Sluice'));
    const [fastest = []] = others.toSorted((a, b) => middle(a, total) - middle(b, total));
    print(
      [
        atOnce === 1 ? 'one check at a time' : `${atOnce} checks at once`,
        'CPU µs per check, process + Redis',
        'checks per second and core',
        'ratio',
        'p99 in ms',
        'Redis calls per check',
      ],
      libraries.map(({ name }, i) => {
        const own = samples[i] ?? [];
        const ratios = own.map((sample, round) => total(sample) / total(fastest[round] ?? sample));
        return [
          name,
          `${middle(own, (each) => each.processMicros).toFixed(1)} ` +
            `+ ${middle(own, (each) => each.redisMicros).toFixed(1)}`,
          (Math.round(1e4 / middle(own, total)) * 100).toLocaleString('en'),
          median(ratios).toFixed(2),
          middle(own, (each) => each.p99Ms).toFixed(2),
          middle(own, (each) => each.callsPerCheck).toFixed(2),
        ];
      }),
    );
  }
}

/** Sends parallel checks within a window, and others, for another key, before and after its end. */
async function admitted(
  library: Library,
): Promise<readonly [atOnce: number, aroundTheEnd: number]> {
  const windowMs = 1_000 * REACHED.windowSeconds;
  // All algorithms share this time, because some windows begin at multiples of their length, and
  // others at the first check.
  const begin = Math.ceil((Date.now() + 100) / windowMs) * windowMs;
  const allowedAt = async (part: number, atOnce: number, key: string): Promise<number> => {
    const ms = begin + part * windowMs - Date.now();
    if (ms < 0) throw new Error('this machine is too busy to compare what libraries admit');
    await sleep(ms);
    return (await library.apply({ atOnce, key })).allowed;
  };
  await allowedAt(0.01, 1, 'edge');
  const atOnce = await allowedAt(0.1, PARALLEL, 'parallel');
  const before = await allowedAt(0.8, PARALLEL, 'edge');
  return [atOnce, before + (await allowedAt(1.05, PARALLEL, 'edge'))];
}

async function compareAccuracy(): Promise<void> {
  const rows: string[][] = [];
  for (const setting of wanted) {
    await using library = await start({ ...setting, ...REACHED });
    const startTimes = [library.startMs];
    while (startTimes.length < STARTS) {
      await using another = await start({ ...setting, ...REACHED });
      startTimes.push(another.startMs);
    }
    const [atOnce, aroundTheEnd] = await admitted(library);
    rows.push([
      library.name,
      ...[
        atOnce,
        aroundTheEnd,
        median(startTimes).toFixed(0),
        (library.heapBytes / 1e6).toFixed(1),
      ].map(String),
    ]);
  }
  print(
    [
      `limit of ${REACHED.limit}`,
      `admitted of ${PARALLEL.toLocaleString('en')} parallel checks`,
      'admitted within 0.5 s, around the end of a window',
      'ms from import to first decision',
      'heap in MB',
    ],
    rows,
  );
}

await compareCosts();
await compareAccuracy();
process.stdout.write(`\nMachine: ${describeMachine()}.\n`);
