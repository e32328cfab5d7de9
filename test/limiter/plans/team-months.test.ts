/** The months of a team whose billing day changes, for all pairs of days. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Calendar } from '../../../src/base/calendar.ts';
import { periodAt } from '../../../src/base/calendar.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { PeriodSelection } from '../../../src/extensions/usage/period-selection.ts';
import type { BillingDays, TeamMonth } from '../../../src/limiter/plans/team-months.ts';
import { teamMonthAt } from '../../../src/limiter/plans/team-months.ts';

const DAYS = Array.from({ length: 31 }, (_, i) => i + 1);
const BERLIN: Calendar = { timeZone: 'Europe/Berlin', firstDay: 1 };
/** The months after this time have 28 days, and a clock change. */
const CHANGED_AT = Date.parse('2027-01-30T12:00:00Z');

/** Returns the months that follow each other, from the month that contains `from`. */
function monthsOf(days: BillingDays, from: number, count: number, calendar?: Calendar) {
  const months: TeamMonth[] = [];
  for (let at = from; months.length < count; at = months.at(-1)?.end ?? at) {
    months.push(teamMonthAt(days, at, calendar));
  }
  return months;
}

function datesOf(days: BillingDays, from: string, count: number): string[] {
  const dateOf = (time: number): string => new Date(time).toISOString().slice(5, 10);
  const months = monthsOf(days, Date.parse(from), count);
  return months.map(({ start, end }) => `${dateOf(start)} ${dateOf(end)}`);
}

describe('the months of a team', () => {
  const changedAt = Date.parse('2027-01-06');

  it('get a new day when the month of the change ends', () => {
    const days = { firstDay: 17, earlierDays: [{ changedAt }] };
    assert.deepEqual(datesOf(days, '2027-01-06', 3), ['01-01 02-01', '02-01 02-17', '02-17 03-17']);
  });

  it('get a new day from the start of a month without usage', () => {
    const days = { firstDay: 17, earlierDays: [{ changedAt, wasUnused: true as const }] };
    assert.deepEqual(datesOf(days, '2026-12-20', 3), ['12-01 01-01', '01-01 01-17', '01-17 02-17']);
  });

  it('ignore a day that was replaced before it began', () => {
    const earlierDays = [{ changedAt }, { firstDay: 17, changedAt: changedAt + DAY_MS }];
    assert.deepEqual(datesOf({ earlierDays }, '2027-01-06', 2), ['01-01 02-01', '02-01 03-01']);
  });

  it('finish a short month before the next change', () => {
    const earlierDays = [{ changedAt }, { firstDay: 17, changedAt: Date.parse('2027-02-02') }];
    assert.deepEqual(datesOf({ firstDay: 3, earlierDays }, '2027-02-02', 3), [
      '02-01 02-17',
      '02-17 03-03',
      '03-03 04-03',
    ]);
  });

  it('follow each other, and are each exported once, for all pairs of days', () => {
    const schedule = { ...BERLIN, unit: 'mo', otherFirstDays: [] } as const;
    // A script runs once a month, on the 10th, and asks for `last` or for that date.
    const dates = Array.from({ length: 9 }, (_, month) => Date.UTC(2026, 10 + month, 10));
    const series = [
      dates.map((date) => new PeriodSelection(schedule, 'last', date)),
      dates.map((date) => new PeriodSelection(schedule, date, Date.UTC(2027, 8))),
    ];
    const storedMonths = new Map<string, TeamMonth>();

    for (const [oldDay, firstDay] of DAYS.flatMap((a) => DAYS.map((b) => [a, b] as const))) {
      const days = { firstDay, earlierDays: [{ firstDay: oldDay, changedAt: CHANGED_AT }] };
      const [current, first, second] = monthsOf(days, CHANGED_AT, 3, BERLIN);
      assert.ok(current && first && second);
      const pair = `from day ${oldDay} to day ${firstDay}`;

      const unchanged = periodAt(CHANGED_AT, 'mo', { ...BERLIN, firstDay: oldDay });
      assert.deepEqual(current, { ...unchanged, firstDay: oldDay }, pair);
      assert.deepEqual([first.start, second.start], [current.end, first.end], pair);
      assert.deepEqual([first.firstDay, second.firstDay], [firstDay, firstDay], pair);
      for (const month of [current, first, second]) {
        storedMonths.set(`${month.firstDay} ${month.end}`, month);
      }
    }

    for (const { end, firstDay } of storedMonths.values()) {
      const whole = periodAt(end - 1, 'mo', { ...BERLIN, firstDay });
      assert.equal(whole.end, end);
      for (const selections of series) {
        const lists = selections.filter(
          (each) => each.select([{ ...whole, billing: each.billingPeriodOf(whole) }]).length > 0,
        );
        assert.equal(lists.length, 1, `day ${firstDay}, until ${new Date(end).toISOString()}`);
      }
    }
  });
});
