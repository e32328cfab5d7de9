/**
 * `check.lua` and `check_sliding.lua` have short paths for common checks. They decide like the
 * complete algorithms.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { Redis } from 'ioredis';
import type { WindowedPolicy, WindowedState } from '../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../../src/algorithms/sliding-window.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { encodeBatch } from '../../../src/sharing/redis/check-batch.ts';
import type { CheckGroup, StoreCheck } from '../../../src/sharing/remote/counter-store.ts';
import { RedisData } from '../../../tools/lab/simulation/redis-data.ts';
import { orderlyHistory } from '../../algorithms/support/arbitraries.ts';
import type { Step } from '../../algorithms/support/history.ts';
import { replay } from '../../algorithms/support/history.ts';
import { TIME_KEY, virtualScripts } from '../../algorithms/support/virtual-scripts.ts';
import { checkOf } from '../../integration/redis/redis-gateways.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { startRedis } from '../../support/servers/redis.ts';

const SCRIPTS = { check: loadScript('check'), checkSliding: loadScript('check_sliding') };
const PER_SECOND: readonly WindowedPolicy[] = [
  { algorithm: 'fixed-window', limit: 5, windowMs: 1_000 },
  { algorithm: 'sliding-window', limit: 5, windowMs: 1_000 },
  { algorithm: 'token-bucket', limit: 5, windowMs: 1_000, burst: 6 },
  { algorithm: 'calendar-window', limit: 5, windowMs: 60_000, end: 60_000 },
];

/** The decisions of a history. Each check is made in one call for all of `counters`. */
function decisionsOf(steps: readonly Step[], counters: readonly string[]): string[] {
  let now = 0;
  const data = new RedisData(() => now);
  return steps.flatMap((step) => {
    assert.ok('cost' in step);
    now = step.now;
    const groups = counters.map((counter) => ({
      checks: [{ ...checkOf(counter, step.policy), cost: step.cost }],
      permits: undefined,
      leases: undefined,
      deadline: undefined,
    }));
    const { script, keys, args, decode } = encodeBatch(groups, (counter) => counter);
    return decode(data.run(SCRIPTS[script], keys, args)).map(({ decisions: [decision] }) => {
      assert.ok(decision !== undefined);
      const { allowed, remaining, retryAfterMs, resetMs } = decision;
      return `${allowed ? 'yes' : 'no'} ${remaining} ${retryAfterMs} ${resetMs}`;
    });
  });
}

describe('the scripts of checks', () => {
  it('decide like the algorithms', () => {
    const counters = fc.constantFrom(['a'], ['a', 'b'], ['a', 'a', 'a']);
    fc.assert(
      fc.property(orderlyHistory(['check']), counters, (checks, each) => {
        const isOne = each[1] === 'a';
        const steps = isOne ? checks.flatMap((check) => each.map(() => check)) : checks;
        const decisions = replay(steps).map((line) => line.split(' ').slice(0, 4).join(' '));
        const expected = isOne ? decisions : decisions.flatMap((line) => each.map(() => line));
        assert.deepEqual(decisionsOf(checks, each), expected);
      }),
      { numRuns: randomRuns(2_000) },
    );
  });

  it('decide like the algorithms if checks need more or less than their cost', () => {
    const units = fc.integer({ min: 1, max: 7 });
    const step = fc.record({ cost: fc.nat(7), needs: units, waitMs: fc.nat(400) });
    fc.assert(
      fc.property(fc.constantFrom(...PER_SECOND), fc.array(step), (policy, steps) => {
        let now = 0;
        let state: WindowedState | undefined;
        const data = new RedisData(() => now);
        for (const { cost, needs, waitMs } of steps) {
          now += waitMs;
          const expected = algorithmOf(policy).decide(policy, state, cost, now, undefined, needs);
          if (expected.allowed) state = expected.next;

          const checks = [{ ...checkOf('a', policy), cost, needs }];
          const group = { checks, permits: undefined, leases: undefined };
          const { script, keys, args, decode } = encodeBatch([group], (counter) => counter);
          const decision = decode(data.run(SCRIPTS[script], keys, args))[0]?.decisions[0];
          assert.deepEqual(
            [decision?.allowed, decision?.remaining, decision?.retryAfterMs],
            [expected.allowed, expected.remaining, expected.retryAfterMs],
          );
        }
      }),
      { numRuns: randomRuns(500) },
    );
  });
});

/** The windows are so long that no counter expires in real time, which Redis uses for TTLs. */
const MINUTE_MS = 60_000;
const WINDOWS = {
  short: { windowMs: 20 * MINUTE_MS },
  long: { windowMs: 60 * MINUTE_MS },
};

