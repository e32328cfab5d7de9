/** The checks that compare the limits of a route do not compare all pairs of them. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { validateConfig } from '../../../src/config/load-config.ts';
import { countLookups } from '../../support/time/count-lookups.ts';

/** Checks a route on which every second limit has a plan, and the others have this rate. */
function lookupsFor(count: number, rate: string): number {
  const key = 'header:x-api-key';
  const withPlan = { key, rate: '10/1m', plans: { pro: { rate: '100/1m' } } };
  const limits = Object.fromEntries(
    Array.from({ length: count }, (_, i) => [`limit-${i}`, i % 2 === 0 ? withPlan : { key, rate }]),
  );
  const routes = [{ respond: {}, limits: Object.keys(limits) }];
  return countLookups(() => {
    assert.ok('config' in validateConfig({ customers: key, routes, limits }, 'test'));
  });
}

it('four times the limits on a route take four times the work, with or without warnings', () => {
  for (const rate of ['1000/1m', '1/1m']) {
    assert.ok(lookupsFor(400, rate) < 5 * lookupsFor(100, rate), rate);
  }
});
