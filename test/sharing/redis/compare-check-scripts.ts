/** Plays random histories with `check_sliding.lua` and with `check.lua`, and compares them. */
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../../src/algorithms/sliding-window.ts';
import { encodeBatch } from '../../../src/sharing/redis/check-batch.ts';
import type { CheckGroup, StoreCheck } from '../../../src/sharing/remote/counter-store.ts';
import { checkOf } from '../../support/instances/redis-strategies.ts';

/** Each script has its own copy of the counters, under its name. */
const SCRIPT_NAMES = ['check', 'checkSliding'] as const;
type ScriptName = (typeof SCRIPT_NAMES)[number];
type ScriptArguments = readonly (string | number)[];

/** A real or a simulated Redis, whose scripts read a clock that the test sets. */
export interface ScriptHost {
  /** Deletes all keys. */
  clear(): Promise<unknown>;
  setTime(now: number): Promise<unknown>;
  /** Runs a script, and returns its reply, and the bytes and TTLs of its keys afterwards. */
  check(
    script: ScriptName,
    keys: readonly string[],
    args: ScriptArguments,
  ): Promise<{ reply: unknown; stored: unknown }>;
  /** Runs `reset.lua`. */
  reset(key: string, args: ScriptArguments): Promise<unknown>;
  append(key: string, suffix: string): Promise<unknown>;
}

/** Redis measures TTLs in real time, and these windows do not end while the test runs. */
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

/** Asserts that both scripts have the same replies, stored bytes and TTLs in `numRuns` histories. */
export async function compareCheckScripts(host: ScriptHost, numRuns: number): Promise<void> {
  async function decide(expected: ScriptName, groups: readonly CheckGroup[]) {
    const { script, keys, args, decode } = encodeBatch(groups, (key) => `${expected}:${key}`);
    assert.equal(script, expected);
    const { reply, stored } = await host.check(script, keys, args);
    return { replies: decode(reply), stored };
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
    for (const copy of SCRIPT_NAMES) await host.reset(`${copy}:${counter}`, args);
  }

  async function corrupt({ counter }: StoreCheck): Promise<void> {
    for (const copy of SCRIPT_NAMES) await host.append(`${copy}:${counter}`, '?');
  }

  await fc.assert(
    fc.asyncProperty(slidingHistory(), async (history) => {
      await host.clear();
      let now = Date.UTC(2026, 0, 1);
      for (const [waitMs, event] of history) {
        now += waitMs;
        await host.setTime(now);
        if ('batch' in event) await compare(event.batch);
        else if ('reset' in event) await reset(event.reset);
        else await corrupt(event.corrupt);
      }
    }),
    { numRuns },
  );
}
