/**
 * The export of teams whose billing day changes, with a real Redis. The counters are local, because
 * the clock of Redis cannot follow the test. Counting begins on January 6, and so does the
 * first row.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { UsageRow } from '../../../src/extensions/usage/usage-schema.ts';
import { MONTHLY, startTeamShop } from '../../support/instances/team-shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

async function start(url: string) {
  const shop = await startTeamShop({
    redis: { url, timeout: PATIENCE },
    limits: { monthly: { ...MONTHLY, sharing: 'local' } },
  });
  await shop.ok('PUT', '/v1/customers/a', { team: 'acme' });
  const rows = async (period: string) =>
    (await shop.ok('GET', `/v1/limits/monthly/usage?period=${period}`))['usage'] as UsageRow[];
  return {
    ...shop,
    rows,
    /** Uses the whole quota on a date, and waits until the export shows it. */
    async use(date: string): Promise<void> {
      shop.goTo(date);
      const units = await shop.useUp('a');
      assert.ok(units > 0);
      await eventually('the usage is stored', async () =>
        (await rows('current')).some((row) => row.units === units),
      );
    },
    async dates(period: string): Promise<string[]> {
      const found = await rows(period);
      return found.map(({ from, to }) => `${from.slice(5, 10)} ${to.slice(5, 10)}`).sort();
    },
  };
}

describe('the export of a team', () => {
  it('has its label and its inherited quota, and each month once', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    await shop.ok('PUT', '/v1/teams/acme', { label: 'ACME Corp', plan: 'pro' });
    await shop.use('2090-01-06T12:00:00Z');

    // Only the stored usage now shows that the month is in use.
    await shop.ok('DELETE', '/v1/limits/monthly/keys/acme');
    await shop.ok('PATCH', '/v1/teams/acme', { firstDay: 2 });
    await shop.use('2090-02-01T12:00:00Z');
    const [{ label, quota, units } = {}] = await shop.rows('current');
    assert.deepEqual({ label, quota, units }, { label: 'ACME Corp', quota: 5, units: 5 });
    assert.deepEqual(await shop.dates('last'), ['01-06 02-01']);

    await shop.use('2090-02-02T12:00:00Z');
    shop.goTo('2090-03-01T12:00:00Z');
    assert.deepEqual(await shop.dates('last'), ['02-01 02-02']);
    shop.goTo('2090-04-01T12:00:00Z');
    assert.deepEqual(await shop.dates('last'), ['02-02 03-02']);

    assert.deepEqual(await shop.dates('2090-01-15'), ['01-06 02-01', '02-01 02-02']);
    assert.deepEqual(await shop.dates('2090-02-15'), ['02-02 03-02']);
  });

  it('does not reach into a used month after a change in an unused one', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    await shop.use('2090-01-25T12:00:00Z');

    shop.goTo('2090-02-10T12:00:00Z');
    const { firstMonths } = await shop.ok('PATCH', '/v1/teams/acme', { firstDay: 20 });
    assert.equal(firstMonths, undefined);
    await shop.use('2090-02-10T12:00:00Z');
    assert.deepEqual(await shop.dates('2090-01-25'), ['01-06 02-01', '02-01 02-20']);
  });
});
