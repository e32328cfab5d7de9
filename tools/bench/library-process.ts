/**
 * One rate limiting library in a process of its own, for `library.ts`. It reports how long it took
 * until the first decision, and then executes the commands that its parent sends.
 */
import { join } from 'node:path';
import type { createLimiter } from '../../src/library/types/index.d.ts';

/** The algorithms with which libraries are compared. */
export type Algorithm = 'fixed-window' | 'sliding-window' | 'token-bucket';

/** The library that a process measures, and its limit. */
export interface LibrarySetting {
  readonly library:
    | 'express-rate-limit'
    | 'rate-limiter-flexible'
    | '@upstash/ratelimit'
    | 'Sluice';
  readonly algorithm: Algorithm;
  readonly limit: number;
  readonly windowSeconds: number;
  readonly redisUrl: string;
}

/** Parallel checks: for a thousand users in rotation until `ms` have passed, or once for `key`. */
export interface Load {
  readonly atOnce: number;
  readonly ms?: number;
  readonly key?: string;
}

/** What a process reports after a load. */
export interface LoadResult {
  readonly checks: number;
  readonly allowed: number;
  /** CPU time of this process. */
  readonly micros: number;
  readonly p99Ms: number;
}

/** What a process reports when its library is ready. */
export interface Started {
  /** From the import of the library to its first decision. */
  readonly startMs: number;
  readonly heapBytes: number;
}

/** Resolves with true if the key may spend a unit. */
type Check = (key: string) => Promise<boolean>;

const CLIENTS = 1_000;

/** The type checker must not follow this import, because `npm ci` does not install its packages. */
const OTHERS = join(import.meta.dirname, 'contestants/libraries/libraries.js');
const { LIBRARIES } = await import(OTHERS);

/** Imports ioredis only now, because the time of all imports is measured. */
async function startOther(setting: LibrarySetting): Promise<Check> {
  const { Redis } = await import('ioredis');
  return LIBRARIES[setting.library](setting, Redis);
}

async function startSluice(setting: LibrarySetting): Promise<Check> {
  const { algorithm, limit, windowSeconds, redisUrl } = setting;
  const built = join(import.meta.dirname, '../../dist/index.mjs');
  const library = (await import(built)) as { createLimiter: typeof createLimiter };
  const limiter = library.createLimiter({
    name: algorithm,
    algorithm,
    rate: `${limit}/${windowSeconds}s`,
    // A decision without Redis would be cheaper.
    redis: { url: redisUrl, timeout: '1s' },
    onFailure: 'deny',
  });
  return async (key) => (await limiter.take(key)).allowed;
}

async function apply(check: Check, { atOnce, ms = 0, key }: Load): Promise<LoadResult> {
  const times: number[] = [];
  const before = process.cpuUsage();
  const end = performance.now() + ms;
  let next = 0;
  let allowed = 0;
  const client = async (): Promise<void> => {
    let now = performance.now();
    do {
      const from = now;
      if (await check(key ?? `user-${next++ % CLIENTS}`)) allowed++;
      now = performance.now();
      times.push(now - from);
    } while (now < end);
  };
  await Promise.all(Array.from({ length: atOnce }, client));
  const { user, system } = process.cpuUsage(before);
  const p99Ms = times.sort((a, b) => a - b)[Math.floor(0.99 * times.length)] ?? Number.NaN;
  return { checks: times.length, allowed, micros: user + system, p99Ms };
}

function heapBytes(): number {
  globalThis.gc?.();
  return process.memoryUsage().heapUsed;
}

const setting = JSON.parse(process.argv[2] ?? '') as LibrarySetting;
const heapBefore = heapBytes();
const from = performance.now();
const check = await (setting.library === 'Sluice' ? startSluice(setting) : startOther(setting));
await check('first');
const startMs = performance.now() - from;
process.on('message', async (load: Load) => process.send?.(await apply(check, load)));
process.on('disconnect', () => process.exit());
process.send?.({ startMs, heapBytes: heapBytes() - heapBefore } satisfies Started);
