/** A key that the percent-encoding changes is the same key under its usual and its plain hash. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import type { UsageRow } from '../../src/extensions/usage/usage-schema.ts';
import { createLimiter } from '../../src/library/index.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { FactParts } from '../support/instances/limiter.ts';
import { API_KEY } from '../support/instances/limiter.ts';
import { clientOf } from '../support/instances/team-shop.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';
import { idOf, setup } from './caller-setup.ts';

const KEY = 'q3Zr8Kx1mVt0Lw5Yb7NcE2hJd9Gs4UaP6oFiRzT+W/M=';
const USUAL = hashText(escapeValue(KEY));
const PLAIN = hashText(KEY);
const USUAL_ID = `credential=${USUAL}`;
const PLAIN_ID = `credential=${PLAIN}`;
const WITH_KEY = { headers: { 'x-api-key': KEY } };

describe('a block', () => {
  const places: [source: string, send: (key: string) => FactParts][] = [
    ['header:x-api-key', (key) => ({ headers: { 'x-api-key': key } })],
    ['header:x-api-key', (key) => ({ headers: { authorization: `Bearer ${key}` } })],
    ['header:x-api-key', (key) => ({ query: { api_key: key } })],
    ['query:api_key', (key) => ({ cookies: { api_key: key } })],
    ['header:x-token', (key) => ({ headers: { 'x-token': key } })],
    ['cookie:session', (key) => ({ cookies: { session: key } })],
    ['query:token', (key) => ({ query: { token: key } })],
  ];
  const blocks: [name: string, key: string, written: string][] = [
    ['the plain hash of a Base64 key', KEY, PLAIN],
    ['the usual hash of a Base64 key', KEY, USUAL],
    ['a pasted key with escapes', 'a%2Bb%3Dc', 'a%2Bb%3Dc'],
    ['a pasted key with escapes in lower case, and padding', 'a%2bb%2a=', 'a%2bb%2a='],
    ['a key whose % is encoded', 'a%2Bb', 'a%252Bb'],
  ];

  for (const [name, key, written] of blocks) {
    it(`of ${name} applies in each source, from the file or a record`, async () => {
      for (const [source, send] of places) {
        const client = `${source}=${written}`;
        const recorded = setup();
        await recorded.records.put([{ kind: 'block', client: idOf(client), value: {} }]);

        for (const { status } of [setup({ block: [client] }), recorded]) {
          assert.equal(await status(send(key)), 403, `${client} ${JSON.stringify(send(key))}`);
          assert.equal(await status(send(`x${key}`)), undefined);
        }
      }
    });
  }

  it('of a claim does not cover the user whose name is its encoding', async () => {
    const { callers } = setup({ block: ['jwt:sub=a b'] });
    assert.equal(callers.isRevoked('jwt:sub=a%20b'), true);
    assert.equal(callers.isRevoked('jwt:sub=a%2520b'), false);
  });
});

describe('the caller with a Base64 key', () => {
  it('follows the records, also after its IDs have been cached', async () => {
    const { records, find } = setup({ customers: [API_KEY] });
    await records.put([{ kind: 'customer', client: 'credential=other', value: {} }]);
    assert.equal((await find(WITH_KEY)).customerId, undefined);

    await records.put([{ kind: 'customer', client: PLAIN_ID, value: {} }]);
    assert.equal((await find(WITH_KEY)).customerId, PLAIN_ID);

    await records.put([{ kind: 'customer', client: USUAL_ID, value: {} }]);
    assert.equal((await find(WITH_KEY)).customerId, USUAL_ID);

    await records.put([{ kind: 'customer', client: USUAL_ID, value: null }]);
    assert.equal((await find(WITH_KEY)).customerId, undefined);
  });

  it('is shut out by the team or the rotation of the ID in use, and only of that ID', async () => {
    for (const cause of ['team', 'rotation']) {
      const { clock, records, status } = setup({ customers: [API_KEY] });
      await records.put([{ kind: 'block', client: 'customer:team=debtor', value: {} }]);
      const team = cause === 'team' ? 'debtor' : 'honest';
      await records.put([{ kind: 'customer', client: PLAIN_ID, value: { team } }]);
      if (cause === 'rotation') {
        const value = { endsAt: new Date(clock.now()).toISOString(), successor: 'credential=new' };
        await records.put([{ kind: 'rotation', client: PLAIN_ID, value }]);
      }
      assert.equal(await status({ query: { api_key: KEY } }), 403, cause);

      await records.put([{ kind: 'customer', client: USUAL_ID, value: {} }]);
      assert.equal(await status(WITH_KEY), undefined, cause);
    }
  });

  it('is exempt under its usual ID, and under its plain ID while that is in use', async () => {
    for (const id of [USUAL, PLAIN]) {
      const { records, find } = setup({ exempt: [`header:x-api-key=${id}`] });
      assert.equal((await find(WITH_KEY)).isExempt, id === USUAL);

      await records.put([{ kind: 'customer', client: PLAIN_ID, value: {} }]);
      assert.equal((await find(WITH_KEY)).isExempt, true);
    }
  });
});

describe('the limit of a Base64 key that is imported by its SHA-256', () => {
  const KEY_PATH = `/v1/limits/api/keys/${encodeURIComponent(`header:x-api-key=${KEY}`)}`;
  const overridePath = (id: string) => `/v1/limits/api/overrides/${encodeURIComponent(id)}`;

  async function start(limit: object = {}, settings: object = {}) {
    const app = await startInProcess({
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'header:x-api-key', rate: '3/1h', ...limit } },
      ...settings,
    });
    const client = clientOf(app);
    const importKey = (fields: object = {}) =>
      client.ok('POST', '/v1/customers/import', {
        customers: [{ sha256: hash('sha256', KEY), label: 'ACME', ...fields }],
      });
    return { app, ...client, importKey, [Symbol.asyncDispose]: () => app[Symbol.asyncDispose]() };
  }

  it('has one counter, which the plain key and the ID of the customer both reset', async () => {
    await using shop = await start();
    await shop.importKey();

    for (const path of [KEY_PATH, `/v1/limits/api/keys/${encodeURIComponent(PLAIN_ID)}`]) {
      assert.equal(await shop.useUp(KEY), 3);
      await shop.ok('DELETE', path);
    }
    assert.equal(await shop.useUp(KEY), 3);
  });

  it('counts by the plain hash in one part of a key', async () => {
    await using shop = await start({ key: ['header:x-api-key', 'header:x-app'] });
    await shop.importKey();
    const headers = { 'x-api-key': KEY, 'x-app': 'a b' };
    const send = async () => (await request({ port: shop.app.port, headers })).status;
    assert.deepEqual(
      [await send(), await send(), await send(), await send()],
      [200, 200, 200, 429],
    );

    const key = `${PLAIN},${hashText('a%20b')}`;
    await shop.ok('DELETE', `/v1/limits/api/keys/${encodeURIComponent(key)}`);
    assert.equal(await send(), 200);
  });

  it('keeps an override from before the import, until the ID in use has its own', async () => {
    await using shop = await start();
    await shop.ok('PUT', overridePath(USUAL_ID), { rate: '7/1h' });
    await shop.importKey();
    assert.equal(await shop.quotaOf(KEY), 7);

    await shop.ok('PUT', overridePath(PLAIN_ID), { rate: '9/1h' });
    assert.equal(await shop.quotaOf(KEY), 9);
  });

  for (const [denied, lifted] of [
    [USUAL, PLAIN],
    [PLAIN, USUAL],
  ] as const) {
    const name = denied === USUAL ? 'usual' : 'plain';
    it(`obeys a denial of its ${name} hash, before and after the import`, async () => {
      await using inFile = await start({
        overrides: [
          { key: lifted, rate: '9/1h' },
          { key: denied, deny: true },
        ],
      });
      await using recorded = await start();
      await recorded.ok('PUT', overridePath(lifted), { rate: '9/1h' });
      await recorded.ok('PUT', overridePath(denied), { deny: true });

      for (const shop of [inFile, recorded]) {
        assert.equal(await shop.statusOf(KEY), 403);
        await shop.importKey();
        assert.equal(await shop.statusOf(KEY), 403);
      }
    });
  }

  // So many patterns make the search for overrides use its cache.
  const patterns = Array.from({ length: 8 }, (_, i) => ({ key: `x${i}-*`, rate: '1/1h' }));
  for (const [name, key, before] of [
    ['the key', KEY, 9],
    ['the usual hash', USUAL, 9],
    ['the plain hash', PLAIN, 3],
  ] as const) {
    it(`has the override that the file has for ${name}`, async () => {
      await using shop = await start({ overrides: [...patterns, { key, rate: '9/1h' }] });
      assert.equal(await shop.quotaOf(KEY), before);
      await shop.importKey();
      assert.equal(await shop.quotaOf(KEY), 9);
    });
  }

  it('shows the override of the plain key in a lookup by the ID of the customer', async () => {
    await using shop = await start({ overrides: [{ key: KEY, rate: '9/1h' }] });
    await shop.importKey();
    const byId = await shop.ok('GET', `/v1/limits/api/keys/${encodeURIComponent(PLAIN_ID)}`);
    assert.match(JSON.stringify(byId), /"limit":9\b/);
  });

  it('fits a condition with either hash', async () => {
    for (const each of [USUAL, PLAIN]) {
      const entry = { 'header:x-api-key': each };
      await using matching = await start({ match: entry });
      await using excepting = await start({ except: entry });
      await matching.importKey();
      await excepting.importKey();
      assert.deepEqual([await matching.useUp(KEY), await excepting.useUp(KEY)], [3, 100]);
    }
  });

  it('has one row in the usage list, and one quota, under the label of its customer', async () => {
    await using redis = await startRedis();
    await using shop = await start(
      { rate: '3/1mo' },
      { redis: { url: redis.url, timeout: PATIENCE } },
    );
    await shop.importKey();
    assert.equal(await shop.useUp(KEY), 3);

    const rows = await eventually('the usage is stored', async () => {
      const usage = (await shop.ok('GET', '/v1/limits/api/usage'))['usage'] as UsageRow[];
      return usage.some(({ units }) => units === 3) && usage;
    });
    assert.deepEqual(
      rows.map(({ key, label }) => [key, label]),
      [[PLAIN, 'ACME']],
    );
    const found = await shop.ok('POST', '/v1/search', { text: 'ACME' });
    assert.match(JSON.stringify(found), /"remaining":0\b/);
  });

  it('is the same in the library, which also finds its plan and its blocks', async (t) => {
    await using redis = await startRedis();
    await using shop = await start(
      { plans: { pro: { rate: '5/1h' } } },
      { redis: { url: redis.url, timeout: PATIENCE }, block: ['header:x-api-key=a%2Bb='] },
    );
    await shop.importKey({ plan: 'pro' });
    assert.equal(await shop.statusOf(KEY), 200);

    const limiter = createLimiter(shop.app.configFile);
    t.after(() => limiter.close());
    const { customerId, remaining } = await limiter.take(KEY);
    assert.deepEqual([customerId, remaining], [PLAIN_ID, 3]);
    assert.equal((await limiter.take('a%2Bb=')).allowed, false);

    await shop.ok('PUT', `/v1/blocked/${encodeURIComponent(USUAL_ID)}`, {});
    // A key that has only used up its quota still has a customer.
    const isRevoked = async () => (await limiter.take(KEY)).customerId === undefined;
    await eventually('the block reaches the library', isRevoked);
    assert.equal((await limiter.take(KEY)).allowed, false);
    await limiter.close();
  });
});
