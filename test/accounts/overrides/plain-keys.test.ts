/**
 * An operator writes an API key where Sluice could take it for a claim or an address, which are not
 * hashed. The key must reach neither Redis nor the log.
 */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const KEY = 'Secret-key';
const USER_OR_KEY = 'jwt:sub|header:x-api-key';
const USER = '0b6c3a52-7d0e-4c61-9d3f-5b1f6f0a8e21';

/** Starts an instance with a limit in Redis for each key, and watches the commands of Redis. */
async function start(t: TestContext, keys: Record<string, string | string[]>, more: object = {}) {
  const stack = new AsyncDisposableStack();
  t.after(() => stack.disposeAsync());
  const redis = stack.use(await startRedis());
  const issuer = stack.use(await startIssuer());
  const limits = Object.entries(keys).map(([name, key]) => [name, { key, rate: '5/1h' }]);
  const app = stack.use(
    await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      jwt: issuer.jwt,
      routes: [{ match: { path: '/{tenant}' }, respond: {}, limits: Object.keys(keys) }],
      limits: Object.fromEntries(limits),
      ...more,
    }),
  );

  let commands = '';
  const monitor = connect(redis.port, '127.0.0.1').on('data', (data) => {
    commands += data;
  });
  stack.defer(() => void monitor.destroy());
  monitor.write('MONITOR\r\n');
  await eventually('the monitor', () => commands.includes('+OK'));

  const call = (method: string, path: string, body?: object) => {
    const headers = { 'content-type': 'application/json' };
    const content = body && { headers, body: JSON.stringify(body) };
    return request({ port: app.adminPort, method, path, ...content });
  };
  const search = async (text: string) =>
    (await call('POST', '/v1/search', { text })).json() as SearchResult;
  await eventually('the records', async () => !(await search('x')).lacksRecords);

  return {
    call,
    search,
    useKey: () => request({ port: app.port, path: '/acme', headers: { 'x-api-key': KEY } }),
    async assertNoLeak() {
      await redis.cli('ECHO', 'the-end');
      await eventually('all commands', () => commands.includes('the-end'));
      assert.doesNotMatch(commands + app.stdout(), /Secret/);
    },
  };
}

describe('a value without a source, if the API key is not the first alternative', () => {
  const override = (key: string) => `/v1/limits/api/overrides/${encodeURIComponent(key)}`;
  const rate = { rate: '9/1h' };

  it('gets no new override, even before its first request', async (t) => {
    const keys = { api: USER_OR_KEY, pair: ['method', USER_OR_KEY] };
    const { call, assertNoLeak } = await start(t, keys);

    for (const path of [override(KEY), `/v1/limits/pair/overrides/GET,${KEY}`]) {
      const reply = await call('PUT', path, rate);
      assert.equal(reply.status, 400, path);
      assert.match(problemOf(reply).hint ?? '', /header:x-api-key=.* jwt:sub=/);
      assert.doesNotMatch(reply.text(), /Secret/);
    }
    assert.equal((await call('PUT', override(`header:x-api-key=${KEY}`), rate)).status, 200);
    await assertNoLeak();
  });

  it('is refused everywhere if it is the API key of a customer', async (t) => {
    const { call, assertNoLeak } = await start(t, { api: USER_OR_KEY }, { customers: USER_OR_KEY });
    await call('PUT', `/v1/customers/header:x-api-key=${KEY}`, {});

    const counters = `/v1/limits/api/keys/${KEY}`;
    assert.equal((await call('PUT', override(KEY), rate)).status, 400);
    assert.equal((await call('GET', counters)).status, 400);
    assert.equal((await call('DELETE', counters)).status, 400);
    assert.equal((await call('DELETE', `${counters}/ban`)).status, 400);
    await assertNoLeak();
  });

  it('creates no customer, but still reaches an existing customer', async (t) => {
    const { call, assertNoLeak } = await start(t, { api: USER_OR_KEY }, { customers: USER_OR_KEY });

    assert.equal((await call('PUT', `/v1/customers/${KEY}`, {})).status, 400);
    assert.equal((await call('PUT', '/v1/customers', { customers: { [KEY]: {} } })).status, 400);
    await assertNoLeak();

    assert.equal((await call('PUT', '/v1/customers/jwt:sub=42', {})).status, 200);
    assert.equal((await call('PUT', '/v1/customers/42', { label: 'Ada' })).status, 200);
    assert.equal((await call('DELETE', '/v1/customers/42')).status, 200);
  });

  it('still names a user in a read, a reset or a removal', async (t) => {
    const { call } = await start(t, { api: USER_OR_KEY });

    for (const user of ['42', USER]) {
      assert.equal((await call('PUT', override(`jwt:sub=${user}`), rate)).status, 200);
      assert.deepEqual((await call('GET', override(user))).json(), rate);
      assert.equal((await call('DELETE', `/v1/limits/api/keys/${user}`)).status, 200);
      assert.equal((await call('DELETE', override(user))).status, 200);
    }
  });

  it('still reaches an override and counters if a client sends it as a key', async (t) => {
    const { call, useKey } = await start(t, { api: USER_OR_KEY });
    await call('PUT', override(`jwt:sub=${KEY}`), rate);
    await useKey();

    assert.equal((await call('PUT', override(KEY), { rate: '7/1h' })).status, 200);
    assert.equal((await call('DELETE', override(KEY))).status, 200);
    assert.equal((await call('DELETE', `/v1/limits/api/keys/${KEY}`)).status, 200);
  });
});

