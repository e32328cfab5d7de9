/** The label of a customer is not taken for its key. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import type { Customer } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { problemOf, startAdminOnly } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';

const ACME = `credential=${hashText('secret')}`;
const UNLIMITED = { unlimited: true };

async function startWithAcme() {
  const limits = {
    ...SHOP.limits,
    bearer: { key: 'header:authorization', rate: '1/1m' },
    parts: { key: ['method', 'header:x-api-key'], rate: '1/1m' },
    team: { key: 'customer:team', rate: '1/1m' },
    tenant: { key: 'header:x-tenant', rate: '1/1m' },
    address: { key: 'ip', rate: '1/1m' },
  };
  const routes = [
    { match: { path: '/other' }, respond: {}, limits: Object.keys(limits) },
    ...SHOP.routes,
  ];
  const instance = await startShop({ ...SHOP, routes, limits });
  await instance.admin('PUT', '/v1/customers/secret', { label: 'ACME' });
  return instance;
}

describe('the label of a customer', () => {
  for (const [path, body] of [
    ['/v1/customers/ACME', { label: 'ACME', plan: 'pro' }],
    ['/v1/customers/acme', {}],
    ['/v1/customers', { customers: { other: {}, ACME: { plan: 'pro' } } }],
    ['/v1/limits/api/overrides/ACME', UNLIMITED],
    ['/v1/limits/bearer/overrides/ACME', UNLIMITED],
    ['/v1/limits/parts/overrides/GET,ACME', UNLIMITED],
  ] as const) {
    it(`is refused by PUT ${path}`, async () => {
      await using instance = await startWithAcme();

      const reply = await instance.admin('PUT', path, body);

      assert.equal(reply.status, 400);
      assert.ok(problemOf(reply).detail.includes(ACME));
      assert.match(problemOf(reply).hint ?? '', /write header:[\w-]+=ACME/i);
      assert.equal(await instance.statusOf('ACME'), 401);
      assert.equal(await instance.statusOf('other'), 401);
    });
  }

  it('is refused if its customer is in the same import', async () => {
    await using instance = await startShop();
    const customers = { ACME: { plan: 'pro' }, secret: { label: 'ACME' } };

    assert.equal((await instance.admin('PUT', '/v1/customers', { customers })).status, 400);
  });

  it('is accepted with a source, in updates and deletions, and by other records', async () => {
    await using instance = await startWithAcme();

    for (const [method, path, body] of [
      ['PUT', '/v1/limits/team/overrides/ACME', UNLIMITED],
      ['PUT', '/v1/limits/tenant/overrides/ACME', UNLIMITED],
      ['PUT', '/v1/limits/api/overrides/header:x-api-key=ACME', UNLIMITED],
      ['PUT', '/v1/limits/api/overrides/ACME', { rate: '5/1m' }],
      ['DELETE', '/v1/limits/api/overrides/ACME', undefined],
      ['PUT', '/v1/customers/header:x-api-key=ACME', {}],
      ['PUT', '/v1/customers/ACME', { plan: 'pro' }],
      ['PUT', '/v1/customers', { customers: { ACME: {}, own: { label: 'own' } } }],
      ['PUT', '/v1/limits/api/overrides/own', UNLIMITED],
      ['DELETE', '/v1/customers/ACME', undefined],
      ['PUT', '/v1/customers/office', { label: '192.0.2.7' }],
      ['PUT', '/v1/limits/address/overrides/192.0.2.7', UNLIMITED],
      ['PUT', '/v1/blocked/192.0.2.7', {}],
      ['PUT', '/v1/exempt/192.0.2.7', {}],
    ] as const) {
      assert.equal((await instance.admin(method, path, body)).status, 200, `${method} ${path}`);
    }
  });

  it('is accepted when its last customer has been renamed or deleted', async () => {
    await using instance = await startWithAcme();
    const tryLabel = async () => (await instance.admin('PUT', '/v1/customers/ACME', {})).status;
    await instance.admin('PUT', '/v1/customers/second', { label: 'ACME' });
    await instance.admin('PUT', '/v1/customers/third', { label: 'ACME' });

    await instance.admin('PUT', '/v1/customers/secret', { label: 'Renamed' });
    await instance.admin('DELETE', '/v1/customers/second');
    assert.equal(await tryLabel(), 400);

    await instance.admin('DELETE', '/v1/customers/third');
    assert.equal(await tryLabel(), 200);
  });

  it('is refused if its customer has expired, but can pass to a new customer', async () => {
    await using instance = await startWithAcme();
    const expires = new Date(systemClock.now() - 60_000).toISOString();
    await instance.admin('PUT', '/v1/customers/secret', { label: 'ACME', expires });

    for (const [method, path, body] of [
      ['PUT', '/v1/customers/ACME', { plan: 'pro' }],
      ['PUT', '/v1/customers', { customers: { ACME: {} } }],
      ['POST', '/v1/customers', { key: 'ACME' }],
      ['POST', '/v1/customers/import', { customers: [{ key: 'ACME' }] }],
      ['PUT', '/v1/limits/api/overrides/ACME', UNLIMITED],
    ] as const) {
      const reply = await instance.admin(method, path, body);
      assert.match(reply.text(), /is the label of (the expired|another) customer/, path);
    }
    assert.equal(await instance.statusOf('ACME'), 401);

    await instance.admin('PUT', '/v1/customers/second', { label: 'ACME' });
    const { detail } = problemOf(await instance.admin('PUT', '/v1/customers/ACME', {}));
    assert.ok(detail.includes(`the customer credential=${hashText('second')}`), detail);
  });

  it('costs as much to check and to search for with 4,000 customers as with 2,000', async (t) => {
    const loaded = validateConfig(SHOP, '');
    assert.ok('config' in loaded);
    const lookupsWith = async (count: number): Promise<number> => {
      const records = new Records(systemClock);
      const customer: Customer = { label: 'Trial' };
      for (let i = 0; i < count; i++) {
        records.replica.merge([[`c:credential=${hashText(`k${i}`)}`, 1, customer]]);
      }
      await using admin = await startAdminOnly({ config: () => loaded.config, records });
      const lookups = t.mock.method(records, 'ofClient');

      for (const [method, path, value, expected] of [
        ['PUT', '/v1/customers/new', { label: 'Trial' }, /has the same label/],
        ['PUT', '/v1/customers/Trial', {}, /is the label of the customer/],
        ['POST', '/v1/customers/search', { text: 'Trial' }, /"label":"Trial"/],
      ] as const) {
        const headers = { 'content-type': 'application/json' };
        const reply = await admin.call({ method, path, headers, body: JSON.stringify(value) });
        assert.match(reply.text(), expected);
      }
      return lookups.mock.callCount();
    };

    assert.equal(await lookupsWith(4_000), await lookupsWith(2_000));
  });

  it('is not taken for a key while the instance lacks its records', async () => {
    const loaded = validateConfig(SHOP, '');
    assert.ok('config' in loaded);
    const records = new Records(systemClock);
    records.expectSync(Promise.withResolvers<void>().promise);
    await using admin = await startAdminOnly({ config: () => loaded.config, records });
    const put = async (path: string, value: object = {}): Promise<number> => {
      const headers = { 'content-type': 'application/json' };
      return (await admin.call({ method: 'PUT', path, headers, body: JSON.stringify(value) }))
        .status;
    };

    assert.equal(await put('/v1/customers/ACME'), 503);
    assert.equal(await put('/v1/customers', { customers: { ACME: {} } }), 503);
    assert.equal(await put('/v1/customers/header:x-api-key=secret'), 200);
    assert.equal(await put('/v1/blocked/header:x-api-key=secret'), 200);
  });
});
