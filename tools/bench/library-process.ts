/**
 * One rate limiting library in a process of its own, for `library.ts`. It reports how long it took
 * until the first decision, and then executes the commands that its parent sends.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { createLimiter } from '../../src/library/types/index.d.ts';

/** The algorithms with which libraries are compared. */
export type Algorithm = 'fixed-window' | 'sliding-window' | 'token-bucket';

/** The library that a process measures, and its limit. */
export interface LibrarySetting {
  readonly library: keyof typeof LIBRARIES;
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

/** Each uses ioredis. Imports are dynamic, because their time is measured. */
const LIBRARIES = {
  /** Only its store, because the middleware needs a request. */
  'express-rate-limit': async ({
    limit,
    windowSeconds,
    redisUrl,
  }: LibrarySetting): Promise<Check> => {
    const { rateLimit } = await import('express-rate-limit');
    const { RedisStore } = await import('rate-limit-redis');
    const { Redis } = await import('ioredis');
    const client = new Redis(redisUrl);
    const store = new RedisStore({
      sendCommand: (command, ...args) => client.call(command, ...args) as Promise<number>,
    });
    rateLimit({ store, limit, windowMs: 1_000 * windowSeconds });
    return async (key) => (await store.increment(key)).totalHits <= limit;
  },

  'rate-limiter-flexible': async ({
    limit,
    windowSeconds,
    redisUrl,
  }: LibrarySetting): Promise<Check> => {
    const { RateLimiterRedis, RateLimiterRes } = await import('rate-limiter-flexible');
    const { Redis } = await import('ioredis');
    const limiter = new RateLimiterRedis({
      storeClient: new Redis(redisUrl),
      points: limit,
      duration: windowSeconds,
    });
    const denied = (error: unknown): boolean => {
      if (error instanceof RateLimiterRes) return false;
      throw error;
    };
    return (key) => limiter.consume(key).then(() => true, denied);
  },

  '@upstash/ratelimit': async (setting: LibrarySetting): Promise<Check> => {
    const { algorithm, limit, windowSeconds, redisUrl } = setting;
    const { Ratelimit } = await import('@upstash/ratelimit');
    const { Redis } = await import('ioredis');
    const client = new Redis(redisUrl);
    // Its scripts have a flag that only Upstash's servers know.
    const loaded = new Map<string, string>();
    const evalsha = (sha: string, keys: string[], args: (string | number)[]): Promise<unknown> => {
      const known = loaded.get(sha);
      return known === undefined
        ? Promise.reject(new Error('NOSCRIPT'))
        : client.evalsha(known, keys.length, ...keys, ...args);
    };
    const redis = {
      evalsha,
      eval: async (script: string, keys: string[], args: (string | number)[]): Promise<unknown> => {
        const sha = createHash('sha1').update(script).digest('hex');
        loaded.set(sha, String(await client.script('LOAD', script.replace(/^#!.*/, ''))));
        return evalsha(sha, keys, args);
      },
    };
    const window = `${windowSeconds} s` as const;
    const limiter = new Ratelimit({
      prefix: algorithm,
      redis: redis as unknown as ConstructorParameters<typeof Ratelimit>[0]['redis'],
      limiter: {
        'fixed-window': () => Ratelimit.fixedWindow(limit, window),
        'sliding-window': () => Ratelimit.slidingWindow(limit, window),
        'token-bucket': () => Ratelimit.tokenBucket(limit, window, limit),
      }[algorithm](),
    });
    return async (key) => (await limiter.limit(key)).success;
  },

  Sluice: async ({ algorithm, limit, windowSeconds, redisUrl }: LibrarySetting): Promise<Check> => {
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
  },
} as const;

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
const check = await LIBRARIES[setting.library](setting);
await check('first');
const startMs = performance.now() - from;
process.on('message', async (load: Load) => process.send?.(await apply(check, load)));
process.on('disconnect', () => process.exit());
process.send?.({ startMs, heapBytes: heapBytes() - heapBefore } satisfies Started);