it('the API key of a customer names no override of a limit by team', async (t) => {
  const { call, assertNoLeak } = await start(
    t,
    { api: 'customer:team' },
    { customers: 'header:x-api-key' },
  );
  await call('POST', '/v1/customers', { key: KEY, team: 'acme' });
  const put = (key: string) => call('PUT', `/v1/limits/api/overrides/${key}`, { rate: '9/1h' });

  assert.match(problemOf(await put(KEY)).detail, /API key of a customer/);
  await assertNoLeak();
  for (const team of ['acme', 'not-yet-a-team']) assert.equal((await put(team)).status, 200);
});

it('a search gives the commands a path that a new override accepts', async (t) => {
  const keys = { api: 'customer:team|header:x-api-key', tenant: 'param:tenant|header:x-api-key' };
  const { call, search, useKey } = await start(t, keys, { customers: 'header:x-api-key' });
  await call('POST', '/v1/customers', { key: KEY, team: 'globex' });
  await useKey();

  for (const text of ['globex', 'param:tenant=acme']) {
    const [quota] = (await search(text)).selected?.quotas ?? [];
    const reply = await call('PUT', quota?.overridePath ?? '', { rate: '9/1h' });
    assert.equal(reply.status, 200, reply.text());
    await useKey();
    assert.equal((await search(text)).selected?.quotas?.[0]?.origin, 'record');
  }
});

describe('a search for a key with several parts', () => {
  it('hashes a part that another limit would look up in plain text', async (t) => {
    const { search, useKey, assertNoLeak } = await start(t, {
      'by-key': ['ip', 'header:x-api-key'],
      'by-user': ['ip', 'jwt:sub'],
      'by-method': ['ip', 'method'],
      'by-tenant': ['ip', 'param:tenant'],
      'by-key-and-tenant': ['header:x-api-key', 'param:tenant'],
      reversed: ['header:x-api-key', 'ip'],
    });
    await useKey();
    const limitsOf = async (text: string) =>
      (await search(text)).matches.flatMap(({ quotas = [] }) => quotas.map(({ limit }) => limit));

    assert.ok((await limitsOf(`127.0.0.1,${KEY}`)).includes('by-key'));
    assert.deepEqual(await limitsOf(`${KEY},127.0.0.1`), ['reversed']);
    await search(`127.0.0.1,header:x-api-key=${KEY}`);
    await search(`127.0.0.1,${KEY}-mistyped==`);
    await assertNoLeak();

    assert.deepEqual(await limitsOf('127.0.0.1,GET'), ['by-method']);
    assert.deepEqual(await limitsOf('127.0.0.1,acme'), ['by-tenant']);
    assert.deepEqual(await limitsOf(`${KEY},acme`), ['by-key-and-tenant']);
    assert.deepEqual(await limitsOf('127.0.0.1,param:tenant=acme'), ['by-tenant']);
  });

  it('finds an API key that is not the first alternative of its part', async (t) => {
    const { search, useKey, assertNoLeak } = await start(t, { api: ['ip', USER_OR_KEY] });
    await useKey();

    const { selected } = await search(`127.0.0.1,${KEY}`);

    assert.equal(selected?.client, `127.0.0.1,header:x-api-key=${hashText(KEY)}`);
    await assertNoLeak();
  });

  it('does not look up the whole text as one claim', async (t) => {
    const keys = { user: 'jwt:sub', pair: ['jwt:sub', 'header:x-api-key'] };
    const { search, assertNoLeak } = await start(t, keys);

    await search(`jwt:sub=42,${KEY}`);

    await assertNoLeak();
  });
});
