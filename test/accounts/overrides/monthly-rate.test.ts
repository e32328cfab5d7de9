/** An override of a shorter rate does not lift the monthly quota of its key. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { problemOf } from '../../support/instances/admin-server.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

const CALLS = {
  key: 'header:x-api-key',
  rate: ['5/1d', '300/1mo'],
  plans: { pro: { rate: ['50/1d', '3000/1mo'] }, flat: { rate: '50/1d' } },
};

async function start(limit: object = CALLS) {
  const shop = await startShop({
    customers: 'header:x-api-key',
    trustedProxies: ['10.0.0.1'],
    routes: [{ respond: {}, requireCustomer: true, limits: ['calls'] }],
    limits: { calls: limit },
  });
  const put = (key: string, body: object) =>
    shop.admin('PUT', `/v1/limits/calls/overrides/${key}`, body);
  return { ...shop, put };
}

it('sluice quota fails, and its hint has the rates of the plan, which pass', async () => {
  await using shop = await start();
  await shop.admin('PUT', '/v1/customers/secret', { label: 'Globex', plan: 'pro' });
  const admin = `127.0.0.1:${shop.app.adminPort}`;
  const raise = (rate: string) =>
    runInProcess([
      'quota',
      'Globex',
      '--limit',
      'calls',
      '--rate',
      rate,
      '--for',
      '1d',
      '--admin',
      admin,
    ]);

  const refused = await raise('100/1d');
  const [, rates = ''] = /--rate (\S+),/.exec(refused.stderr) ?? [];

  assert.deepEqual([refused.code, rates], [1, '100/1d,3000/1mo']);
  assert.equal((await raise(rates)).code, 0);
});

it('an override that sets no rate, or whose key has no monthly rate, passes', async () => {
  await using shop = await start();
  await shop.admin('PUT', '/v1/customers/flat', { plan: 'flat' });

  assert.equal((await shop.put('flat', { rate: '100/1d' })).status, 200);
  assert.equal((await shop.put('a', { unlimited: true })).status, 200);
  assert.equal((await shop.put('b', { deny: true })).status, 200);
  assert.equal((await shop.put('b', { rate: '100/1d' })).status, 400);
});

it('a stored override without the monthly rate can be changed, and is copied', async () => {
  await using shop = await start();
  await shop.admin('PUT', '/v1/customers/old', { plan: 'flat' });
  await shop.put('old', { rate: '100/1d', expires: '2100-01-01T00:00:00Z' });
  await shop.admin('PATCH', '/v1/customers/old', { plan: 'pro' });

  assert.equal((await shop.put('old', { rate: '200/1d' })).status, 200);
  await shop.admin('POST', '/v1/customers/old/rotate', { key: 'new', grace: '1d' });
  assert.deepEqual((await shop.admin('GET', '/v1/limits/calls/overrides/new')).json(), {
    rate: '200/1d',
  });
});

it('the hint picks no plan if only requests reveal the plan of the key', async () => {
  await using shop = await start({ ...CALLS, plan: 'header:x-plan' });

  const { detail, hint = '' } = problemOf(await shop.put('secret', { rate: '100/1d' }));

  assert.match(detail, /300\/1mo/);
  assert.match(detail, /3000\/1mo/);
  assert.doesNotMatch(hint, /--rate/);
});
