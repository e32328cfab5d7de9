/** The placeholders {customerId}, {customerTeam} and {customerPlan}, through a running gateway. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingHttpHeaders } from 'node:http';
import { connect, createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { createServer } from '../../src/base/network/http.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { request } from '../support/clients/http.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess, startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';

type Fields = Record<string, string>;

const NAMED = {
  set: {
    'X-Customer-Id': '{customerId}',
    'X-Customer-Team': '{customerTeam}',
    'X-Customer-Plan': '{customerPlan}',
  },
};
const KEY = { 'X-Api-Key': 'key-1' };
const ID = `credential=${hashText('key-1')}`;
const ACME = [`X-Customer-Id: ${ID}`, 'X-Customer-Team: acme', 'X-Customer-Plan: pro'];
const UNKNOWN = ['X-Customer-Id: ', 'X-Customer-Team: ', 'X-Customer-Plan: '];
const FORGED = {
  'x-customer-id': 'forged',
  'X-CUSTOMER-TEAM': 'forged',
  X_Customer_Team: 'forged',
  'X.Customer.Plan': 'forged',
};
const LIMITS = { quota: { key: 'header:x-api-key', rate: '1000/1h', plans: { pro: {} } } };

/** Returns the lines of all fields whose name mentions a customer. */
function customerLines(raw: readonly string[]): string[] {
  const isNamed = (name: string, i: number): boolean => i % 2 === 0 && /customer/i.test(name);
  return raw.flatMap((name, i) => (isNamed(name, i) ? [`${name}: ${raw[i + 1]}`] : []));
}

