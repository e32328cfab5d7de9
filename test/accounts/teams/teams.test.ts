/** The routes for teams, and what their changes do to real requests. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { MONTHLY, startTeamShop } from '../../support/instances/team-shop.ts';

const ACME = '/v1/teams/acme';

/** Starts an instance in which the key `a` is in the team `acme`. */
async function start(config?: object) {
  const shop = await startTeamShop(config);
  await shop.ok('PUT', '/v1/customers/a', { team: 'acme' });
  return shop;
}

describe('the record of a team', () => {
  it('is created, changed, replaced, listed and removed', async () => {
    await using shop = await start();
    assert.equal((await shop.admin('GET', ACME)).status, 404);

    const label = 'ACME Corp';
    assert.deepEqual(await shop.ok('PATCH', ACME, { label }), { after: { label }, keys: 1 });
    assert.deepEqual(await shop.ok('PATCH', ACME, { firstDay: 17 }), {
      before: { label },
      after: { label, firstDay: 17 },
      keys: 1,
    });
    assert.deepEqual(await shop.ok('GET', '/v1/teams'), {
      clients: [{ client: 'customer:team=acme', name: 'acme', label, firstDay: 17, keys: 1 }],
    });

    await shop.ok('PUT', ACME, { firstDay: 3 });
    assert.deepEqual(await shop.ok('GET', ACME), { firstDay: 3 });
    assert.deepEqual(await shop.ok('DELETE', ACME), { firstDay: 3, keys: 1 });
    assert.deepEqual(await shop.ok('GET', '/v1/teams'), { clients: [] });
    assert.equal((await shop.admin('DELETE', ACME)).status, 404);
  });

  it('gives its plan to the keys that name none, and lists the others', async () => {
    await using shop = await start();
    await shop.ok('PUT', '/v1/customers/b', { team: 'acme', plan: 'max', label: 'CI' });
    assert.equal(await shop.quotaOf('a'), 2);

    const { ownPlans } = await shop.ok('PATCH', ACME, { plan: 'pro' });
    assert.deepEqual(ownPlans, [
      { client: `credential=${hashText('b')}`, label: 'CI', plan: 'max' },
    ]);
    assert.deepEqual([await shop.quotaOf('a'), await shop.quotaOf('b')], [5, 9]);
    assert.deepEqual(await shop.ok('GET', '/v1/customers/a'), { team: 'acme' });

    // The team has a single quota again, which a lookup can show.
    await shop.ok('PATCH', '/v1/customers/b', { plan: 'pro' });
    const lookup = await shop.admin('GET', '/v1/limits/monthly/keys/acme');
    assert.match(lookup.text(), /"limit":5/);
  });

  it('works with any name that a key can have as its team', async () => {
    await using shop = await startTeamShop();
    for (const [i, name] of ['Müller & Söhne/1,=%41', '日'.repeat(500)].entries()) {
      await shop.ok('PUT', `/v1/customers/k${i}`, { team: name });
      await shop.ok('PUT', `/v1/teams/${encodeURIComponent(name)}`, { plan: 'pro', firstDay: 7 });
      shop.goTo('2090-01-06');
      assert.equal(await shop.useUp(`k${i}`), 5);
      shop.goTo('2090-01-07');
      assert.equal(await shop.useUp(`k${i}`), 5);
    }
  });

  it('is not removed while keys inherit its plan, and leaves its block', async () => {
    await using shop = await start();
    await shop.ok('PUT', ACME, { plan: 'pro' });
    await shop.ok('PUT', '/v1/blocked/customer:team=acme', {});

    const refused = await shop.admin('DELETE', ACME);
    assert.equal(refused.status, 409);
    assert.match(problemOf(refused).detail, /1 key inherits/);

    await shop.ok('PATCH', '/v1/customers/a', { plan: 'max' });
    assert.match(String((await shop.ok('DELETE', ACME))['warning']), /stays blocked/);
    assert.equal(await shop.useUp('a'), 0);
  });

  it('refuses invalid input, a label in place of a name, and an outdated ETag', async () => {
    await using shop = await start();
    await shop.ok('PUT', ACME, { label: 'ACME Corp' });
    const etag = (await shop.admin('GET', ACME)).header('etag');
    for (const [path, body, cause] of [
      [ACME, { plan: 'gold' }, /no limit has the plan "gold"/],
      [ACME, { firstDay: 32 }, /firstDay/],
      [ACME, { earlierDays: [] }, /unknown field "earlierDays"/],
      [`${ACME}%0D`, {}, /invisible character/],
      ['/v1/teams/ACME%20Corp', { plan: 'pro' }, /the label of the team acme/],
    ] as const) {
      const reply = await shop.admin('PATCH', path, body);
      assert.equal(reply.status, 400);
      assert.match(reply.text().replaceAll('\\', ''), cause);
    }

    const change = () => shop.admin('PATCH', ACME, { plan: 'pro' }, { 'if-match': etag });
    assert.deepEqual([(await change()).status, (await change()).status], [200, 412]);
  });

  it('needs the scope customers', async () => {
    const token = 'a-token-long-enough';
    const tokens = { oncall: { token, may: ['read', 'block'] } };
    await using shop = await startTeamShop({ admin: { listen: '127.0.0.1:0', tokens } });
    const headers = { authorization: `Bearer ${token}` };
    assert.equal((await shop.admin('GET', '/v1/teams', undefined, headers)).status, 200);
    for (const method of ['PUT', 'PATCH', 'DELETE']) {
      assert.equal((await shop.admin(method, ACME, {}, headers)).status, 403);
    }
  });

  it('is reported by the status if it gets a key after a reload has removed its plan', async () => {
    await using shop = await startTeamShop();
    await shop.ok('PUT', ACME, { plan: 'pro' });
    const { configFile } = shop.app;
    writeFileSync(configFile, readFileSync(configFile, 'utf8').replace('"pro"', '"plus"'));
    await shop.ok('POST', '/v1/reload', {});
    await shop.ok('PUT', '/v1/customers/a', { team: 'acme' });

    const { unknownPlans } = await shop.ok('GET', '/v1/snapshot');
    assert.match(JSON.stringify(unknownPlans), /"customers":1.*pro/);
  });
});

