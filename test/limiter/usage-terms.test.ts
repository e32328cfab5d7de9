/** The day, the plan and the quota that a compiled plan gives to the usage of its requests. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { compilePlan } from '../../src/limiter/compiling/plan.ts';

function planWith(rate: string[], mode = 'enforce') {
  const limit = { key: 'header:x-api-key', rate, mode, calendar: { timeZone: 'America/New_York' } };
  const file = { routes: [{ respond: {}, limits: ['quota'] }], limits: { quota: limit } };
  const result = loadConfig(JSON.stringify(file), '', {});
  assert.ok('config' in result, JSON.stringify(result));
  const config = result.config.limits.get('quota');
  assert.ok(config);
  const planAt = compilePlan(config, {}, { kind: 'plan', name: 'pro' }, systemClock);
  return (time: string) => planAt(1, Date.parse(time));
}

it('a day ends at local midnight, also when the clocks change, and the rates stay', () => {
  const at = planWith(['10/1s', '500/1mo']);
  const first = at('2027-03-14T04:59:59Z');
  assert.deepEqual(first.terms, { limit: 'quota', day: '2027-03-13', plan: 'pro', quota: 500 });
  assert.equal(at('2027-03-14T05:00:00Z').terms?.day, '2027-03-14');
  assert.equal(at('2027-03-15T03:59:59Z').terms?.day, '2027-03-14');
  assert.equal(at('2027-03-15T04:00:00Z').terms?.day, '2027-03-15');
  assert.equal(at('2027-04-01T03:59:59Z').rates, first.rates);
  assert.notEqual(at('2027-04-01T04:00:00Z').total, first.total);
});

it('a quota in shadow mode has no thresholds, because it stops nobody', () => {
  assert.partialDeepStrictEqual(planWith(['500/1mo'], 'shadow')('2027-03-14').terms, {
    plan: 'pro',
    quota: undefined,
  });
});

it('a limit without a monthly rate has no terms', () => {
  assert.equal(planWith(['500/1w'])('2027-03-14').terms, undefined);
});
