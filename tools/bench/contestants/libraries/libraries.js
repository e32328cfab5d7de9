/**
 * The libraries that `npm run bench -- library` compares with Sluice. This file is JavaScript,
 * because the type checker runs without their packages.
 *
 * Each function gets a `LibrarySetting` and the class `Redis` of the ioredis that Sluice uses, and
 * resolves with a `Check` (see library-process.ts). Imports are dynamic, because their time is
 * measured.
 */
import { createHash } from 'node:crypto';

export const LIBRARIES = {
  /** Only its store is measured, because the middleware needs a request. */
  'express-rate-limit': async ({ limit, windowSeconds, redisUrl }, Redis) => {
    const { rateLimit } = await import('express-rate-limit');
    const { RedisStore } = await import('rate-limit-redis');
    const client = new Redis(redisUrl);
    const store = new RedisStore({
      sendCommand: (command, ...args) => client.call(command, ...args),
    });
    rateLimit({ store, limit, windowMs: 1_000 * windowSeconds });
    return async (key) => (await store.increment(key)).totalHits <= limit;
  },

  'rate-limiter-flexible': async ({ limit, windowSeconds, redisUrl }, Redis) => {
    const { RateLimiterRedis, RateLimiterRes } = await import('rate-limiter-flexible');
    const limiter = new RateLimiterRedis({
      storeClient: new Redis(redisUrl),
      points: limit,
      duration: windowSeconds,
    });
    const denied = (error) => {
      if (error instanceof RateLimiterRes) return false;
      throw error;
    };
    return (key) => limiter.consume(key).then(() => true, denied);
  },

  '@upstash/ratelimit': async ({ algorithm, limit, windowSeconds, redisUrl }, Redis) => {
    const { Ratelimit } = await import('@upstash/ratelimit');
    const client = new Redis(redisUrl);
    // Its scripts have a flag that only Upstash's servers know.
    const loaded = new Map();
    const evalsha = (sha, keys, args) => {
      const known = loaded.get(sha);
      return known === undefined
        ? Promise.reject(new Error('NOSCRIPT'))
        : client.evalsha(known, keys.length, ...keys, ...args);
    };
    const redis = {
      evalsha,
      eval: async (script, keys, args) => {
        const sha = createHash('sha1').update(script).digest('hex');
        loaded.set(sha, String(await client.script('LOAD', script.replace(/^#!.*/, ''))));
        return evalsha(sha, keys, args);
      },
    };
    const window = `${windowSeconds} s`;
    const limiter = new Ratelimit({
      prefix: algorithm,
      redis,
      limiter: {
        'fixed-window': () => Ratelimit.fixedWindow(limit, window),
        'sliding-window': () => Ratelimit.slidingWindow(limit, window),
        'token-bucket': () => Ratelimit.tokenBucket(limit, window, limit),
      }[algorithm](),
    });
    return async (key) => (await limiter.limit(key)).success;
  },
};
