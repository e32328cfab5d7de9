/** Limits that read request bodies, in a running gateway. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { Callers } from '../../src/customers/callers.ts';
import { Router } from '../../src/proxy/router.ts';
import { JsonFields } from '../../src/request/body/json-fields.ts';
import { KeyReader } from '../../src/request/keys/key.ts';
import type { RequestOptions } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import type { ForwardAuthApp } from '../support/instances/app.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const PATH = '/v1/chat/completions';
const USER = { key: 'body:username', rate: '100/1h' };

/** A gateway with all of `limits` on its only route. */
async function start(
  t: TestContext,
  limits: Record<string, object>,
  settings = {},
): Promise<ForwardAuthApp> {
  const stack = new AsyncDisposableStack();
  t.after(() => stack.disposeAsync());
  const upstream = await startUpstream(async (message, response) => {
    await message.toArray();
    response.end('{"usage":{"prompt_tokens":1000,"completion_tokens":1000}}');
  });
  stack.use(upstream);
  const app = await startInProcessWithForwardAuth({
    log: { level: 'silent' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: Object.keys(limits) }],
    limits,
    ...settings,
  });
  return stack.use(app);
}

async function post(
  { port }: ForwardAuthApp,
  json: object | undefined,
  query = '',
): Promise<number> {
  const body = json === undefined ? '' : JSON.stringify(json);
  const headers = { 'Content-Type': 'application/json' };
  return (await request({ port, method: 'POST', path: PATH + query, headers, body })).status;
}

/** Sends only the header of a request. A shutdown waits for the body, until the client leaves. */
async function announce(
  t: TestContext,
  { port }: ForwardAuthApp,
  bytes: number,
  fields = '',
): Promise<RawClient> {
  const client = await RawClient.open(t, port);
  const content = `Content-Type: application/json\r\nContent-Length: ${bytes}\r\n`;
  client.send(`POST ${PATH} HTTP/1.1\r\nHost: a\r\n${content}${fields}\r\n`);
  return client;
}

function bug(): never {
  throw new RangeError('Maximum call stack size exceeded');
}

const JSON_TYPE = { 'Content-Type': 'application/json' };
const PRICED = { key: 'global', rate: '$5/1d', cost: 'llm-price' };
/** Each way to a refusal: its name, its status, the limit that refuses, and the request. */
const REFUSALS: readonly [string, number, object, Partial<RequestOptions>][] = [
  ['a model without a price', 400, PRICED, { body: '{"model":"unknown"}' }],
  ['the same under `wait`', 400, { ...PRICED, wait: '1s' }, { body: '{"model":"unknown"}' }],
  [
    'an ambiguous key, before the body has arrived',
    400,
    { key: 'header:x-api-key', rate: '100/1h' },
    { headers: { ...JSON_TYPE, 'X-Api-Key': 'a', 'x-api-key': 'b', 'Content-Length': '10' } },
  ],
  ['invalid JSON', 400, USER, { body: '{' }],
  ['a large body', 413, USER, { headers: { ...JSON_TYPE, 'Content-Length': '9000000' } }],
  ['an image', 415, USER, { headers: { 'Content-Type': 'image/png' }, body: 'x' }],
];

for (const [name, status, refusing, options] of REFUSALS) {
  test(`a refusal costs its address one unit: ${name}`, async (t) => {
    const app = await start(t, { refusing, user: USER, address: { key: 'ip', rate: '2/1h' } });
    const refused = { port: app.port, method: 'POST', path: PATH, headers: JSON_TYPE, ...options };

    const statuses: number[] = [];
    for (let i = 0; i < 3; i++) statuses.push((await request(refused)).status);
    assert.deepEqual(statuses, [status, status, 429]);
  });
}

test('a refusal costs nothing of a limit that clients share', async (t) => {
  const app = await start(t, { user: USER, total: { key: 'global', rate: '1/1h' } });
  const invalid = { port: app.port, method: 'POST', headers: JSON_TYPE, body: '{' };
  assert.equal((await request(invalid)).status, 400);
  assert.equal(await post(app, { username: 'ann' }), 200);
});

test('a large file in an LLM request is allowed while quota is left, and no longer', async (t) => {
  const app = await start(t, {
    tokens: { key: 'ip', rate: '20000/1h', cost: 'llm-tokens' },
    address: { key: 'ip', rate: '1/1h' },
  });
  const json = { file: `data:image/png;base64,${'A'.repeat(6_000_000)}` };
  assert.deepEqual([await post(app, json), await post(app, json)], [200, 429]);
});

const USED_UP_BY_ONE_REQUEST = {
  requests: { key: 'ip', rate: '1/1h' },
  units: { key: 'ip', rate: '15/1h', cost: 10 },
  tokens: { key: 'ip', rate: '1000/1h', cost: 'llm-tokens' },
};

for (const [name, limit] of Object.entries(USED_UP_BY_ONE_REQUEST)) {
  test(`a client without ${name} left is denied before it sends its body`, async (t) => {
    const app = await start(t, { user: USER, [name]: limit });
    assert.equal(await post(app, { username: 'ann' }), 200);
    for (const fields of ['', 'Expect: 100-continue\r\n']) {
      const client = await announce(t, app, 8_000_000, fields);
      const text = await client.until((received) => received.includes('violated-policies'));
      assert.match(text, /^HTTP\/1.1 429.*Retry-After: \d{4}/s);
      client.socket.destroy();
    }
  });
}