describe('the billing day of a team', () => {
  type Shop = Awaited<ReturnType<typeof start>>;

  /** Returns the dates, up to the end of March, on which the key `a` gets a new quota. */
  async function renewals(shop: Shop, from: string): Promise<string[]> {
    const dates: string[] = [];
    const date = new Date(from);
    for (; date.getUTCMonth() < 3; date.setUTCDate(date.getUTCDate() + 1)) {
      shop.goTo(date.toISOString());
      if ((await shop.useUp('a')) > 0) dates.push(date.toISOString().slice(5, 10));
    }
    return dates;
  }

  it('applies immediately to a team without usage, and survives a new key', async () => {
    await using shop = await start();
    assert.equal((await shop.ok('PATCH', ACME, { firstDay: 6 }))['firstMonths'], undefined);
    await shop.ok('PUT', '/v1/customers/b', { team: 'acme', firstDay: 20 });
    assert.equal(await shop.useUp('b'), 2);
    assert.deepEqual(await renewals(shop, '2090-01-06'), ['02-06', '03-06']);
  });

  for (const key of ['customer:team', 'header:x-org|customer:team']) {
    it(`begins when a used month ends, with the key ${key}`, async () => {
      await using shop = await start({ limits: { monthly: { ...MONTHLY, key } } });
      assert.equal(await shop.useUp('a'), 2);

      const { firstMonths } = await shop.ok('PATCH', ACME, { firstDay: 7 });
      assert.deepEqual(firstMonths, [
        { limit: 'monthly', from: '2090-02-01T00:00:00.000Z', to: '2090-02-07T00:00:00.000Z' },
      ]);
      assert.deepEqual(await renewals(shop, '2090-01-06'), ['02-01', '02-07', '03-07']);
    });
  }

  it('refills no counter of a key with several parts, and applies to a signup', async () => {
    const key = ['method', 'customer:team'];
    await using shop = await start({ limits: { monthly: { ...MONTHLY, key } } });
    assert.equal(await shop.useUp('a'), 2);
    await shop.ok('PATCH', ACME, { firstDay: 7 });
    assert.deepEqual(await renewals(shop, '2090-01-06'), ['02-01', '02-07', '03-07']);

    await using other = await start({ limits: { monthly: { ...MONTHLY, key } } });
    await other.ok('PATCH', ACME, { firstDay: 6 });
    assert.deepEqual(await renewals(other, '2090-01-06'), ['01-06', '02-06', '03-06']);
  });

  it('outlasts a removal, and a new record, until the month ends', async () => {
    await using shop = await start();
    await shop.ok('PUT', ACME, { firstDay: 5, label: 'ACME' });
    assert.equal(await shop.useUp('a'), 2);

    const removed = await shop.ok('DELETE', ACME);
    assert.deepEqual(removed['firstMonths'], [
      { limit: 'monthly', from: '2090-02-05T00:00:00.000Z', to: '2090-03-01T00:00:00.000Z' },
    ]);
    assert.deepEqual(await shop.ok('GET', '/v1/teams'), { clients: [] });
    assert.equal((await shop.admin('GET', ACME)).status, 404);
    const { before, after, firstMonths } = await shop.ok('PATCH', ACME, { label: 'New' });
    assert.deepEqual([before, after], [undefined, { label: 'New' }]);
    assert.deepEqual(firstMonths, removed['firstMonths']);
    assert.deepEqual(await renewals(shop, '2090-01-06'), ['02-05', '03-01']);
  });

  it('can be set again and again, but not changed without end', async () => {
    await using shop = await start();
    await shop.useUp('a');
    for (let i = 0; i < 25; i++) await shop.ok('PUT', ACME, { firstDay: 2 });
    for (let firstDay = 3; firstDay < 22; firstDay++) await shop.ok('PUT', ACME, { firstDay });
    assert.equal((await shop.admin('PUT', ACME, { firstDay: 22 })).status, 409);
    assert.deepEqual(await renewals(shop, '2090-01-06'), ['02-01', '02-21', '03-21']);
  });

  it('has a warning if no limit uses it', async () => {
    await using shop = await start({ limits: { monthly: { key: 'ip', rate: '2/1mo' } } });
    const { warning } = await shop.ok('PUT', ACME, { firstDay: 5 });
    assert.match(String(warning), /firstDay has no effect/);
  });
});