/** Starts an application that remembers the customer headers and trailers of its last request. */
async function startApplication() {
  const seen = { lines: ['no request'], trailers: ['no request'] };
  const server = createServer(async (received, response) => {
    await text(received);
    seen.lines = customerLines(received.rawHeaders);
    seen.trailers = received.rawTrailers;
    response.end();
  });
  server.on('upgrade', ({ rawHeaders }, socket) => {
    seen.lines = customerLines(rawHeaders);
    socket.end('HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  return {
    seen,
    servers: [`http://127.0.0.1:${(server.address() as AddressInfo).port}`],
    /** Sends a request through the gateway, and returns what has arrived here. */
    async linesFor({ port }: RunningApp, path: string, headers: Fields, method = 'GET') {
      seen.lines = ['no request'];
      assert.equal((await request({ port, path, method, headers })).status, 200);
      return seen.lines;
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

async function admin(app: RunningApp, method: string, path: string, value = {}): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  const body = JSON.stringify(value);
  const reply = await request({ port: app.adminPort, method, path, headers, body });
  assert.equal(reply.status, 200, reply.text());
}

function register(app: RunningApp, value: object = { team: 'acme', plan: 'pro' }): Promise<void> {
  return admin(app, 'PUT', '/v1/customers/key-1', value);
}

/** `/named` has the placeholders and a limit, `/free` has only the placeholders. */
function settingsFor(servers: readonly string[], upstream = {}) {
  return {
    customers: 'header:x-api-key',
    upstreams: { api: { servers, ...upstream } },
    routes: [
      { match: { path: '/named' }, upstream: 'api', limits: ['quota'], requestHeaders: NAMED },
      { match: { path: '/free' }, upstream: 'api', requestHeaders: NAMED },
      { match: { path: '/other' }, upstream: 'api', requestHeaders: { set: { 'X-A': 'b' } } },
      { upstream: 'api' },
    ],
    limits: LIMITS,
  };
}

for (const [title, more] of Object.entries({
  'a client': {},
  'an exempt client': { exempt: ['127.0.0.1'] },
  'a trusted proxy': { trustedProxies: ['127.0.0.1'] },
})) {
  test(`${title} gets its customer named, and forges it on no route`, async () => {
    await using api = await startApplication();
    await using app = await startInProcess({ ...settingsFor(api.servers), ...more });
    await register(app);

    const dropping = { Connection: 'X-Customer-Id, X-Customer-Team' };
    const preflight = { Origin: 'https://a', 'Access-Control-Request-Method': 'POST', ...FORGED };
    for (const path of ['/named', '/free']) {
      assert.deepEqual(await api.linesFor(app, path, { ...KEY, ...FORGED }), ACME);
      assert.deepEqual(await api.linesFor(app, path, { ...KEY, ...dropping }), ACME);
      assert.deepEqual(await api.linesFor(app, path, { 'X-Api-Key': 'b', ...FORGED }), UNKNOWN);
      assert.deepEqual(await api.linesFor(app, path, preflight, 'OPTIONS'), UNKNOWN);
    }
    for (const path of ['/other', '/']) {
      assert.deepEqual(await api.linesFor(app, path, { ...KEY, ...FORGED }), []);
    }
  });
}

test('a key inherits the plan of its team, and an expired key has no values', async () => {
  await using api = await startApplication();
  await using app = await startInProcess(settingsFor(api.servers));
  await register(app, { team: 'acme' });
  assert.deepEqual(await api.linesFor(app, '/free', KEY), ACME.with(2, 'X-Customer-Plan: '));

  await admin(app, 'PUT', '/v1/teams/acme', { plan: 'pro' });
  assert.deepEqual(await api.linesFor(app, '/free', KEY), ACME);

  await register(app, { team: 'acme', expires: '2020-01-01T00:00:00Z' });
  assert.deepEqual(await api.linesFor(app, '/free', KEY), UNKNOWN);
});

test('a team arrives percent-encoded, and is not searched for placeholders', async () => {
  await using api = await startApplication();
  const requestHeaders = { set: { 'X-Customer': '{customerTeam} {customerPlan}' } };
  const routes = [{ upstream: 'api', limits: ['quota'], requestHeaders }];
  await using app = await startInProcess({ ...settingsFor(api.servers), routes });

  for (const [team, encoded] of [
    ['Müller & Co', 'M%C3%BCller%20&%20Co'],
    ['株式', '%E6%A0%AA%E5%BC%8F'],
    // The low bytes of these two letters are a carriage return and a line feed.
    ['ačĊb', 'a%C4%8D%C4%8Ab'],
    ['a,b=100%0A', 'a%2Cb%3D100%250A'],
    ['{clientIp}$&', '{clientIp}$&'],
  ]) {
    await register(app, { team });
    assert.deepEqual(await api.linesFor(app, '/', KEY), [`X-Customer: ${encoded}`]);
    assert.equal(decodeURIComponent(String(encoded)), team);
  }
});

test('neither a WebSocket nor a trailer forges the customer', async (t) => {
  await using api = await startApplication();
  await using app = await startInProcess(settingsFor(api.servers));
  await register(app);
  const start = 'HTTP/1.1\r\nHost: a\r\nX-Api-Key: key-1\r\nX_Customer_Team: forged\r\n';

  for (const [path, expected] of Object.entries({ '/named': ACME, '/': [] })) {
    const upgrade = `GET ${path} ${start}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`;
    assert.equal((await rawRequest(t, app.port, upgrade)).status, 101);
    assert.deepEqual(api.seen.lines, expected);

    const body = '1\r\na\r\n0\r\nX-Customer-Team: forged\r\nX_Customer_Id: b\r\nX-Sum: 1\r\n\r\n';
    await rawRequest(t, app.port, `POST ${path} ${start}Transfer-Encoding: chunked\r\n\r\n${body}`);
    assert.deepEqual(api.seen.trailers, ['X-Sum', '1']);
  }
});

test('HTTP/2 carries the customer in both hops', async (t) => {
  const server = createHttp2Server(({ rawHeaders }, response) => {
    response.end(JSON.stringify(customerLines(rawHeaders)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const servers = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  await using app = await startInProcess(settingsFor(servers, { http2: true }));
  await register(app);

  const session = connect(app.url);
  using _session = { [Symbol.dispose]: () => session.destroy() };
  const linesFor = async (headers: IncomingHttpHeaders): Promise<unknown> =>
    JSON.parse(await text(session.request({ ...FORGED, ...headers })));
  const inHttp2 = (lines: readonly string[]): string[] =>
    lines.map((line) => line.replace(/^[^:]+/, (name) => name.toLowerCase()));

  assert.deepEqual(await linesFor({ ':path': '/named', ...KEY }), inHttp2(ACME));
  assert.deepEqual(await linesFor({ ':path': '/free' }), inHttp2(UNKNOWN));
  assert.deepEqual(await linesFor({ ':path': '/', ...KEY }), []);
});

test('an alternative route names the customer only to the upstream that should know', async () => {
  await using api = await startApplication();
  const own = { set: { 'X-Customer-Spare': '{customerTeam}' } };
  const routeTo = (path: string, otherwise: object) => ({
    match: { path },
    upstream: 'api',
    requestHeaders: NAMED,
    limits: [{ limit: 'closed', otherwise }],
  });
  await using app = await startInProcess({
    customers: 'header:x-api-key',
    upstreams: { api: { servers: api.servers }, spare: { servers: api.servers } },
    routes: [
      routeTo('/same', { upstream: 'api', replacePrefix: '/slow' }),
      routeTo('/foreign', { upstream: 'spare' }),
      routeTo('/own', { upstream: 'spare', requestHeaders: own }),
      { upstream: 'api', limits: ['quota'] },
    ],
    limits: { ...LIMITS, closed: { match: { method: 'GET' }, deny: true } },
  });
  await register(app);

  const headers = { ...KEY, ...FORGED, 'X-Customer-Spare': 'forged' };
  assert.deepEqual(await api.linesFor(app, '/same', headers), ACME);
  assert.deepEqual(await api.linesFor(app, '/foreign', headers), []);
  assert.deepEqual(await api.linesFor(app, '/own', headers), ['X-Customer-Spare: acme']);
  assert.deepEqual(await api.linesFor(app, '/', headers), []);
});

test('a reload that adds a placeholder to one route guards all routes', async () => {
  await using api = await startApplication();
  const settings = settingsFor(api.servers);
  const routes = [{ upstream: 'api', limits: ['quota'] }];
  await using app = await startInProcess({ ...settings, routes });
  await register(app);
  const headers = { ...KEY, 'X-Customer-Team': 'own' };
  assert.deepEqual(await api.linesFor(app, '/', headers), ['X-Customer-Team: own']);

  const file = JSON.parse(readFileSync(app.configFile, 'utf8'));
  writeFileSync(app.configFile, JSON.stringify({ ...file, ...settings }));
  await admin(app, 'POST', '/v1/reload');
  assert.deepEqual(await api.linesFor(app, '/', headers), []);
  assert.deepEqual(await api.linesFor(app, '/named', headers), ACME);
});

test('a route without limits names the customer of a valid JWT only', async () => {
  await using api = await startApplication();
  await using issuer = await startIssuer();
  await using app = await startInProcess({
    customers: 'jwt:sub',
    jwt: issuer.jwt,
    upstreams: { api: { servers: api.servers } },
    routes: [{ upstream: 'api', requestHeaders: { set: { 'X-Customer-Id': '{customerId}' } } }],
  });
  await admin(app, 'PUT', `/v1/customers/${encodeURIComponent('jwt:sub=Jörg')}`);

  const Authorization = `Bearer ${await issuer.sign({ sub: 'Jörg' })}`;
  const named = await api.linesFor(app, '/', { Authorization });
  assert.deepEqual(named, ['X-Customer-Id: jwt:sub=J%C3%B6rg']);
  const tampered = { Authorization: Authorization.replace(/\.[^.]+$/, '.AAAA') };
  assert.deepEqual(await api.linesFor(app, '/', tampered), ['X-Customer-Id: ']);
});

test('before the customers are loaded, a key gets a 503 instead of empty headers', async () => {
  await using api = await startApplication();
  const redis = { url: `redis://127.0.0.1:${await freePort()}` };
  await using app = await startInProcess({ ...settingsFor(api.servers), redis });

  assert.equal((await request({ port: app.port, path: '/free', headers: KEY })).status, 503);
  assert.deepEqual(await api.linesFor(app, '/free', FORGED), UNKNOWN);
  assert.deepEqual(await api.linesFor(app, '/', KEY), []);
});

test('forward auth returns three headers, and refuses what a proxy would not replace', async () => {
  const requestHeaders = { set: { 'X-Tenant': '{customerTeam}' } };
  const otherwise = { upstream: 'api' };
  await using app = await startInProcessWithForwardAuth({
    ...settingsFor(['http://127.0.0.1:9']),
    routes: [
      { match: { path: '/named' }, upstream: 'api', limits: ['quota'], requestHeaders },
      { match: { path: '/rerouted' }, upstream: 'api', limits: [{ limit: 'once', otherwise }] },
      { match: { path: '/once' }, upstream: 'api', limits: ['once'] },
    ],
    limits: { ...LIMITS, once: { key: 'global', rate: '1/1h' } },
  });
  await register(app);
  const check = async (path: string, fields: Fields): Promise<unknown[]> => {
    const original = { 'X-Original-Method': 'GET', 'X-Original-URL': `http://a${path}` };
    const headers = { ...fields, ...original, 'X-Forwarded-For': '203.0.113.7' };
    const reply = await request({ port: app.forwardAuthPort, path: '/v1/check', headers });
    const values = ['id', 'team', 'plan'].map((name) => reply.header(`x-customer-${name}`));
    return [reply.status, ...values];
  };
  const none = [undefined, undefined, undefined];

  for (const path of ['/named', '/no-route', '/once', '/rerouted']) {
    assert.deepEqual(await check(path, KEY), [200, ID, 'acme', 'pro'], path);
  }
  assert.deepEqual(await check('/once', KEY), [429, ...none]);
  assert.deepEqual(await check('/no-route', { 'X-Customer-Team': 'forged' }), [200, '', '', '']);
  for (const name of ['X_Customer_Team', 'X-Customer.Id', 'X-Tenant', 'x_tenant']) {
    assert.deepEqual(await check('/no-route', { [name]: 'forged' }), [400, ...none], name);
  }
});

test('forward auth accepts the spelling that the configuration itself reads', async () => {
  await using app = await startInProcessWithForwardAuth({
    customers: 'header:x_customer_id',
    routes: [{ respond: {}, limits: ['quota'] }],
    limits: { quota: { key: 'header:x_customer_team|ip', rate: '1000/1h' } },
  });
  const statuses: number[] = [];
  for (const name of ['X_Customer_Id', 'X_Customer_Team', 'X_Customer_Plan']) {
    const original = { 'X-Original-Method': 'GET', 'X-Original-URL': 'http://a/' };
    const headers = { [name]: '7', ...original, 'X-Forwarded-For': '203.0.113.7' };
    statuses.push(
      (await request({ port: app.forwardAuthPort, path: '/v1/check', headers })).status,
    );
  }
  assert.deepEqual(statuses, [200, 200, 400]);
});

test('a URI template in responseHeaders keeps its variables', async () => {
  const template = '"/customers/{customerId}"; rel="item"';
  const responseHeaders = { set: { 'Link-Template': template } };
  await using app = await startInProcess({ routes: [{ respond: {}, responseHeaders }] });
  assert.equal((await request({ port: app.port })).header('link-template'), template);
});
