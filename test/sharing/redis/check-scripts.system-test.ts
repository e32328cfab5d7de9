/**
 * `check_sliding.lua` decides like `check.lua` in a real Redis. `check-scripts.test.ts` has a short
 * version of this test, which needs no Redis.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TIME_KEY, virtualScripts } from '../../support/algorithms/virtual-scripts.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { ScriptHost } from './compare-check-scripts.ts';
import { compareCheckScripts } from './compare-check-scripts.ts';

/** Runs a script, and returns its reply, and the bytes and the last TTL that each key was given. */
function observed(source: string): string {
  return `
    local real = redis
    local redis = { pcall = real.pcall }
    function redis.call(command, ...)
      local key, _, option, ttl = ...
      if command == 'SET' and option ~= 'KEEPTTL' then real.call('SET', key .. ':ttl', ttl) end
      return real.call(command, ...)
    end
    local reply = (function() ${source} end)()
    local stored = {}
    for i, key in ipairs(KEYS) do
      local value, ttl = unpack(real.call('MGET', key, key .. ':ttl'))
      stored[i] = { { string.byte(value or '', 1, -1) }, ttl }
    end
    return { reply, stored }`;
}

describe('check_sliding.lua', () => {
  it('has the same replies, stored bytes and TTLs as check.lua', async (t) => {
    await using server = await startRedis();
    const redis = new Redis(server.url);
    t.after(() => redis.disconnect());
    const scripts = virtualScripts();
    const shas = {
      check: String(await redis.script('LOAD', observed(scripts.check.source))),
      checkSliding: String(await redis.script('LOAD', observed(scripts.checkSliding.source))),
    };

    const host: ScriptHost = {
      clear: () => redis.flushall(),
      setTime: (now) => redis.set(TIME_KEY, now),
      check: async (script, keys, args) => {
        const result = await redis.evalsha(shas[script], keys.length, ...keys, ...args);
        assert.ok(Array.isArray(result));
        return { reply: result[0], stored: result[1] };
      },
      reset: (key, args) => redis.eval(scripts.reset.source, 1, key, ...args),
      append: (key, suffix) => redis.append(key, suffix),
    };
    await compareCheckScripts(host, randomRuns(1_000));
  });
});
