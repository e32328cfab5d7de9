/** Routes with `requireCustomer`, through a running gateway. */
import assert from 'node:assert/strict';
import { connect } from 'node:http2';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess, startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

type Fields = Record<string, string>;

const PREFLIGHT = { origin: 'https://a', 'access-control-request-method': 'POST' };
const REQUIRED = { respond: {}, requireCustomer: true };

function admin(app: RunningApp, method: string, path: string, body: object) {
  const headers = { 'Content-Type': 'application/json' };
  return request({ port: app.adminPort, method, path, headers, body: JSON.stringify(body) });
}

async function statusOf(app: RunningApp, headers: Fields, path = '/'): Promise<number> {
  return (await request({ port: app.port, path, headers })).status;
}

test('the proxy, forward auth and explain turn away all but known customers', async () => {
  let forwarded = 0;
  await using upstream = await startUpstream((_request, response) => {
    forwarded++;
    response.end();
  });
  await using app = await startInProcessWithForwardAuth({
    customers: 'header:x-api-key',
    exempt: ['127.0.0.1'],
    upstreams: { api: { servers: [upstream.url] } },
    routes: [{ upstream: 'api', requireCustomer: true }],
  });
  const answers = async (headers: Fields, method = 'GET'): Promise<unknown[]> => {
    const original = { 'X-Original-Method': method, 'X-Original-URL': 'http://a/' };
    const checked = await request({
      port: app.forwardAuthPort,
      path: '/v1/check',
      headers: { ...headers, ...original, 'X-Forwarded-For': '203.0.113.7' },
    });
    const explained = await admin(app, 'POST', '/v1/explain', {
      url: 'http://a/',
      method,
      headers,
    });
    const proxied = await request({ port: app.port, method, headers });
    return [proxied.status, checked.status, explained.text().includes('"401 ')];
  };

  assert.deepEqual(await answers({ 'x-api-key': 'abc' }), [401, 401, true]);
  await admin(app, 'PUT', '/v1/customers/header:x-api-key=abc', {});
  for (const headers of [{}, { 'x-api-key': 'invented' }]) {
    assert.deepEqual(await answers(headers), [401, 401, true]);
  }
  assert.deepEqual(await answers(PREFLIGHT, 'OPTIONS'), [401, 401, true]);
  assert.equal(forwarded, 0);
  assert.deepEqual(await answers({ 'x-api-key': 'abc' }), [200, 200, false]);
});

test('a key in Authorization has no second quota without its scheme', async () => {
  await using app = await startInProcess({
    customers: 'header:authorization',
    limits: { budget: { key: 'header:authorization', rate: '1/1h' } },
    routes: [{ ...REQUIRED, limits: ['budget'] }],
  });
  await admin(app, 'PUT', '/v1/customers/header:authorization=abc', {});

  const statuses: number[] = [];
  for (const authorization of ['Bearer abc', 'token  abc', 'abc']) {
    statuses.push(await statusOf(app, { authorization }));
  }
  assert.deepEqual(statuses, [200, 429, 429]);
});

test('the busiest keys and the lookup know the customer of a bearer token', async () => {
  const budget = { key: 'header:authorization', rate: '50/1h', plans: { pro: { rate: '500/1h' } } };
  await using app = await startInProcess({
    customers: 'header:authorization',
    limits: { budget, paths: { key: ['header:authorization', 'path'], rate: '9/1h' } },
    routes: [{ ...REQUIRED, limits: ['budget', 'paths'] }],
  });
  await admin(app, 'PUT', '/v1/customers/abc', { label: 'Ada', plan: 'pro' });
  await statusOf(app, { authorization: 'Bearer abc' });
  const get = async (path: string) =>
    JSON.parse((await request({ port: app.adminPort, path })).text());

  for (const limit of ['budget', 'paths']) {
    const { requested } = await get(`/v1/top?limit=${limit}`);
    assert.equal(requested[0].label, 'Ada', limit);
  }

  const { requested } = await get('/v1/top?limit=budget');
  for (const key of [requested[0].key, 'abc', 'Bearer abc']) {
    const { counters } = await get(`/v1/limits/budget/keys/${encodeURIComponent(key)}`);
    assert.deepEqual([counters[0].remaining, counters[0].limit], [499, 500], key);
  }
});

for (const [first, second, spellings, expected] of [
  ['x-api-key', 'authorization', ['abc', 'Bearer abc', 'bearer   abc'], [200, 429, 429]],
  ['authorization', 'x-api-key', ['Bearer abc', 'bearer   abc', 'abc'], [200, 429, 429]],
] as const) {
  test(`a limit by ${first} has one quota for a customer with two credentials`, async () => {
    await using app = await startInProcess({
      customers: `header:${first}|header:${second}`,
      limits: { budget: { key: `header:${first}`, whenMissing: 'deny', rate: '1/1h' } },
      routes: [{ ...REQUIRED, limits: ['budget'] }],
    });
    await admin(app, 'PUT', '/v1/customers/header:x-api-key=abc', {});

    const statuses: number[] = [];
    for (const spelling of spellings) statuses.push(await statusOf(app, { [first]: spelling }));
    assert.deepEqual(statuses, expected);
  });
}

