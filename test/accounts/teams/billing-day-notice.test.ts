/**
 * A new billing day begins no sooner than five seconds after the change. Otherwise, an instance
 * that has not received the change yet would count the team's requests in another month.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { startTeamShop } from '../../support/instances/team-shop.ts';

/** Starts an instance in which the key `a` has used up January's quota of the team `acme`. */
async function startWithUsedMonth() {
  const shop = await startTeamShop();
  await shop.ok('PUT', '/v1/customers/a', { team: 'acme' });
  assert.equal(await shop.useUp('a'), 2);
  return shop;
}

describe('a billing day that changes just before a used month ends', () => {
  const cases = [
    { changedAt: '2090-01-31T23:59:54Z', month: '2090-02', allowedOnFebruary7: 2 },
    { changedAt: '2090-01-31T23:59:56Z', month: '2090-03', allowedOnFebruary7: 0 },
  ];

  for (const { changedAt, month, allowedOnFebruary7 } of cases) {
    it(`begins in ${month} after a change at ${changedAt}`, async () => {
      await using shop = await startWithUsedMonth();
      shop.goTo(changedAt);
      const { firstMonths } = await shop.ok('PATCH', '/v1/teams/acme', { firstDay: 7 });

      shop.goTo('2090-02-01');
      assert.equal(await shop.useUp('a'), 2);
      shop.goTo('2090-02-07');
      assert.equal(await shop.useUp('a'), allowedOnFebruary7);
      assert.deepEqual(firstMonths, [
        { limit: 'monthly', from: `${month}-01T00:00:00.000Z`, to: `${month}-07T00:00:00.000Z` },
      ]);
    });
  }
});
