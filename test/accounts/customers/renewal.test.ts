/** Only a change that names `expires` lets an expired customer in again. */
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

const PATH = '/v1/customers/secret';
const FIELDS = { label: 'Globex', team: 'globex', plan: 'pro' };
const FUTURE = '2100-01-01T00:00:00.000Z';

const justNow = () => new Date(systemClock.now() - 1).toISOString();

async function startWithExpiredCustomer() {
  const shop = await startShop();
  const expires = justNow();
  await shop.admin('PUT', PATH, { ...FIELDS, expires });
  const customer = (...args: string[]) =>
    runInProcess(['customer', ...args, '--admin', `127.0.0.1:${shop.app.adminPort}`]);
  return { ...shop, expires, customer };
}

it('a PATCH that removes the expiry renews the customer with its fields', async () => {
  await using shop = await startWithExpiredCustomer();

  const reply = await shop.admin('PATCH', PATH, { expires: null });

  assert.deepEqual(reply.json(), { before: { ...FIELDS, expires: shop.expires }, after: FIELDS });
  assert.equal(await shop.statusOf('secret'), 200);
});

it('the other changes say how to renew the customer', async () => {
  await using shop = await startWithExpiredCustomer();
  const command = /sluice customer set.*--expires/;

  assert.match(problemOf(await shop.admin('PATCH', PATH, { plan: null })).hint ?? '', command);
  assert.match((await shop.customer('set', 'Globex', '--label', 'G')).stderr, command);
  const customers = [{ key: 'secret', expires: FUTURE }];
  assert.match((await shop.admin('POST', '/v1/customers/import', { customers })).text(), command);
  assert.equal(await shop.statusOf('secret'), 401);
});

it('a customer that was removed after its expiry stays removed', async () => {
  await using shop = await startWithExpiredCustomer();
  await shop.admin('DELETE', PATH);

  assert.equal((await shop.admin('PATCH', PATH, { expires: FUTURE })).status, 404);
  assert.equal((await shop.customer('set', 'Globex', '--expires', FUTURE)).code, 1);
  assert.equal(await shop.statusOf('secret'), 401);
});

it('the label of a rotated customer renews only its new key', async () => {
  await using shop = await startShop();
  await shop.admin('PUT', PATH, FIELDS);
  await shop.admin('POST', `${PATH}/rotate`, { key: 'successor', grace: '0s' });
  for (const key of ['secret', 'successor']) {
    await shop.admin('PUT', `/v1/customers/${key}`, { ...FIELDS, expires: justNow() });
  }

  const admin = `127.0.0.1:${shop.app.adminPort}`;
  const args = ['customer', 'set', 'Globex', '--expires', FUTURE, '--admin', admin];
  const { code, stderr } = await runInProcess(args);

  assert.equal(code, 0, stderr);
  assert.deepEqual([await shop.statusOf('secret'), await shop.statusOf('successor')], [403, 200]);
});

it('a signup of the expired key warns that its fields are gone', async () => {
  await using shop = await startWithExpiredCustomer();

  const reply = await shop.admin('POST', '/v1/customers', { key: 'secret' });

  assert.match(reply.text(), /has not kept its earlier plan/);
});

it('a renewal warns if a reload has removed the plan since the expiry', async () => {
  await using shop = await startWithExpiredCustomer();
  const file = shop.app.configFile ?? '';
  writeFileSync(`${file}.new`, readFileSync(file, 'utf8').replace('"pro"', '"business"'));
  renameSync(`${file}.new`, file);
  assert.equal((await shop.admin('POST', '/v1/reload')).status, 200);

  const { code, stderr } = await shop.customer('set', 'Globex', '--expires', FUTURE);

  assert.equal(code, 0);
  assert.match(stderr, /no limit has the plan of this customer/);
});
