/** Checks the numbers of "Scheduled jobs" in docs/concepts/algorithms.md, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { WindowedPolicy, WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
const MIDNIGHT = Date.UTC(2026, 0, 1);

/** The rate `1000/1d` with the defaults of each algorithm. */
const RATE = { limit: 1000, windowMs: DAY_MS };
const SLIDING_WINDOW: WindowedPolicy = { algorithm: 'sliding-window', ...RATE };
const FIXED_WINDOW: WindowedPolicy = { algorithm: 'fixed-window', ...RATE };
const TOKEN_BUCKET: WindowedPolicy = { algorithm: 'token-bucket', ...RATE, burst: RATE.limit };

/** Sends one request at each of the times, and returns the number of denials. */
function countDenials(policy: WindowedPolicy, times: readonly number[]): number {
  let state: WindowedState | undefined;
  let denials = 0;
  for (const now of times) {
    const { allowed, next } = algorithmOf(policy).decide(policy, state, 1, now);
    if (allowed) state = next;
    else denials++;
  }
  return denials;
}

/** Returns the times of `count` requests, ten per second from `start` on. */
function run(start: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => start + i * 100);
}

/** Returns the times of a job that sends `count` requests on each of 30 nights. */
function nightlyJob(count: number): number[] {
  return Array.from({ length: 30 }, (_, day) => run(MIDNIGHT + day * DAY_MS, count)).flat();
}

describe('a nightly job under 1000/1d', () => {
  it('is not denied by a sliding window if it uses up to 97% of the limit', () => {
    for (const count of [500, 800, 970]) {
      assert.equal(countDenials(SLIDING_WINDOW, nightlyJob(count)), 0, `${count} requests`);
    }
  });

  it('is denied by a sliding window if it starts earlier than the day before', () => {
    const times = [...run(MIDNIGHT, 800), ...run(MIDNIGHT + DAY_MS - 5 * MINUTE_MS, 800)];
    assert.equal(countDenials(SLIDING_WINDOW, times), 600);
  });

  it('counts in a sliding window for exactly one day', () => {
    const algorithm = algorithmOf(SLIDING_WINDOW);
    for (let now = MIDNIGHT; now < MIDNIGHT + 60 * MINUTE_MS; now += 1000) {
      const { next } = algorithm.decide(SLIDING_WINDOW, undefined, RATE.limit, now);
      assert.equal(algorithm.decide(SLIDING_WINDOW, next, 1, now).retryAfterMs, DAY_MS);
    }
  });

  for (const policy of [FIXED_WINDOW, TOKEN_BUCKET]) {
    it(`is never denied by ${policy.algorithm}`, () => {
      assert.equal(countDenials(policy, nightlyJob(800)), 0);
    });

    it(`can get twice the limit within a day from ${policy.algorithm}`, () => {
      const noon = MIDNIGHT + DAY_MS / 2;
      const times = [noon, noon + DAY_MS].flatMap((time) => Array<number>(1500).fill(time));
      assert.equal(times.length - countDenials(policy, times), 2 * RATE.limit);
    });
  }
});
