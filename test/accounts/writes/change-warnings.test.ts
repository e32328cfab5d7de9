/** A change of an override or a customer gets a warning if its effect would surprise an operator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { startShop } from '../../support/instances/shop.ts';

const TOMORROW = { expires: '2999-01-31T00:00:00Z' };
const PER_KEY = { key: 'header:x-api-key', rate: '100/1m', plans: { pro: { rate: '1000/1m' } } };
const PER_ADDRESS = { key: 'ip', rate: '300/1m', plans: { pro: { rate: '2000/1m' } } };
const MONTHLY = {
  key: 'customer:team',
  whenMissing: 'deny',
  rate: ['10/1s', '1000/1mo'],
  plans: { pro: { rate: '100000/1mo' } },
};
const FAILURES = { key: 'ip', rate: '5/1m', charge: { status: ['4xx'] } };

/** Starts an instance. By default, all limits are on one route. */
async function start(limits: object, routes?: readonly object[]) {
  const shop = await startShop({
    customers: 'header:x-api-key',
    trustedProxies: ['10.0.0.1'],
    routes: routes ?? [{ respond: {}, limits: Object.keys(limits) }],
    limits,
  });
  const warningOf = async (method: string, path: string, body: object): Promise<string> => {
    const reply = await shop.admin(method, path, body);
    assert.equal(reply.status, 200, reply.text());
    return (reply.json() as { warning?: string }).warning ?? '';
  };
  return {
    ...shop,
    warningOf,
    putCustomer: (key: string, fields: object) => warningOf('PUT', `/v1/customers/${key}`, fields),
    putOverride: (limit: string, key: string, fields: object) =>
      warningOf('PUT', `/v1/limits/${limit}/overrides/${key}`, fields),
  };
}

describe('an override that another limit keeps from taking effect', () => {
  it('is compared with the rate that the customer has in that limit', async () => {
    await using shop = await start({ key: PER_KEY, address: PER_ADDRESS });
    await shop.putCustomer('free', {});
    await shop.putCustomer('paying', { plan: 'pro' });

    assert.equal(await shop.putOverride('key', 'free', { rate: '300/1m' }), '');
    assert.equal(await shop.putOverride('key', 'paying', { rate: '2000/1m' }), '');
    assert.match(await shop.putOverride('key', 'free', { rate: '301/1m' }), /"address".*300\/1m/);
    assert.match(await shop.putOverride('key', 'paying', { unlimited: true }), /2000\/1m/);
    assert.equal(await shop.putOverride('key', 'free', { deny: true }), '');
  });

  it('names each lower limit, until that limit has an override, too', async () => {
    const second = { key: 'header:x-api-key|ip', rate: '200/1m' };
    const team = { key: 'customer:team', rate: '400/1m' };
    await using shop = await start({ key: PER_KEY, second, team });
    await shop.putCustomer('secret', { team: 'acme' });
    const raise = (limit: string, key: string) => shop.putOverride(limit, key, { rate: '500/1m' });

    const warning = await raise('key', 'secret');
    assert.match(warning, /"second".*200\/1m.*"team".*400\/1m/);
    assert.doesNotMatch(warning, /secret/);

    await raise('team', 'acme');
    assert.equal(await raise('second', 'secret'), '');
    assert.equal(await raise('key', 'secret'), '');
  });

  it('respects an override of that limit in the configuration', async () => {
    const overrides = [{ key: 'partner', unlimited: true }];
    const second = { key: PER_KEY.key, rate: '200/1m', overrides };
    await using shop = await start({ key: PER_KEY, second });

    assert.equal(await shop.putOverride('key', 'partner', { rate: '500/1m' }), '');
    assert.match(await shop.putOverride('key', 'other', { rate: '500/1m' }), /"second"/);
  });

  it('is not compared with limits that may never throttle the client', async () => {
    const low = { key: 'ip', rate: '5/1m' };
    const onRoute = {
      key: PER_KEY,
      failures: FAILURES,
      shadow: { ...low, mode: 'shadow' },
      uploads: { ...low, match: { method: 'PUT' } },
      paths: { ...low, key: 'path' },
      bytes: { ...low, cost: 'header:content-length' },
    };
    await using shop = await start({ ...onRoute, elsewhere: low }, [
      { match: { path: '/elsewhere' }, respond: {}, limits: ['elsewhere'] },
      { respond: {}, limits: Object.keys(onRoute) },
    ]);

    assert.equal(await shop.putOverride('key', 'secret', { rate: '500/1m' }), '');
  });

  it('is not compared with a limit whose exception may cover the client', async () => {
    const address = { ...PER_ADDRESS, except: { method: 'GET' } };
    await using shop = await start({ key: PER_KEY, address });

    assert.equal(await shop.putOverride('key', 'secret', { rate: '500/1m' }), '');
  });

  it('is compared with limits on failures if it counts failures itself', async () => {
    await using shop = await start({ failures: FAILURES, attackers: FAILURES });

    assert.match(await shop.putOverride('failures', '192.0.2.7', { rate: '50/1m' }), /"attackers"/);
  });
});

