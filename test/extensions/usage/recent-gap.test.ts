/** Which losses of usage concern the current or the last period, and so reach the status. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Period } from '../../../src/base/calendar.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { recentGap } from '../../../src/extensions/usage/recent-gap.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const NOW = Date.parse('2027-03-31T12:00:00Z');
const MONTHLY = { rate: '9/1mo' };
const DAILY = { rate: '9/1d', calendar: { timeZone: 'UTC' } };

function limitsOf(limits: readonly object[]) {
  const file = {
    redis: { url: 'redis://127.0.0.1:1' },
    limits: Object.fromEntries(limits.map((limit, i) => [`l${i}`, { key: 'ip', ...limit }])),
    routes: [{ respond: {}, limits: limits.map((_, i) => `l${i}`) }],
  };
  const loaded = loadConfig(JSON.stringify(file), 'f', {});
  assert.ok('config' in loaded, JSON.stringify(loaded));
  return loaded.config.limits.values();
}

/** Returns whether a loss that concerns all limits at this time is reported. */
function isReported(time: string, limits: readonly object[], firstDays = new Set<number>()) {
  const at = Date.parse(time);
  const gapIn = (_name: string, { start, end }: Period) =>
    start <= at && at < end ? { from: at, to: at } : undefined;
  const gapOfLimits = (_limits: unknown, start: number) => gapIn('', { start, end: Infinity });
  const billing = { limits: limitsOf(limits), firstDays, now: NOW };
  return recentGap({ gapIn, gapOfLimits, markedPeriods: [] }, billing) !== undefined;
}

it('a loss is reported until the period after it has ended, for any limit', () => {
  assert.equal(isReported('2027-02-01T00:00Z', [DAILY, MONTHLY]), true);
  assert.equal(isReported('2027-01-31T23:59Z', [DAILY, MONTHLY]), false);
  assert.equal(isReported('2027-03-30T00:00Z', [DAILY]), true);
  assert.equal(isReported('2027-03-29T23:59Z', [DAILY]), false);
  assert.equal(isReported('2027-03-31T00:00Z', [{ rate: '9/1m' }]), false);
});

it('periods follow the calendars of limits and of customers', async () => {
  const inTokyo = { ...MONTHLY, calendar: { timeZone: 'Asia/Tokyo' } };
  assert.equal(isReported('2027-01-31T23:59Z', [MONTHLY, inTokyo]), true);

  const records = new Records(systemClockWith({ now: () => NOW }));
  await records.put([{ kind: 'customer', client: 'ip=127.0.0.1', value: { firstDay: 1 } }]);
  const fromThe20th = [{ ...MONTHLY, calendar: { firstDay: 20 } }];
  assert.equal(isReported('2027-02-10T00:00Z', fromThe20th), false);
  assert.equal(isReported('2027-02-10T00:00Z', fromThe20th, new Set(records.firstDays)), true);
});

it('a marked period is reported even if its limit is gone', () => {
  const isMarkReported = (start: string, end: string): boolean => {
    const name = `gone:${Date.parse(start) / 1_000}-${Date.parse(end) / 1_000}`;
    const gapIn = (wanted: string, period: Period) =>
      wanted === name ? { from: period.start, to: period.end } : undefined;
    const billing = { limits: [], firstDays: new Set<number>(), now: NOW };
    return (
      recentGap({ gapIn, gapOfLimits: () => undefined, markedPeriods: [name] }, billing) !==
      undefined
    );
  };
  assert.equal(isMarkReported('2027-02-01', '2027-03-01'), true);
  assert.equal(isMarkReported('2027-01-01', '2027-02-01'), false);
  assert.equal(isMarkReported('2027-03-30', '2027-03-31'), true);
  assert.equal(isMarkReported('2027-03-29', '2027-03-30'), false);
});