/** A counter has several limits, as after an override. Charges join under the highest two. */
const RATES = Object.entries(WINDOWS).flatMap(([name, window]) =>
  [1, 3, 8, 40, 100].map((limit) => {
    const policy: SlidingWindowPolicy = { algorithm: 'sliding-window', limit, ...window };
    return { name, policy };
  }),
);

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

function groupOf(checks: readonly StoreCheck[]): CheckGroup {
  return { checks, permits: undefined, leases: undefined };
}

/** Draws what happens to a few counters: batches of checks, resets, and invalid values. */
function slidingHistory() {
  const rarely = fc.nat(4).map((number) => number === 0);
  const client = fc.constantFrom('a', 'b');
  const rate = fc.constantFrom(...RATES);
  const check = fc.tuple(rate, client, rarely, rarely).map(
    ([{ name, policy }, key, onlyReads, shadow]): StoreCheck => ({
      counter: `${name}:${key}`,
      policy,
      cost: onlyReads ? 0 : 1,
      onlyReads,
      shadow,
    }),
  );
  // A group may check a counter twice, but then by the same policy.
  const group = fc.array(check, { minLength: 1, maxLength: 4 }).map((checks) =>
    checks.map((each) => {
      const { policy } = checks.find(({ counter }) => counter === each.counter) ?? each;
      return { ...each, policy };
    }),
  );
  const mixedBatch = fc.array(group, {
    minLength: 1,
    maxLength: 4,
  });
  const singleRateBatch = fc
    .tuple(rate, fc.array(client, { minLength: 1, maxLength: 5 }))
    .map(([{ name, policy }, keys]) => keys.map((key) => [checkOf(`${name}:${key}`, policy)]));

  const event = fc.oneof(
    { weight: 12, arbitrary: fc.record({ batch: mixedBatch }) },
    { weight: 4, arbitrary: fc.record({ batch: singleRateBatch }) },
    { weight: 1, arbitrary: fc.record({ reset: check }) },
    { weight: 1, arbitrary: fc.record({ corrupt: check }) },
  );
  // A negative wait sets the clock back.
  const waitMs = fc.oneof(
    { weight: 3, arbitrary: fc.constant(0) },
    { weight: 4, arbitrary: fc.nat(MINUTE_MS / 2) },
    { weight: 8, arbitrary: fc.nat(25 * MINUTE_MS) },
    { weight: 1, arbitrary: fc.integer({ min: -90 * MINUTE_MS, max: 90 * MINUTE_MS }) },
  );
  return fc.array(fc.tuple(waitMs, event), { minLength: 10, maxLength: 30 });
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

    /** Each script has its own copy of the counters. */
    async function decide(expected: keyof typeof shas, groups: readonly CheckGroup[]) {
      const { script, keys, args, decode } = encodeBatch(groups, (key) => `${expected}:${key}`);
      assert.equal(script, expected);
      const result = await redis.evalsha(shas[script], keys.length, ...keys, ...args);
      assert.ok(Array.isArray(result));
      return { replies: decode(result[0]), stored: result[1] };
    }

    async function compare(batch: readonly (readonly StoreCheck[])[]): Promise<void> {
      // Needs of one unit change no decision, but only check.lua supports them.
      const withNeeds = batch.map((checks) => checks.map((check) => ({ ...check, needs: 1 })));
      const [actual, expected] = await Promise.all([
        decide('checkSliding', batch.map(groupOf)),
        decide('check', withNeeds.map(groupOf)),
      ]);
      assert.deepEqual(actual, expected);
    }

    async function reset({ counter, policy }: StoreCheck): Promise<void> {
      const args = [1, ...algorithmOf(policy).luaArguments(policy)];
      for (const copy of Object.keys(shas)) {
        await redis.eval(scripts.reset.source, 1, `${copy}:${counter}`, ...args);
      }
    }

    async function corrupt({ counter }: StoreCheck): Promise<void> {
      for (const copy of Object.keys(shas)) await redis.append(`${copy}:${counter}`, '?');
    }

    await fc.assert(
      fc.asyncProperty(slidingHistory(), async (history) => {
        await redis.flushall();
        let now = Date.UTC(2026, 0, 1);
        for (const [waitMs, event] of history) {
          now += waitMs;
          await redis.set(TIME_KEY, now);
          if ('batch' in event) await compare(event.batch);
          else if ('reset' in event) await reset(event.reset);
          else await corrupt(event.corrupt);
        }
      }),
      { numRuns: randomRuns(1_000) },
    );
  });
});