describe('an override that drops a window', () => {
  it('names the rate of the plan that no longer applies', async () => {
    await using shop = await start({ monthly: MONTHLY });
    await shop.putCustomer('free', { team: 'small' });
    await shop.putCustomer('paying', { team: 'large', plan: 'pro' });
    const raise = (team: string, rate: string | string[]) =>
      shop.putOverride('monthly', team, { rate, ...TOMORROW });

    assert.match(await raise('small', ['500/1m', '1000/1mo']), /^10\/1s no longer applies/);
    assert.equal(await raise('small', ['20/1s', '1000/1mo']), '');
    assert.equal(await raise('large', '200000/1mo'), '');
  });

  it('considers each plan that a request could name', async () => {
    const plans = { pro: { rate: ['1000/1m', '900000/1d'] } };
    const plan = 'header:x-plan';
    await using shop = await start({ key: { ...PER_KEY, plan, plans }, address: PER_ADDRESS });
    const raise = (rate: string) => shop.putOverride('key', 'secret', { rate, ...TOMORROW });

    assert.match(await raise('2000/1m'), /^900000\/1d no longer applies[^;]*$/);
    assert.match(await raise('2001/1m'), /"address"/);
  });

  it('names the rate of the permanent override that it replaces', async () => {
    await using shop = await start({ key: PER_KEY });

    assert.equal(await shop.putOverride('key', 'secret', { rate: ['200/1m', '900/1h'] }), '');
    assert.match(await shop.putOverride('key', 'secret', { rate: '300/1m' }), /900\/1h no longer/);
  });
});

describe('a customer without a team', () => {
  it('gets a warning from each change, and from a search, if a limit denies it', async () => {
    await using shop = await start({ monthly: MONTHLY });
    const expected = /has no team, so it is denied wherever the limit "monthly" applies/;

    assert.match(await shop.warningOf('POST', '/v1/customers', { key: 'a' }), expected);
    assert.match(await shop.putCustomer('a', { label: 'ACME' }), expected);
    assert.match(await shop.warningOf('PUT', '/v1/customers', { customers: { b: {} } }), expected);
    assert.match(await shop.warningOf('PATCH', '/v1/customers/a', { plan: 'pro' }), expected);
    const found = await shop.admin('POST', '/v1/search', { text: 'ACME' });
    assert.match((found.json() as SearchResult).matches[0]?.skipped?.[0]?.reason ?? '', expected);
    assert.equal(await shop.statusOf('a'), 429);

    assert.equal(await shop.warningOf('PATCH', '/v1/customers/a', { team: 'acme' }), '');
    assert.equal(await shop.statusOf('a'), 200);
  });

  it('gets no warning if it is served', async () => {
    await using shop = await start({
      optional: { key: 'customer:team', rate: '10/1m' },
      either: { key: 'customer:team|header:x-api-key', whenMissing: 'deny', rate: '10/1m' },
      shadow: { ...MONTHLY, mode: 'shadow' },
    });

    assert.equal(await shop.putCustomer('a', {}), '');
    assert.equal(await shop.statusOf('a'), 200);
  });
});

describe('a customer that conflicts with another one', () => {
  it('gets a warning when it takes a label that exists', async () => {
    await using shop = await start({ key: PER_KEY });
    const expected = new RegExp(`credential=${hashText('a')} has the same label`);

    assert.equal(await shop.putCustomer('a', { label: 'ACME' }), '');
    assert.equal(await shop.putCustomer('b', { label: 'Acme' }), '');
    assert.match(await shop.warningOf('PATCH', '/v1/customers/b', { label: 'ACME' }), expected);
    assert.equal(await shop.putCustomer('b', { label: 'ACME', plan: 'pro' }), '');
    assert.match(await shop.putCustomer('c', { label: 'ACME' }), /has the same label/);
    const added = await shop.warningOf('POST', '/v1/customers', { key: 'd', label: 'ACME' });
    assert.match(added, /has the same label/);
  });

  it('gets a warning when it brings a second plan into a team that shares a quota', async () => {
    await using shop = await start({ monthly: MONTHLY });
    const team = 'ACME, Inc.';

    assert.equal(await shop.putCustomer('a', { team }), '');
    assert.equal(await shop.putCustomer('a', { team, plan: 'pro' }), '');
    assert.match(await shop.putCustomer('b', { team }), /different plans: no plan and pro/);
    assert.equal(await shop.warningOf('PATCH', '/v1/customers/b', { label: 'Second' }), '');
    assert.equal(await shop.warningOf('PATCH', '/v1/customers/b', { plan: 'pro' }), '');
  });

  it('gets a warning when it changes its plan, and the rest of its team does not', async () => {
    await using shop = await start({ monthly: MONTHLY });
    await shop.putCustomer('a', { team: 'acme' });
    await shop.putCustomer('b', { team: 'acme' });

    const warning = await shop.warningOf('PATCH', '/v1/customers/b', { plan: 'pro' });
    assert.match(warning, /team acme have different plans: no plan and pro/);
  });

  it('may have its own plan if no limit counts by team', async () => {
    await using shop = await start({ key: PER_KEY });

    await shop.putCustomer('a', { team: 'acme' });
    assert.equal(await shop.putCustomer('b', { team: 'acme', plan: 'pro' }), '');
  });
});
