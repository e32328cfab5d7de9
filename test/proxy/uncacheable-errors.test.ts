/** No cache may keep an error that Sluice has made, whatever the route allows for its files. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { destroySession, openSession } from '../support/clients/node-http2.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import { startInProcess, startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const CACHED = {
  'cache-control': 'public, max-age=31536000',
  expires: 'Thu, 31 Dec 2037 23:55:55 GMT',
  'cdn-cache-control': 'max-age=60',
  'surrogate-control': 'max-age=60',
  'x-accel-expires': '60',
};
const NOT_CACHED = { 'cache-control': 'no-store' };
const responseHeaders = { set: { ...CACHED, 'X-Site': 'shop' } };
const ONCE = { key: 'global', rate: '1/1h' };

type Reply = Awaited<ReturnType<typeof request>>;

/** Returns the status of a response, and the fields that tell caches what to keep. */
function cachingOf(reply: Reply): [number, object] {
  const fields = Object.keys(CACHED).map((name) => [name, reply.header(name)]);
  return [reply.status, Object.fromEntries(fields.filter(([, value]) => value !== undefined))];
}

function configOf(route: object, limit: object = ONCE) {
  return { routes: [{ ...route, responseHeaders, limits: ['once'] }], limits: { once: limit } };
}

test('a 502 and a 429 lose the fields that allow caching, and keep the others', async () => {
  const upstreams = { app: { servers: [`http://127.0.0.1:${await freePort()}`] } };
  await using app = await startInProcess({ ...configOf({ upstream: 'app' }), upstreams });

  for (const status of [502, 429]) {
    const reply = await request({ port: app.port });
    assert.deepEqual(cachingOf(reply), [status, NOT_CACHED]);
    assert.equal(reply.header('x-site'), 'shop');
  }
});

test('an error for a gRPC client is not cacheable, although its status is 200', async () => {
  await using app = await startInProcess(configOf({ respond: { status: 200 } }));
  await request({ port: app.port });

  const reply = await request({ port: app.port, headers: { 'content-type': 'application/grpc' } });
  assert.deepEqual(cachingOf(reply), [200, NOT_CACHED]);
});

test('errors without a route are not cacheable', async (t) => {
  const route = { match: { path: '/known' }, respond: { status: 200 } };
  await using app = await startInProcess(configOf(route));

  assert.deepEqual(cachingOf(await request({ port: app.port })), [404, NOT_CACHED]);
  const { fields } = await rawRequest(t, app.port, 'CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n');
  assert.ok(fields.includes('no-store'));
});

test('a request that HTTP/2 refuses is not cacheable', async (t) => {
  await using app = await startInProcess(configOf({ respond: { status: 200 } }));
  const session = openSession(t, app.url);
  const stream = session.request({ ':method': 'get', ':path': '/' }).end().resume();
  const [headers] = await once(stream, 'response');
  await destroySession(session);

  assert.deepEqual([headers[':status'], headers['cache-control']], [501, 'no-store']);
});

test('a denial is not cacheable with a status that caches keep by default', async () => {
  const limit = { ...ONCE, response: { status: 404 } };
  await using app = await startInProcess(configOf({ respond: { status: 200 } }, limit));
  await request({ port: app.port });

  assert.deepEqual(cachingOf(await request({ port: app.port })), [404, NOT_CACHED]);
});

test("the headers in a limit's response win over the route and the default", async () => {
  const headers = { 'cache-control': 'private, max-age=5', 'x-accel-expires': '0' };
  const limit = { ...ONCE, response: { headers } };
  await using app = await startInProcess(configOf({ respond: { status: 200 } }, limit));
  await request({ port: app.port });

  assert.deepEqual(cachingOf(await request({ port: app.port })), [429, headers]);
});

test('errors of the application, redirects and fixed responses stay cacheable', async () => {
  await using upstream = await startUpstream((_request, response) => response.writeHead(502).end());
  const upstreams = { app: { servers: [upstream.url] } };

  for (const [route, status] of [
    [{ upstream: 'app' }, 502],
    [{ redirect: { to: 'https://example.com', status: 301 } }, 301],
    [{ respond: { status: 204 } }, 204],
    [{ respond: { status: 429 } }, 429],
  ] as const) {
    const config = 'upstream' in route ? { ...configOf(route), upstreams } : configOf(route);
    await using app = await startInProcess(config);
    assert.deepEqual(cachingOf(await request({ port: app.port })), [status, CACHED]);
    assert.deepEqual(cachingOf(await request({ port: app.port })), [429, NOT_CACHED]);
  }
});

test('forward auth marks its denials and errors, and not its permission', async () => {
  await using app = await startInProcessWithForwardAuth(configOf({ respond: { status: 200 } }));
  const port = app.forwardAuthPort;
  const headers = {
    'x-forwarded-method': 'GET',
    'x-forwarded-host': 'a',
    'x-forwarded-uri': '/',
    'x-forwarded-for': '192.0.2.1',
  };

  assert.deepEqual(cachingOf(await request({ port, headers })), [200, {}]);
  assert.deepEqual(cachingOf(await request({ port, headers })), [429, NOT_CACHED]);
  assert.deepEqual(cachingOf(await request({ port })), [400, NOT_CACHED]);
});
