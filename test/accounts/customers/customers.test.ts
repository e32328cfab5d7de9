/** The routes that register a key, find a customer, and change some of its fields. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { freePort } from '../../support/machine/free-port.ts';

const HASH = hashText('secret');
const ID = `credential=${HASH}`;
const KEYS = ['c2VjcmV0==', 'a%41', 'b%2A', '100%', 'a+b/c', 'a,b', 'c*', 'sha256=short'];

/** How a client sends a key in each source. */
const REQUESTS = {
  'header:x-api-key': (key: string) => ({ headers: { 'x-api-key': key } }),
  'header:authorization': (key: string) => ({ headers: { authorization: `Bearer ${key}` } }),
  'query:token': (key: string) => ({ path: `/?token=${encodeURIComponent(key)}` }),
  'cookie:id': (key: string) => ({ headers: { cookie: `id=${encodeURIComponent(key)}` } }),
};

describe('POST /v1/customers', () => {
  for (const [source, requestWith] of Object.entries(REQUESTS)) {
    it(`takes a key as a literal value of ${source}`, async () => {
      await using instance = await startShop({
        customers: Object.keys(REQUESTS).join('|'),
        routes: [{ respond: {}, requireCustomer: true }],
      });
      const statusOf = async (key: string) =>
        (await request({ port: instance.app.port, ...requestWith(key) })).status;

      for (const key of KEYS) {
        const reply = await instance.admin('POST', '/v1/customers', { key, source });
        assert.equal(await statusOf(key), 200, key);
        for (const other of ['aA', 'b*', 'secret']) assert.equal(await statusOf(other), 401, key);

        const { client } = reply.json() as { client: string };
        await instance.admin('DELETE', `/v1/customers/${encodeURIComponent(client)}`);
        assert.equal(await statusOf(key), 401, key);
      }
    });
  }

  it('explains a refusal without the key, and changes nothing', async () => {
    await using instance = await startShop({ ...SHOP, customers: 'header:x-api-key|ip' });
    await instance.admin('POST', '/v1/customers', { key: 'secret', label: 'secret-label' });

    for (const [body, status, expected] of [
      [{ key: ' ' }, 400, /the key is empty/],
      [{ key: 'secret\r', plan: 'pro' }, 409, /already registered/],
      [{ key: 'secret-label' }, 400, /the label of the customer/],
      [{ key: 'secret2', plan: 'gold' }, 400, /use one of: pro/],
      [{ key: 'secret2', source: 'jwt:sub' }, 400, /use header:x-api-key or ip/],
      [{ key: 'secret2', source: 'ip' }, 400, /not an IP address/],
      [{ key: 'secret2', expires: '2020-01-01T00:00:00Z' }, 400, /in the past/],
    ] as const) {
      const reply = await instance.admin('POST', '/v1/customers', body);
      const problem = JSON.stringify(problemOf(reply));
      assert.equal(reply.status, status, problem);
      assert.match(problem, expected);
      assert.doesNotMatch(problem, /secret/);
    }
    assert.deepEqual((await instance.admin('GET', '/v1/customers')).json(), {
      clients: [{ client: ID, label: 'secret-label' }],
    });
  });

  it('says what to set if nothing identifies customers', async () => {
    await using instance = await startShop({ routes: [{ respond: {} }] });

    const reply = await instance.admin('POST', '/v1/customers', { key: 'secret' });

    assert.match(problemOf(reply).hint ?? '', /customers: header:x-api-key/);
  });
});

it('POST /v1/customers/search finds only an exact label, an ID or a full hash', async () => {
  await using instance = await startShop();
  await instance.admin('PUT', '/v1/customers/secret', { label: 'ACME' });
  const search = async (text: string) =>
    (await instance.admin('POST', '/v1/customers/search', { text })).json();

  for (const text of ['ACME', ID, HASH, HASH.replace('sha256=', ''), `header:x-api-key=${HASH}`]) {
    assert.deepEqual(await search(text), { clients: [{ client: ID, label: 'ACME' }] }, text);
  }
  for (const text of ['acme', 'ACM', '', HASH.slice(0, -1)]) {
    assert.deepEqual(await search(text), { clients: [] }, text);
  }
});

it('PATCH merges the fields of a customer, and never creates one', async () => {
  await using instance = await startShop();
  const before = { label: 'ACME', team: 'red' };
  const patch = () => instance.admin('PATCH', '/v1/customers/secret', { plan: 'pro', team: null });
  await instance.admin('PUT', '/v1/customers/secret', before);

  assert.deepEqual((await patch()).json(), { before, after: { label: 'ACME', plan: 'pro' } });

  await instance.admin('DELETE', '/v1/customers/secret');
  assert.equal((await patch()).status, 404);
  assert.equal(await instance.statusOf('secret'), 401);
});

it('an instance says that it has not loaded its records', async () => {
  const redis = { url: `redis://127.0.0.1:${await freePort()}` };
  await using instance = await startShop({ ...SHOP, redis });

  for (const [method, path, body] of [
    ['POST', '/v1/customers', { key: 'secret' }],
    ['POST', '/v1/customers/search', { text: 'ACME' }],
    ['PATCH', '/v1/customers/secret', { plan: 'pro' }],
    ['GET', '/v1/customers'],
    ['GET', '/v1/customers?after=header'],
    ['GET', '/v1/blocked'],
    ['GET', '/v1/exempt'],
    ['GET', '/v1/limits/api/overrides'],
    ['GET', '/v1/limits/api/usage'],
  ] as const) {
    const reply = await instance.admin(method, path, body);
    assert.equal(reply.status, 503);
    assert.match(JSON.stringify(reply.json()), /has not loaded its records/);
  }

  // By this page, `sluice block` recognizes Sluice.
  assert.deepEqual((await instance.admin('GET', '/v1/blocked?after=~')).json(), { clients: [] });
  const snapshot = await instance.admin('GET', '/v1/snapshot?fleet=false');
  assert.equal(snapshot.status, 200);
  assert.doesNotMatch(JSON.stringify(snapshot.json()), /No customers/);
});

it('POST /v1/customers/search marks a result that is cut', async () => {
  await using instance = await startShop();
  const search = async () =>
    (await instance.admin('POST', '/v1/customers/search', { text: 'Trial' })).json() as {
      clients: unknown[];
      truncated?: true;
    };
  const entries = Array.from({ length: 1_000 }, (_, i) => [`key-${i}`, { label: 'Trial' }]);
  await instance.admin('PUT', '/v1/customers', { customers: Object.fromEntries(entries) });
  assert.equal((await search()).truncated, undefined);

  await instance.admin('PUT', '/v1/customers/one-more', { label: 'Trial' });

  const { clients, truncated } = await search();
  assert.deepEqual([clients.length, truncated], [1_000, true]);
});