test('an invalid token is denied and charged before the body is sent', async (t) => {
  await using issuer = await startIssuer();
  const limits = {
    user: USER,
    subject: { key: 'jwt:sub', rate: '100/1h' },
    address: USED_UP_BY_ONE_REQUEST.requests,
  };
  const app = await start(t, limits, { jwt: issuer.jwt });
  const expired = await issuer.sign({ exp: 1 });
  for (const status of [401, 429]) {
    const client = await announce(t, app, 8_000_000, `Authorization: Bearer ${expired}\r\n`);
    await client.until((text) => text.startsWith(`HTTP/1.1 ${status}`));
    client.socket.destroy();
  }
});

test('an unexpected error in identifying the client is a 500', async (t) => {
  const app = await start(t, { user: USER }, { block: ['192.0.2.1'] });
  t.mock.method(Callers.prototype, 'find', bug, { times: 1 });
  assert.deepEqual([await post(app, {}), await post(app, {})], [500, 200]);
});

test('the body of a denied request is not read as the next request', async (t) => {
  const app = await start(t, { user: USER, address: USED_UP_BY_ONE_REQUEST.requests });
  await post(app, {});
  const body = 'invalid\r\n\r\n';
  const client = await announce(t, app, body.length);
  await client.until((text) => text.includes('violated-policies'));
  client.send(`${body}GET / HTTP/1.1\r\nHost: a\r\n\r\n`);
  await client.until((text) => text.match(/HTTP\/1.1 429/g)?.length === 2);
});

test('a request whose body arrives late is charged once', async (t) => {
  const app = await start(t, { user: USER, address: { key: 'ip', rate: '2/1h' } });
  for (const remaining of [1, 0]) {
    const client = await announce(t, app, 2, 'Expect: 100-continue\r\n');
    await client.until((text) => text.includes('100 Continue'));
    client.send('{}');
    assert.match(
      await client.until((text) => text.includes('usage')),
      new RegExp(`"address";a=${remaining}`),
    );
  }
});

test('the query cannot give a decoy for a key in the body', async (t) => {
  for (const limit of [
    { key: 'body:session.email', whenMissing: 'deny' },
    { key: 'body:session.email|ip' },
  ]) {
    const app = await start(t, { user: { ...limit, rate: '1/1h' } });
    for (const json of [{ email: 'ann' }, { session: { email: null } }]) {
      assert.equal(await post(app, json, '?session.email=decoy'), 400);
    }
    for (const name of ['session[email]', 'sessionEmail', '[session][email]x']) {
      assert.equal(await post(app, { session: { email: 'decoy' } }, `?${name}=ann`), 400, name);
    }
    assert.equal(await post(app, undefined, '?session.email=ann'), 200);
    assert.equal(await post(app, { session: { email: 'ann' } }, '?session=1&email=x'), 429);
  }
});

test('the query counts next to a body if the limit would not apply otherwise', async (t) => {
  const app = await start(t, { user: { ...USER, rate: '1/1h' } });
  assert.equal(await post(app, { username: 'ann' }), 200);
  assert.equal(await post(app, { password: 'x' }, '?username=ann'), 429);
});

test('an unexpected error in reading a body is one of the limits that need it', async (t) => {
  t.mock.method(JsonFields.prototype, 'write', bug);
  const tokens = { key: 'ip', rate: '20000/1h', cost: 'llm-tokens' };
  for (const limit of [USER, tokens]) {
    assert.equal(await post(await start(t, { limit }), {}), 500);
    const app = await start(t, {
      limit: { ...limit, mode: 'shadow' },
      address: USED_UP_BY_ONE_REQUEST.requests,
    });
    assert.deepEqual([await post(app, {}), await post(app, {})], [200, 429]);
  }
});

test('forward auth responds to an unexpected error with deniedStatus', async (t) => {
  const app = await start(t, { address: { key: 'ip', rate: '100/1h' } });
  const headers = {
    'X-Forwarded-Method': 'GET',
    'X-Forwarded-Host': 'a',
    'X-Forwarded-Uri': '/',
    'X-Forwarded-For': '192.0.2.1',
  };
  const check = async (query: string): Promise<number> =>
    (await request({ port: app.forwardAuthPort, path: `/v1/check${query}`, headers })).status;

  t.mock.method(KeyReader.prototype, 'read', bug);
  assert.deepEqual([await check('?deniedStatus=403'), await check('')], [403, 500]);
  t.mock.method(Router.prototype, 'find', bug);
  assert.deepEqual([await check('?deniedStatus=403'), await check('')], [403, 500]);
});

test('a prompt may contain a URL with a parameter that is named like a key', async (t) => {
  const app = await start(t, { model: { key: 'body:model', rate: '1/1h' } });
  const json = { model: 'a', messages: [{ content: 'Read https://a.example/?x=1&model=b&y=2' }] };
  assert.deepEqual([await post(app, json), await post(app, { model: 'a' })], [200, 429]);

  const sent = { headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(json) };
  const other = await request({ port: app.port, method: 'POST', path: '/login', ...sent });
  assert.equal(other.status, 400);
});
