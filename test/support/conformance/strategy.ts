/**
 * The tests that every sharing strategy must pass. Call {@link strategyConformance} with a function
 * that creates it. All tests share one instance, with separate counters.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { ALGORITHM_NAMES, ALGORITHMS } from '../../../src/algorithms/registry.ts';
import type { Check, Reservation, Strategy } from '../../../src/sharing/strategy.ts';
import { ENDLESS_MS } from '../time/endless-window.ts';
import { eventually } from '../time/eventually.ts';
import { letTimePass } from '../time/let-time-pass.ts';
import { runWallClock } from '../time/run-wall-clock.ts';

// Windows of 10,000 days, aligned to Unix time. The next one starts in 2052, so none ends during a
// test.
const NUMBERS = {
  rates: [{ count: 5, windowMs: ENDLESS_MS }],
  burst: undefined,
  max: 2,
  permitTtlMs: 30_000,
};
/** One for each algorithm with a counter. */
export const WINDOWED_POLICIES: readonly Policy[] = [
  ...ALGORITHM_NAMES.flatMap((name): readonly Policy[] =>
    ALGORITHMS[name].policies(NUMBERS),
  ).filter((policy) => 'windowMs' in policy),
  { algorithm: 'calendar-window', limit: 5, windowMs: ENDLESS_MS, end: 3 * ENDLESS_MS },
];
/** The policy of a ban, and of a limit such as `1/1h`. */
const SINGLE_UNIT: Policy = {
  algorithm: 'sliding-window',
  limit: 1,
  windowMs: ENDLESS_MS,
};
const CONCURRENCY: Policy = { algorithm: 'concurrency', limit: 2, permitTtlMs: 30_000 };

let serial = 0;
export function check(policy: Policy, extra: Partial<Check> = {}): Check {
  serial += 1;
  return {
    limit: 'suite',
    counter: `suite:${serial}`,
    policy,
    cost: 1,
    shadow: false,
    onFailure: 'local',
    lease: false,
    ...extra,
  };
}

export interface Harness {
  readonly strategy: Strategy;
  /** Another instance that shares the counters exactly. The harness starts and closes it. */
  readonly other?: Strategy;
  readonly close?: () => Promise<void>;
  /** Whether refunds are asynchronous, because the counters are in another process. */
  readonly settlesLater?: boolean;
}

export interface Contract {
  /** False for strategies without `concurrency`, which must throw. Default true. */
  readonly concurrency?: boolean;
  /** Whether the harness has an `other` instance. Default false. */
  readonly twoInstances?: boolean;
}

