/** `POST /v1/customers/import`: the IDs of hashed keys, and the keys that must stay shut out. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import type { CustomerEntry, ImportResults } from '../../../src/accounts/import/import-entries.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { request } from '../../support/clients/http.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';

const PATH = '/v1/customers/import';

type Shop = Awaited<ReturnType<typeof startShop>>;

async function check(shop: Shop, customers: readonly CustomerEntry[]) {
  const response = await shop.admin('POST', PATH, { customers, dryRun: true });
  assert.equal(response.status, 200, response.text());
  return (response.json() as ImportResults).customers;
}

function shopWith(source: string): Promise<Shop> {
  return startShop({ customers: source, routes: [{ respond: {}, requireCustomer: true }] });
}

describe('the SHA-256 of an imported key', () => {
  const KEY = 'sk_live-4eC39+H/q.L~';
  const requests = {
    'header:x-api-key': { headers: { 'x-api-key': KEY } },
    'header:x-customer-key': { headers: { 'x-customer-key': KEY } },
    'header:authorization': { headers: { authorization: `Bearer ${KEY}` } },
    'query:api_key': { path: `/?api_key=${encodeURIComponent(KEY)}` },
    'cookie:session': { headers: { cookie: `session=${encodeURIComponent(KEY)}` } },
  };
  for (const [source, sent] of Object.entries(requests)) {
    it(`admits its key in ${source}`, async () => {
      await using shop = await shopWith(source);
      assert.equal((await request({ port: shop.app.port, ...sent })).status, 401);
      await shop.admin('POST', PATH, { customers: [{ sha256: hash('sha256', KEY) }] });
      assert.equal((await request({ port: shop.app.port, ...sent })).status, 200);
    });
  }

  it('is the usual ID of the key, unless the percent-encoding changes the key', async () => {
    await using shop = await startShop();
    const ascii = Array.from({ length: 95 }, (_, i) => String.fromCharCode(0x20 + i));
    const keys = [...ascii, 'ü'].map((character) => `a${character}b`);
    const plain = keys.map((key) => ({ key }));
    const hashed = keys.map((key) => ({ sha256: hash('sha256', key, 'base64url') }));

    const ofKeys = await check(shop, plain);
    const ofHashes = await check(shop, hashed);
    const different = keys.filter((_, i) => ofKeys[i]?.client !== ofHashes[i]?.client);
    assert.deepEqual(different, ['a b', 'a%b', 'a,b', 'a=b', 'aüb']);
  });

  it('is refused for a source whose values are not hashed', async () => {
    await using shop = await shopWith('ip');
    const customers = [{ sha256: hash('sha256', '192.0.2.7') }];
    const response = await shop.admin('POST', PATH, { customers });
    assert.equal(response.status, 400);
    assert.match(response.text(), /ip is not hashed/);
  });

  it('is refused if it cannot be that of the key', async () => {
    await using shop = await startShop();
    const results = await check(shop, [
      { sha256: hash('sha256', '') },
      { sha256: hash('sha1', 'k') },
      { sha256: hash('sha256', 'salt+k'), key: 'k' },
      { sha256: hash('sha256', 'k'), id: 'jwt:sub=42' },
      { id: 'secret' },
      {},
    ]);
    const causes = [/empty key/, /whole SHA-256/, /salt/, /another key/, /not an ID/, /no key/];
    for (const [i, cause] of causes.entries()) assert.match(results[i]?.error ?? '', cause);
    assert.doesNotMatch(JSON.stringify(results), /secret/);
  });
});

describe('a label or a footnote in the column key', () => {
  it('becomes a key only if the import names its source', async () => {
    await using shop = await startShop();
    const keys = ['ACME Corp', 'Exported on January 5', 'Bearer abc', 'Token abc'];
    const customers = keys.map((key) => ({ key }));
    const results = (await check(shop, customers)).map(({ result }) => result);
    assert.deepEqual(results, ['invalid', 'invalid', 'added', 'added']);

    await shop.admin('POST', PATH, { customers, source: 'header:x-api-key' });
    assert.equal(await shop.statusOf('ACME Corp'), 200);
  });

  it('is refused if it is the label of another row, but not of its own row', async () => {
    await using shop = await startShop();

    const [swapped, labeled, own] = await check(shop, [
      { key: 'Globex' },
      { key: 'secret', label: 'Globex' },
      { key: 'same', label: 'same' },
    ]);

    assert.match(swapped?.error ?? '', /the label of the customer/);
    assert.deepEqual([labeled?.result, own?.result], ['added', 'added']);
  });
});

describe('an import of an old file', () => {
  it('revives no removed, expired or rotated key, and stores nothing of its batch', async () => {
    await using shop = await startShop();
    const expires = new Date(systemClock.now() - 60_000).toISOString();
    await shop.admin('PUT', '/v1/customers/expired', { expires });
    await shop.admin('PUT', '/v1/customers/removed', {});
    await shop.admin('DELETE', '/v1/customers/removed');
    await shop.admin('PUT', '/v1/customers/rotated', {});
    await shop.admin('POST', '/v1/customers/rotated/rotate', { key: 'next', grace: '0s' });

    for (const key of ['expired', 'removed', 'rotated']) {
      const customers = [{ key: 'new' }, { key, expires: null }];
      const response = await shop.admin('POST', PATH, { customers });
      assert.equal(response.status, 400);
      assert.match(response.text(), new RegExp(`customers\\[1\\] is invalid: .* ${key} `));
      assert.notEqual(await shop.statusOf(key), 200);
    }
    assert.equal(await shop.statusOf('new'), 401);
  });

  it('reports in its dry run that a key must not leave a blocked team', async () => {
    const token = 'a-token-long-enough';
    const tokens = { billing: { token, may: ['customers'] } };
    const admin = { listen: '127.0.0.1:0', tokens };
    await using shop = await startShop({ ...SHOP, admin, block: ['customer:team=debtor'] });
    const send = (body: object) =>
      request({
        port: shop.app.adminPort,
        method: 'POST',
        path: PATH,
        headers: { 'content-type': 'application/json', authorization: `Bearer ${token}` },
        body: JSON.stringify(body),
      });

    await send({ customers: [{ key: 'k', team: 'debtor' }] });
    const moved = await send({ customers: [{ key: 'k', team: null }], dryRun: true });
    assert.match(moved.text(), /"invalid".*would leave the blocked team/);
  });
});
