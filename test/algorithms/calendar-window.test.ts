import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { CalendarWindowState } from '../../src/algorithms/calendar-window.ts';
import { calendarWindow } from '../../src/algorithms/calendar-window.ts';
import { periodAt } from '../../src/base/calendar.ts';
import type { Step } from '../support/algorithms/history.ts';
import { replay } from '../support/algorithms/history.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { startLuaReplay } from './lua-replay.ts';

const LIMIT = 10;
const BERLIN = { timeZone: 'Europe/Berlin', firstDay: 1 };
const MAX_SKEW_MS = 5_000;

/** Requests around the boundaries of days, on instances whose clocks differ. */
const histories = fc
  .array(
    fc.record({
      op: fc.constantFrom('check', 'check', 'check', 'force', 'refund'),
      passed: fc.oneof(
        fc.nat(3_000),
        fc.nat(3_000),
        fc.constantFrom(50_000_000, 86_395_000, 86_400_000),
      ),
      skew: fc.integer({ min: -MAX_SKEW_MS, max: MAX_SKEW_MS }),
      cost: fc.nat(5),
    }),
    { minLength: 30, maxLength: 60, size: 'max' },
  )
  .map((events) => {
    let now = Date.parse('2026-10-23T21:59:55Z');
    return events.map(({ op, passed, skew, cost }): Step => {
      now += passed;
      const { start, end } = periodAt(now + skew, 'd', BERLIN);
      const policy = {
        algorithm: 'calendar-window',
        limit: LIMIT,
        windowMs: end - start,
        end,
      } as const;
      return op === 'check'
        ? { op, policy, now, cost }
        : { op, policy, now, cost, chargedAt: now - passed };
    });
  });

describe('calendar-window', () => {
  it('keeps the limit and begins no period twice if clocks differ by seconds', () => {
    fc.assert(
      fc.property(histories, (steps) => {
        let state: CalendarWindowState | undefined;
        const units = new Map<number, number>();
        for (const { op, policy, now, ...rest } of steps) {
          if (op !== 'check' || !('cost' in rest) || policy.algorithm !== 'calendar-window')
            continue;
          if (state !== undefined && now >= calendarWindow.expiresAt(policy, state))
            state = undefined;
          const { allowed, next } = calendarWindow.decide(policy, state, rest.cost, now);
          if (!allowed) continue;
          assert.ok(next.end >= (state?.end ?? 0));
          assert.ok(Math.abs(next.end - now) <= 25 * 3_600_000 + MAX_SKEW_MS);
          state = next;
          const unitsOfPeriod = (units.get(next.end) ?? 0) + rest.cost;
          units.set(next.end, unitsOfPeriod);
          assert.ok(unitsOfPeriod <= LIMIT);
        }
      }),
      { numRuns: randomRuns(3_000) },
    );
  });

  it('makes the same decisions in TypeScript and Lua', async () => {
    await using lua = await startLuaReplay();
    await fc.assert(
      fc.asyncProperty(
        fc.array(histories, { minLength: 20, maxLength: 20, size: 'max' }),
        async (all) => {
          assert.deepEqual(await lua.replay(all), all.map(replay));
        },
      ),
      { numRuns: randomRuns(100) },
    );
  });
});