export function strategyConformance(
  name: string,
  make: () => Promise<Harness>,
  { concurrency = true, twoInstances = false }: Contract = {},
): void {
  describe(`${name} conforms to the contract of a sharing strategy`, () => {
    let harness: Harness;
    let strategy: Strategy;
    let wallClock: Disposable;
    before(async () => {
      // Some tests need a refund that is later than its decision.
      wallClock = runWallClock();
      harness = await make();
      strategy = harness.strategy;
      assert.equal(harness.other !== undefined, twoInstances, 'the contract fits the harness');
      await strategy.start();
    });
    after(async () => {
      using _wallClock = wallClock;
      await strategy.close();
      await harness.close?.();
    });
    const send = async (...checks: Check[]): Promise<Reservation> => strategy.reserve(checks);
    const assertRemaining = async (c: Check, expected: number): Promise<void> => {
      // A token bucket does not refund what it has refilled since, which takes as long to be
      // refilled again.
      const isLater = harness.settlesLater === true || c.policy.algorithm === 'token-bucket';
      const assertNow = async (): Promise<true> => {
        assert.equal((await strategy.peek(c)).remaining, expected);
        return true;
      };
      await (isLater ? eventually(`${expected} units remain`, assertNow) : assertNow());
    };

    for (const policy of WINDOWED_POLICIES) {
      const label = policy.algorithm;

      it(`${label}: allows exactly the limit, then returns a retry time`, async () => {
        const c = check(policy);
        const remaining: number[] = [];
        for (let i = 0; i < 5; i++) {
          const decision = await send(c);
          assert.equal(decision.allowed, true);
          assert.equal(decision.decisions[0]?.retryAfterMs, 0);
          remaining.push(decision.decisions[0]?.remaining ?? -1);
        }
        assert.deepEqual(remaining, [4, 3, 2, 1, 0]);
        const denied = await send(c);
        assert.equal(denied.allowed, false);
        const [v] = denied.decisions;
        assert.equal(v?.remaining, 0);
        assert.ok(
          v !== undefined && v.retryAfterMs > 0 && v.retryAfterMs <= 2 * ENDLESS_MS,
          `retry after ${v?.retryAfterMs}`,
        );
      });

      it(`${label}: charges the cost, and denies a request that fits only partly`, async () => {
        const c = check(policy, { cost: 3 });
        assert.equal((await send(c)).allowed, true);
        const second = await send(c);
        assert.equal(second.allowed, false);
        assert.equal(second.decisions[0]?.remaining, 2);
        assert.equal((await send({ ...c, cost: 2 })).allowed, true);
      });

      it(`${label}: refunds the units that a request has not used`, async () => {
        const c = check(policy, { cost: 5 });
        const [decision] = (await send(c)).decisions;
        assert.ok(decision);
        assert.equal((await send(c)).allowed, false);
        strategy.settle(c, decision, 2);
        await assertRemaining(c, 3);
      });

      it(`${label}: charges additional units of a request, even above the limit`, async () => {
        const c = check(policy, { cost: 2 });
        const [decision] = (await send(c)).decisions;
        assert.ok(decision);
        strategy.settle(c, decision, 7);
        await assertRemaining(c, 0);
        const [denial] = (await send({ ...c, cost: 1 })).decisions;
        assert.equal(denial?.allowed, false);
        assert.equal(denial.remaining, 0);
      });

      it(`${label}: repeated corrections never return units of other requests`, async () => {
        const c = check(policy);
        const [decision] = (await send(c)).decisions;
        assert.ok(decision);
        assert.equal((await send(c)).allowed, true);
        let cost = 1;
        for (const units of [2, 3, 9, 4, 1, 3, 0]) {
          strategy.settle({ ...c, cost }, decision, units);
          cost = units;
          await assertRemaining(c, Math.max(0, 4 - units));
        }
        assert.equal((await send({ ...c, cost: 5 })).allowed, false);
      });

      it(`${label}: a check without cost needs a unit left, but charges nothing yet`, async () => {
        const c = check(policy, { cost: 0 });
        const first = await send(c);
        for (let i = 0; i < 9; i++) assert.equal((await send(c)).decisions[0]?.remaining, 5);
        assert.equal((await send({ ...c, cost: 4 })).allowed, true);
        const last = await send(c);
        assert.deepEqual([last.allowed, last.decisions[0]?.remaining], [true, 1]);
        for (const { decisions } of [first, last]) {
          assert.ok(decisions[0]);
          strategy.settle(c, decisions[0], 1);
        }
        await assertRemaining(c, 0);
        const denied = await send(c);
        assert.equal(denied.allowed, false);
        assert.ok((denied.decisions[0]?.retryAfterMs ?? 0) > 0);
      });

      it(`${label}: a check that needs less than its cost takes all that is left`, async () => {
        const c = check(policy, { cost: 3 });
        const guess = { ...c, cost: 4, needs: 1 };
        assert.equal((await send(c)).allowed, true);
        // This denial must not be repeated for a check that needs less.
        assert.equal((await send(c)).allowed, false);

        const all = await Promise.all([send(guess), send(guess), send({ ...c, cost: 1 })]);
        const [taken, ...denials] = all.map(({ decisions }) => decisions[0]);
        assert.ok(taken);
        assert.deepEqual([taken.allowed, taken.remaining], [true, 0]);
        for (const denial of denials) {
          assert.deepEqual([denial?.allowed, denial?.remaining], [false, 0]);
        }

        // The whole cost was charged, so the correction leaves exactly one unit.
        strategy.settle(guess, taken, 1);
        await assertRemaining(c, 1);
        await eventuallyAllowed(strategy, guess);
      });

      if (twoInstances) {
        it(`${label}: all instances deny while one holds the rest, until its refund`, async () => {
          const { other } = harness;
          assert.ok(other);

          const c = check(policy, { cost: 2 });
          const guess = { ...c, cost: 4, needs: 1 };
          assert.equal((await other.reserve([c])).allowed, true);
          const [taken] = (await send(guess)).decisions;
          assert.ok(taken?.allowed);
          assert.equal((await other.reserve([guess])).allowed, false);
          assert.equal((await send(guess)).allowed, false);

          strategy.settle(guess, taken, 1);
          await eventuallyAllowed(other, { ...guess, cost: 1 });
          await eventuallyAllowed(strategy, guess);
          assert.equal((await other.reserve([guess])).allowed, false);
        });
      }

      it(`${label}: a cost above the limit is allowed if the check needs less`, async () => {
        const c = check(policy, { cost: 9, needs: 5 });
        const [decision] = (await send(c)).decisions;
        assert.ok(decision);
        assert.deepEqual([decision.allowed, decision.remaining], [true, 0]);
        strategy.settle(c, decision, 2);
        await assertRemaining(c, 3);
      });

      it(`${label}: a check that needs more than its cost leaves the rest spare`, async () => {
        const c = check(policy);
        const modest = { ...c, needs: 4 };
        assert.equal((await send({ ...c, needs: 6 })).allowed, false);
        assert.equal((await send(modest)).decisions[0]?.remaining, 4);
        assert.equal((await send(modest)).decisions[0]?.remaining, 3);

        const [denial] = (await send(modest)).decisions;
        assert.ok(denial);
        assert.deepEqual([denial.allowed, denial.remaining], [false, 3]);
        assert.ok(denial.retryAfterMs > 0);
        assert.equal((await send({ ...c, cost: 0, needs: 4 })).allowed, false);
        assert.equal((await send({ ...c, needs: 3 })).decisions[0]?.remaining, 2);
        assert.equal((await send(c)).decisions[0]?.remaining, 1);
      });

      it(`${label}: refunds no units from before a reset`, async () => {
        const c = check(policy);
        const large = { ...c, cost: 4 };
        const [decision] = (await send({ ...c, cost: 2 })).decisions;
        assert.ok(decision);
        strategy.settle({ ...c, cost: 2 }, decision, 4);
        await assertRemaining(c, 1);
        await strategy.reset(c);
        await letTimePass(2);
        assert.equal((await send(c)).decisions[0]?.remaining, 4);
        strategy.settle(large, decision, 0);
        await letTimePass(harness.settlesLater === true ? 50 : 0);
        assert.equal((await strategy.peek(c)).remaining, 4);
      });

      it(`${label}: peek charges nothing, and reset deletes the counter`, async () => {
        const c = check(policy);
        assert.deepEqual(await strategy.peek(c), { present: false, remaining: 5, resetMs: 0 });
        await send({ ...c, cost: 4 });
        const seen = await strategy.peek(c);
        assert.equal(seen.remaining, 1);
        assert.equal(seen.present, true);
        assert.equal((await strategy.peek(c)).remaining, 1);
        assert.equal(await strategy.reset(c), true);
        assert.equal(await strategy.reset(c), false);
        assert.equal((await send(c)).decisions[0]?.remaining, 4);
      });
    }

    it('allows exactly the limit of many simultaneous requests, in their order', async () => {
      const policy: Policy = {
        algorithm: 'sliding-window',
        limit: 100,
        windowMs: ENDLESS_MS,
      };
      const c = check(policy);
      const decisions = await Promise.all(Array.from({ length: 400 }, () => send(c)));
      assert.equal(decisions.filter((v) => v.allowed).length, 100);
      assert.ok(decisions.slice(0, 100).every((v) => v.allowed));
    });

    it('returns no units of others after a guess near the largest sliding window', async () => {
      const limit = 2 ** 32 - 10;
      const c = check({ algorithm: 'sliding-window', limit, windowMs: ENDLESS_MS });
      const guess = { ...c, cost: 1_000, needs: 1 };
      assert.equal((await send({ ...c, cost: limit - 5 })).allowed, true);
      const [decision] = (await send(guess)).decisions;
      if (decision?.allowed === true) strategy.settle(guess, decision, 0);
      await assertRemaining(c, 5);
    });

    it('charges and refunds a single unit that a check has not reserved', async () => {
      const login = check(SINGLE_UNIT, { cost: 0 });
      const other = check({ ...SINGLE_UNIT, limit: 5 });
      const [decision] = (await send(login, other)).decisions;
      assert.ok(decision?.allowed);

      // The charge and the refund find the decision by its time, which must differ from theirs.
      await letTimePass(2);
      strategy.settle(login, decision, 1);
      await assertRemaining(login, 0);
      assert.equal((await send(login, other)).allowed, false);

      strategy.settle({ ...login, cost: 1 }, decision, 0);
      await assertRemaining(login, 1);
      await eventuallyAllowed(strategy, login);
    });

    it('a check that only reads sees the charges of others, alone and in a group', async () => {
      const ban = check(SINGLE_UNIT);
      const reading = { ...ban, cost: 0, onlyReads: true };
      const other = check({ ...SINGLE_UNIT, limit: 5 });
      assert.equal((await send(reading)).decisions[0]?.remaining, 1);
      assert.equal((await send({ ...other, cost: 0, onlyReads: true })).decisions[0]?.remaining, 5);
      assert.equal((await send(other, reading)).allowed, true);

      assert.equal((await send(ban)).allowed, true);
      assert.equal((await send(reading)).allowed, false);
      assert.equal((await send(other, reading)).allowed, false);
      await assertRemaining(other, 4);
    });

    it('charges all checks of a group or none', async () => {
      const [fixed, , , bucket] = WINDOWED_POLICIES;
      assert.ok(fixed && bucket);
      const wide = check(fixed);
      const narrow = check({ ...bucket, limit: 1, burst: 1 } as Policy);
      assert.equal((await send(wide, narrow)).allowed, true);
      for (let i = 0; i < 3; i++) {
        const denied = await send(wide, narrow);
        assert.equal(denied.allowed, false);
        assert.notEqual(denied.decisions[0]?.allowed, false);
        assert.equal(denied.decisions[1]?.allowed, false);
      }
      await assertRemaining(wide, 4);
    });

    it('shadow checks never deny a group, and are charged only if they are allowed', async () => {
      const [sliding, fixed] = WINDOWED_POLICIES;
      assert.ok(fixed && sliding);
      const enforced = check(fixed);
      const shadow = check({ ...sliding, limit: 1 } as Policy, { shadow: true });
      assert.equal((await send(enforced, shadow)).decisions[1]?.allowed, true);
      const second = await send(enforced, shadow);
      assert.equal(second.allowed, true);
      assert.equal(second.decisions[1]?.allowed, false);
      assert.equal((await strategy.peek(shadow)).remaining, 0);
      await assertRemaining(enforced, 3);
      const full = check({ ...fixed, limit: 1 } as Policy);
      const watched = check(sliding, { shadow: true });
      await send(full, watched);
      assert.equal((await send(full, watched)).allowed, false);
      await assertRemaining(watched, 4);
    });

    if (!concurrency) {
      it('throws for concurrency, without charging the other checks', async () => {
        const [fixed] = WINDOWED_POLICIES;
        assert.ok(fixed);
        const other = check(fixed);
        await assert.rejects(async () => strategy.reserve([other, check(CONCURRENCY)]));
        assert.equal((await strategy.peek(other)).remaining, 5);
      });
    } else {
      it('limits concurrency until permits are released', async () => {
        const c = check(CONCURRENCY);
        const first = await send(c);
        const second = await send(c);
        assert.deepEqual([first.decisions[0]?.remaining, second.decisions[0]?.remaining], [1, 0]);
        const denied = await send(c);
        assert.equal(denied.allowed, false);
        assert.ok((denied.decisions[0]?.retryAfterMs ?? 0) > 0);
        assert.equal((await strategy.peek(c)).remaining, 0);
        release(strategy, c, first);
        const third = await eventuallyAllowed(strategy, c);
        assert.equal(third.decisions[0]?.remaining, 0);
        for (const held of [second, third]) release(strategy, c, held);
        await assertRemaining(c, 2);
      });

      it('keeps permits spare for a check that needs several, and takes only one', async () => {
        const c = check(CONCURRENCY);
        const modest = { ...c, needs: 2 };
        assert.equal((await send({ ...c, needs: 3 })).allowed, false);
        const first = await send(modest);
        assert.deepEqual([first.allowed, first.decisions[0]?.remaining], [true, 1]);

        const [denial] = (await send(modest)).decisions;
        assert.ok(denial);
        assert.deepEqual([denial.allowed, denial.remaining], [false, 1]);
        assert.ok(denial.retryAfterMs > 0);

        const second = await send(c);
        for (const held of [first, second]) release(strategy, c, held);
        release(strategy, c, await eventuallyAllowed(strategy, modest));
      });

      it('acquires no permit for a denied group', async () => {
        const [fixed] = WINDOWED_POLICIES;
        assert.ok(fixed);
        const full = check({ ...fixed, limit: 1 } as Policy);
        await send(full);
        const held = check(CONCURRENCY);
        assert.equal((await send(held, full)).allowed, false);
        await assertRemaining(held, 2);
      });
    }

    it('accepts an empty group', async () => {
      assert.deepEqual((await send()).decisions, []);
    });
  });
}

export function release(
  strategy: Strategy,
  c: Check,
  { decisions: [decision] }: Reservation,
): void {
  assert.ok(decision?.permit);
  strategy.settle(c, decision, c.cost);
}

/** Refunds and releases are asynchronous, so this repeats the check until it is allowed. */
function eventuallyAllowed(strategy: Strategy, c: Check): Promise<Reservation> {
  return eventually('the refund or release has an effect', async () => {
    const reservation = await strategy.reserve([c]);
    return reservation.allowed && reservation;
  });
}
