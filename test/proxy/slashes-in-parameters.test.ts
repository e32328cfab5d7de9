/**
 * Angular writes paths such as `/login;returnPath=%2Ftrack`. Tomcat serves `/login` for this path,
 * and a server that decodes it first serves `/login/track`. It passes if both have the same rules.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { Router } from '../../src/proxy/router.ts';
import { normalizeDescribed } from '../../src/request/normalized-request.ts';
import { request } from '../support/clients/http.ts';
import { original } from '../support/inputs/original-request.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { startInProcess } from '../support/instances/app.ts';
import { route } from '../support/instances/proxy.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const ANGULAR = '/login;returnPath=%2Ftrack';
const ONCE = { key: 'ip', rate: '1/1h' };
const MANY = { key: 'ip', rate: '1000/1h' };

/** Starts a gateway whose routes all lead to one upstream, which responds with its target. */
async function start(routes: readonly object[], limits: object = {}) {
  const resources = new AsyncDisposableStack();
  const upstream = resources.use(await startUpstream(({ url }, response) => response.end(url)));
  const { port } = resources.use(
    await startInProcess({
      log: { access: 'off' },
      // X-Original-URL counts only if a trusted proxy has sent it.
      trustedProxies: ['127.0.0.1'],
      upstreams: { app: { servers: [upstream.url] } },
      routes: routes.map((each) => ({ upstream: 'app', ...each })),
      limits,
    }),
  );
  return {
    port,
    async expect(status: number, ...paths: readonly string[]): Promise<void> {
      for (const path of paths) assert.equal((await request({ port, path })).status, status, path);
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

test('with a single route, such paths are forwarded unchanged', async () => {
  await using app = await start([{ limits: ['many'] }], { many: MANY });
  for (const path of [
    ANGULAR,
    '/login;returnUrl=%2Forders%3Bid%3D7;lang=en',
    '/login;next=https:%2F%2Fexample.com%2Findex.html',
    '/a;from=%2fx/b;to=%2Fy',
    '/open;file=C:%5Cnotes.txt',
    '/files/a%2Fb;version=2',
  ]) {
    const { status, body } = await request({ port: app.port, path });
    assert.deepEqual([status, String(body)], [200, path]);
  }
});

test('paths with additional readings are still refused', async () => {
  await using app = await start([{}]);
  await app.expect(400, '/a;x=%2F..%2Fb', '/a/..;x=%2Fb', '/a;x=%2Fb\\c', '/a;x=%2Fb%09');
  await app.expect(400, '/;x=%2Fb', '/a%2F;x', '/a;x=%5Cb%2Fc');
  await app.expect(400, '/a%2Fb;x=%2Fc', '/a%3Bx%2Fb;y%2Fc', '/a%2Fb%3Bx%2Fc');
});

test('a reading with the limits of another route is refused', async () => {
  const limited = { match: { path: ['/login', '/api/export'] }, limits: ['many'] };
  await using app = await start([limited, {}], { many: MANY });
  await app.expect(400, ANGULAR, '/api;x=%2Fexport', '/api%3Bx=%2fExport', '/api%2Fexport;x');
  await app.expect(400, '/login.json;x=%2Fa', '/api;x=%2Fexport.json', '/index.php;%2Flogin');
  await app.expect(200, '/home;returnPath=%2Flogin', '/api;x=%2Fother.json');

  const headers = { 'x-original-url': '/api;x=%2Fexport' };
  assert.equal((await request({ port: app.port, path: '/', headers })).status, 400);
});

test('a reading without a route is refused', async () => {
  await using app = await start([{ match: { path: '/login' } }]);
  await app.expect(400, ANGULAR);
  await app.expect(200, '/login;returnPath=%2F');
});

test('readings of routes with the same rules pass, and are counted', async () => {
  await using app = await start(
    [
      { match: { path: '/login' }, limits: ['twice'] },
      { match: { path: '/upload' }, limits: ['twice'], maxBodyBytes: '1KiB' },
      { limits: ['twice'] },
    ],
    { twice: { key: 'ip', rate: '2/1h' } },
  );
  await app.expect(400, '/upload;x=%2Fa');
  await app.expect(200, ANGULAR, '/login;returnPath=%2Ftrack.html');
  await app.expect(429, ANGULAR, '/login');
});

test('match covers both readings, and except covers neither', async () => {
  await using app = await start([{ limits: ['matched', 'excepted'] }], {
    matched: { match: { path: ['/admin', '/api/export'] }, deny: true },
    excepted: { ...ONCE, except: { path: '/public*' } },
  });
  await app.expect(403, '/admin;x=%2Fa', '/api;x=%2Fexport', '/api;x=%2Fexport.json');
  await app.expect(200, '/');
  await app.expect(429, '/public;x=%2Fa', '/login;%2Fpublic');
});

test('parameters earn no new counter of a limit that counts by path', async () => {
  await using app = await start([{ limits: ['once'] }], { once: { ...ONCE, key: 'path' } });
  await app.expect(200, '/login', '/a/b');
  await app.expect(400, '/login;x=%2F1', '/a;x=%2Fb');
  await app.expect(429, '/login;x=%2F', '/a%2Fb;x');
});

test('a limit in shadow mode that counts by path refuses nothing', async () => {
  const limits = { once: { ...ONCE, key: 'path', mode: 'shadow' } };
  await using app = await start([{ limits: ['once'] }], limits);
  await app.expect(200, ANGULAR);
});

test('parameters earn no new counter of a limit that counts by a segment', async () => {
  const tenants = { match: { path: '/{site}/{tenant}/*' }, limits: ['once'] };
  await using app = await start([tenants], { once: { ...ONCE, key: 'param:tenant' } });
  await app.expect(200, '/s/acme/login;returnPath=%2Ftrack');
  await app.expect(429, '/s/acme', '/s/acme;x=%2F1');
  await app.expect(400, '/s;x=%2Facme/other', '/s/index.php;x=%2Facme/other');
});

test('parameters do not hide the endpoint of an LLM call', async () => {
  await using app = await start([{ limits: ['tokens'] }], {
    tokens: { key: 'ip', rate: '100000/1h', cost: 'llm-tokens' },
  });
  await app.expect(400, '/v1/chat/completions;x=%2Fmodels', '/v1/chat%2Fcompletions;x');
});

test('replacePrefix creates no third reading', async () => {
  await using app = await start([
    { match: { path: '/app/a/b' }, upstream: undefined, respond: { status: 403 } },
    { match: { path: '/app/*' }, replacePrefix: '/' },
  ]);
  await app.expect(400, '/app;x=%2Fy/a;x=%2Fb');
  await app.expect(200, `/app${ANGULAR}`);
});

/** Returns the paths that servers can reach by removing parameters and decoding, in any order. */
function servedPathsOf(path: string): string[] {
  const reached = new Set([path]);
  // The loop also visits the paths that it adds.
  for (const each of reached) {
    reached.add(each.replace(/;[^/]*/g, ''));
    reached.add(each.replaceAll('%3B', ';'));
    reached.add(each.replaceAll('%2F', '/'));
    reached.add(each.replaceAll('%5C', '/'));
  }
  return Array.from(reached, (each) => each.replace(/\/+/g, '/').replace(/\/$/, ''));
}

test('no order of removing and decoding leads an allowed path to another route', () => {
  const closed = ['/a', '/a/b', '/a/a/b'];
  const routes = closed.map((path, i) =>
    route({ name: path, match: { path }, maxBodyBytes: i + 1 }),
  );
  const router = new Router([...routes, route()]);
  const separator = fc.constantFrom('/', '%2F', '%5C', ';', '%3B', ';x%2F', '%3Bx%2F', ';x%5C');
  const parts = fc.array(fc.tuple(separator, fc.constantFrom('a', 'b', '')), { maxLength: 5 });

  const property = fc.property(parts, (drawn) => {
    const uri = `/a${drawn.flat().join('')}`;
    const found = router.find(normalizeDescribed(original({ uri }), router.trustedProxies));
    if (found === undefined) return;
    for (const served of servedPathsOf(uri)) {
      if (closed.includes(served)) assert.equal(found.name, served, uri);
    }
  });
  fc.assert(property, { numRuns: randomRuns(5_000) });
});
