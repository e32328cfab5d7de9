/** A request is charged the cost that one of its headers names. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bench, facts, limit } from '../../support/instances/limiter.ts';
import { problemOf, sync } from '../decisions.ts';

describe('the cost of a request', () => {
  const costly = limit({
    cost: { request: { header: 'x-cost' } },
    rates: [{ count: 10, windowMs: 60_000 }],
  });

  it('is read from the header, and defaults to 1', () => {
    const { set, local } = bench([costly]);
    sync(set.decide(facts({ headers: { 'x-cost': '4' } })));
    sync(set.decide(facts()));
    assert.equal(local.total, 5);
  });

  it('causes a 400 without charges to other keys than the address if it is invalid', () => {
    const key = [[{ kind: 'global' }]] as const;
    const { set, local, events } = bench([limit({ name: 'other', key }), { ...costly, key }]);
    for (const text of [
      '',
      '0',
      '-1',
      '1.5',
      '1e3',
      'many',
      '2147483649',
      '1, 2',
      '99999999999999999999',
    ]) {
      const denial = sync(set.decide(facts({ headers: { 'x-cost': text } })));
      assert.equal(denial.response?.status, 400, text);
      assert.match(String(problemOf(denial)['detail']), /x-cost/);
      assert.deepEqual(denial.denied, []);
    }
    assert.equal(local.total, 0);
    assert.deepEqual(events, []);
  });

  it('above the limit causes a 429 without Retry-After, because no retry can succeed', () => {
    const { set, local } = bench([costly]);
    const decide = (cost: string, limits = set) =>
      sync(limits.decide(facts({ headers: { 'x-cost': cost } })));
    for (const cost of ['11', '2147483648']) {
      const denial = decide(cost);
      assert.deepEqual([denial.response?.status, denial.denied], [429, ['per-client']]);
      assert.ok(!denial.headers.includes('Retry-After'));
      assert.equal(
        problemOf(denial)['detail'],
        'This request costs more than its rate limit allows.',
      );
    }
    assert.equal(local.total, 0);
    assert.equal(decide('10').response, undefined);
    assert.ok(decide('10').headers.includes('Retry-After'));
  });
});