test('a preflight neither sends nor gets a body', async (t) => {
  await using upstream = await startUpstream((_request, response) => {
    response.setHeader('Access-Control-Allow-Origin', '*').end('private');
  });
  await using app = await startInProcess({
    customers: 'header:x-api-key',
    upstreams: { api: { servers: [upstream.url] } },
    routes: [
      { match: { path: '/own' }, respond: { body: 'private' } },
      { match: { path: '/open' }, upstream: 'api' },
      { upstream: 'api', requireCustomer: true },
    ],
  });
  await admin(app, 'PUT', '/v1/customers/header:x-api-key=abc', {});
  const preflight = (path: string, more: Fields = {}) =>
    request({ port: app.port, method: 'OPTIONS', path, headers: { ...PREFLIGHT, ...more } });

  const forwarded = await preflight('/open');
  assert.deepEqual([forwarded.status, forwarded.text()], [200, '']);
  assert.equal(forwarded.header('access-control-allow-origin'), '*');
  assert.equal((await preflight('/own')).text(), '');
  assert.equal((await preflight('/', { 'x-api-key': 'abc' })).text(), '');
  assert.equal((await preflight('/own', { upgrade: 'websocket' })).text(), 'private');

  const session = connect(`http://127.0.0.1:${app.port}`);
  t.after(() => session.destroy());
  const bodies: string[] = [];
  for (const endStream of [true, false]) {
    const stream = session.request(
      { ':method': 'OPTIONS', ':path': '/open', ...PREFLIGHT },
      { endStream },
    );
    if (!endStream) stream.end('{}');
    bodies.push(await text(stream));
  }
  session.close();
  assert.deepEqual(bodies, ['', 'private']);
});

test('the log of a refused preflight links to the advice', async () => {
  const listen = '127.0.0.1:0';
  const config = { listen, admin: { listen }, customers: 'header:x-api-key', routes: [REQUIRED] };
  await using gateway = await startAsChildProcess({ config });
  await request({ port: gateway.port, method: 'OPTIONS', headers: PREFLIGHT });
  await eventually('the hint is logged', () => gateway.stdout().includes('rules.md#deny'));
});

test('refused preflights start no ban', async () => {
  await using app = await startInProcess({
    customers: 'header:x-api-key',
    limits: { address: { key: 'ip', rate: '1/1h', ban: '24h' } },
    routes: [{ ...REQUIRED, limits: ['address'] }],
  });
  for (const status of [401, 429, 429]) {
    const reply = await request({ port: app.port, method: 'OPTIONS', headers: PREFLIGHT });
    assert.equal(reply.status, status);
    assert.ok(Number(reply.header('retry-after') ?? 0) < 2 * 3600);
  }
});

test('a forged preflight with a key counts like any request', async () => {
  await using app = await startInProcess({
    customers: 'header:x-key',
    limits: { address: { key: 'ip', rate: '1/1h', ban: '24h' } },
    routes: [{ ...REQUIRED, limits: ['address'] }],
  });
  await admin(app, 'PUT', '/v1/customers/abc', {});
  const forge = (key: string) =>
    request({ port: app.port, method: 'OPTIONS', headers: { ...PREFLIGHT, 'x-key': key } });

  assert.equal((await forge('abc')).status, 200);
  for (const key of ['guess', 'abc']) {
    const reply = await forge(key);
    assert.equal(reply.status, 429);
    assert.ok(Number(reply.header('retry-after')) > 2 * 3600);
  }
});

test('guesses use up the quota of their address', async () => {
  await using app = await startInProcess({
    customers: 'header:x-api-key',
    limits: { address: { key: 'ip', rate: '1/1h' } },
    routes: [{ ...REQUIRED, limits: ['address'] }],
  });
  assert.equal(await statusOf(app, { 'x-api-key': 'a' }), 401);
  assert.equal(await statusOf(app, { 'x-api-key': 'b' }), 429);
});

test('another spelling of the path does not avoid the requirement', async () => {
  await using upstream = await startUpstream((_request, response) => void response.end());
  await using app = await startInProcess({
    customers: 'header:x-api-key',
    upstreams: { api: { servers: [upstream.url] } },
    routes: [
      { match: { path: '/chat' }, upstream: 'api', requireCustomer: true },
      { upstream: 'api' },
    ],
  });
  assert.equal(await statusOf(app, {}, '/other'), 200);
  for (const path of ['/chat', '/Chat/', '/chat.json', '/chat.js']) {
    assert.equal(await statusOf(app, {}, path), 401, path);
  }
});

test('a token needs a record, and must be valid', async () => {
  await using issuer = await startIssuer();
  await using app = await startInProcess({
    jwt: issuer.jwt,
    customers: 'jwt:sub',
    routes: [REQUIRED],
  });
  await admin(app, 'PUT', '/v1/customers/jwt:sub=42', {});

  const statuses: number[] = [];
  for (const claims of [{}, { sub: '43' }, { exp: 1 }]) {
    statuses.push(await statusOf(app, { Authorization: `Bearer ${await issuer.sign(claims)}` }));
  }
  assert.deepEqual(statuses, [200, 401, 401]);
});

test('clients get a 503 while the records have not been received', async () => {
  const redis = { url: 'redis://127.0.0.1:1' };
  await using app = await startInProcess({
    redis,
    customers: 'header:x-api-key',
    routes: [REQUIRED],
  });
  assert.equal(await statusOf(app, { 'x-api-key': 'abc' }), 503);
});
