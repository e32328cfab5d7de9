/** Alternative spellings of a limited path, through the proxy, explain and forward auth. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { explainRequest } from '../../src/admin/explain.ts';
import type { PathMode } from '../../src/base/text/patterns.ts';
import type { KeySource, RouteLimit } from '../../src/config/config.ts';
import { decideForProxy } from '../../src/extensions/forward-auth/forward-auth.ts';
import type { Explanation, RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import type { Route } from '../../src/proxy/router.ts';
import { Router } from '../../src/proxy/router.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { normalizePath } from '../../src/request/normalize-path.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import { original } from '../support/inputs/original-request.ts';
import { LOGIN_SPELLINGS } from '../support/inputs/path-spellings.ts';
import { bench, limit } from '../support/instances/limiter.ts';
import { route, startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet, noLimits } from '../support/stand-ins/limit-set.ts';
import type { Echoed } from '../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';

/**
 * A login with an exhausted limit, and a route for everything else. `counted` gets the paths that
 * the limit counts.
 */
function routes(counted: string[], pathMode: 'loose' | 'exact' = 'loose'): Route[] {
  const limits = limitSet((facts: LimitedRequest) => {
    counted.push(facts.path);
    return DENIED;
  });
  return [
    route({ name: 'login', match: { path: '/login', methods: ['GET'], pathMode }, limits }),
    // The router recomposes the limits of this route only to add the limit of the login.
    route({ match: { pathMode }, limits: { ...noLimits, names: [], recompose: () => limits } }),
  ];
}

async function send(t: TestContext, port: number, target: string, method = 'GET') {
  return rawRequest(t, port, `${method} ${target} HTTP/1.1\r\nHost: h\r\n\r\n`);
}

describe('a limit on /login', () => {
  test('applies to every spelling of it, with one counter', async (t) => {
    const counted: string[] = [];
    const { port, events } = await startProxyOnly(t, { routes: routes(counted) });
    for (const target of [...LOGIN_SPELLINGS.limited, ...LOGIN_SPELLINGS.covered]) {
      assert.equal((await send(t, port, target)).status, 429, target);
    }
    assert.deepEqual(new Set(counted), new Set(['/login']));
    assert.equal((await send(t, port, '/login', 'HEAD')).status, 429);
    const routeOf = (path: string) => events.find((event) => event.path === path)?.route;
    assert.deepEqual([routeOf('/login'), routeOf('/login.json')], ['login', 'all']);
  });

  test('cannot be bypassed by spellings that servers read differently', async (t) => {
    const { port } = await startProxyOnly(t, { routes: routes([]) });
    for (const target of LOGIN_SPELLINGS.rejected) {
      const { status, body } = await send(t, port, target);
      assert.deepEqual([status, JSON.parse(body).code], [400, 'ambiguous_path'], target);
    }
  });

  test('cannot be bypassed by a host in the path', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { routes: routes([]), servers: [upstream.url] });
    for (const target of LOGIN_SPELLINGS.forwarded) {
      const { url } = JSON.parse((await send(t, port, target)).body) as Echoed;
      assert.equal(url, '/x/login', target);
    }
  });

  test('is the same for explain and forward auth', async () => {
    const router = new Router(routes([]));
    const explain = (target: string): Explanation =>
      explainRequest(router, {
        method: 'GET',
        url: `http://h${target}`,
        headers: {},
        clientIp: undefined,
      });
    const decide = async (uri: string): Promise<RequestDecision> =>
      decideForProxy(router, original({ uri }));
    for (const target of LOGIN_SPELLINGS.limited) {
      const { route: name, path } = explain(target);
      assert.deepEqual([name, path], ['login', '/login'], target);
      // Another proxy would forward repeated slashes and dot segments unchanged.
      const isRewritten = /^\/\/|\/(\.|%2e)+\//i.test(target);
      assert.equal((await decide(target)).response?.status, isRewritten ? 400 : 429, target);
    }
    for (const target of LOGIN_SPELLINGS.covered) {
      const { route: name, path } = explain(target);
      assert.deepEqual([name, path], ['all', '/login'], target);
      assert.equal((await decide(target)).response?.status, 429, target);
    }
    for (const target of LOGIN_SPELLINGS.rejected) {
      assert.throws(() => explain(target), { code: 'SLUICE_USAGE' }, target);
      assert.equal((await decide(target)).response?.status, 400);
    }
    for (const target of LOGIN_SPELLINGS.forwarded) {
      assert.equal(explain(target).path, '/x/login');
      assert.equal((await decide(target)).response?.status, 400, target);
    }
  });

  test('applies to that spelling alone with paths: exact', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, {
      routes: routes([], 'exact'),
      servers: [upstream.url],
    });
    assert.equal((await send(t, port, '/%6cogin')).status, 429);
    assert.equal((await send(t, port, '/x/..;/login')).status, 400);
    const others = [
      '/login/',
      '/LOGIN',
      '/login;a=1',
      '/login.json',
      '/index.php/login',
      '//x/login',
      '/x/..;/other',
      '/x\\y',
    ];
    for (const target of others) {
      const { url } = JSON.parse((await send(t, port, target)).body) as Echoed;
      assert.equal(url, target);
    }
  });
});

describe('the limits of a route also apply without its format or front controller', () => {
  const key = (...sources: readonly KeySource[]) => sources.map((source) => [source]);
  const { compiled } = bench([
    limit({ name: 'shared', key: key({ kind: 'route' }, { kind: 'path' }) }),
    limit({ name: 'login', key: key({ kind: 'cookie', name: 'sid' }), whenMissing: 'deny' }),
    limit({ name: 'all', key: key({ kind: 'path' }) }),
  ]);
  const routeOf = (
    name: string,
    path: string | undefined,
    limits: readonly string[],
    upstream = 'main',
  ): Route =>
    route({
      name,
      match: { path },
      upstream,
      limits: compiled.set(limits.map((name) => ({ name }))),
    });
  const router = new Router([
    routeOf('login', '/login', ['shared', 'login']),
    routeOf('login-page', '/login.html', []),
    routeOf('login-capital', '/Login.html', ['all']),
    routeOf('v1.0', '/v1.0/*', ['all']),
    routeOf('v1', '/v1', ['login']),
    routeOf('other', '/other', ['login'], 'other'),
    routeOf('users', '/users/*', ['login']),
    routeOf('me', '/accounts/me', ['login']),
    routeOf('account', '/accounts/{id}', ['all']),
    routeOf('script', '/app.php', ['shared']),
    routeOf('all', undefined, ['shared', 'all']),
  ]);

  /** The route of the request, and its limits with their keys. */
  const CASES: Readonly<Record<string, string>> = {
    '/login': 'login shared=login,/login login=7',
    '/login.json': 'all shared=login,/login all=/login login=7',
    '/index.php/login.json': 'all shared=login,/login all=/login login=7',
    '/index.php/users/10.0.0.1': 'all shared=users,/users/10.0.0.1 all=/users/10.0.0.1 login=7',
    '/users.json': 'all shared=users,/users all=/users login=7',
    '/accounts/me.json': 'account all=/accounts/me login=7',
    '/accounts/42.json': 'account all=/accounts/42.json',
    // PHP runs the script, whatever follows its name.
    '/app.php/x': 'all shared=script,/app.php all=/app.php',
    '/App.PHP%2Fx/y.php/z.css': 'all shared=script,/app.php all=/app.php',
    '/app.php/login': 'all shared=login,/login all=/login login=7',
    '/app.php/login.a.b.c': 'all shared=login,/login all=/login login=7',
    // A route names the path.
    '/login.html': 'login-page',
    '/Login.html': 'login-capital all=/login.html',
    '/v1.0': 'v1.0 all=/v1.0',
    // Another upstream
    '/other.json': 'all shared=all,/other.json all=/other.json',
    // The same route
    '/x/10.0.0.1': 'all shared=all,/x/10.0.0.1 all=/x/10.0.0.1',
    '/index.php': 'all shared=all,/index.php all=/index.php',
  };
  for (const [target, expected] of Object.entries(CASES)) {
    test(target, () => {
      const headers = { cookie: 'sid=7' };
      const found = explainRequest(router, {
        method: 'POST',
        url: `http://h${target}`,
        headers,
        clientIp: undefined,
      });
      const limits = found.limits.map((each) => `${each.limit}=${each.key}`);
      assert.equal([found.route, ...limits].join(' '), expected);
    });
  }

  test('except to assets without a required key', async () => {
    const statusOf = async (method: string, uri: string) =>
      (await decideForProxy(router, original({ method, uri }))).response?.status;
    assert.equal(await statusOf('GET', '/users.css'), undefined);
    assert.equal(await statusOf('GET', '/users/app.css'), 429);
    assert.equal(await statusOf('POST', '/users.css'), 429);
    assert.equal(await statusOf('GET', '/users.json'), 429);
  });
});

test('escaped control characters are forwarded and logged only with paths: exact', async (t) => {
  await using upstream = await startUpstream(echo);
  const exact = await startProxyOnly(t, { routes: routes([], 'exact'), servers: [upstream.url] });
  const loose = await startProxyOnly(t, { routes: routes([]), servers: [upstream.url] });
  for (const [i, target] of ['/Icon%0D', '/login%09', '/a%7F.json'].entries()) {
    const { url } = JSON.parse((await send(t, exact.port, target)).body) as Echoed;
    assert.deepEqual([url, (await exact.event(i)).path], [target, target]);
    assert.equal((await send(t, loose.port, target)).status, 400, target);
  }
});

describe('a path with an escaped slash that has two routes', () => {
  const TARGET = '/projects/group%2Fname/issues.css';
  const { compiled } = bench([
    limit({ name: 'a' }),
    limit({ name: 'b' }),
    limit({ name: 'session', key: [[{ kind: 'cookie', name: 'sid' }]], whenMissing: 'deny' }),
    limit({ name: 'by-route', key: [[{ kind: 'route' }]] }),
    limit({ name: 'by-param', key: [[{ kind: 'ip' }, { kind: 'param', name: 'id' }]] }),
  ]);
  const listing = (...limits: readonly RouteLimit[]) => ({ limits: compiled.set(limits) });

  function routerOf(first: Partial<Route>, second: Partial<Route>, pathMode: PathMode = 'exact') {
    const match = { path: '/projects/{id}/issues.css', pathMode };
    const limits = listing({ name: 'a' });
    const issues = route({ name: 'issues', ...limits, ...first, match });
    return new Router([issues, route({ ...limits, ...second, match: { pathMode } })]);
  }

  async function statusOf(router: Router): Promise<number | undefined> {
    return (await decideForProxy(router, original({ uri: TARGET }))).response?.status;
  }

  test('counts toward the limits of both with paths: exact', async () => {
    const router = routerOf({}, listing({ name: 'b' }, { name: 'a' }));
    const request = { method: 'GET', url: `http://h${TARGET}`, headers: {}, clientIp: undefined };
    const found = explainRequest(router, request);
    assert.deepEqual(
      [found.route, ...found.limits.map((each) => each.limit)],
      ['issues', 'a', 'b'],
    );
    assert.equal(await statusOf(router), undefined);
  });

  test('needs a required key even if it names an asset', async () => {
    assert.equal(await statusOf(routerOf({}, listing({ name: 'session' }))), 429);
  });

  const otherwise = { ...route(), limits: [] };
  const REFUSED: Readonly<Record<string, Router>> = {
    'loose paths': routerOf({}, {}, 'loose'),
    'another upstream': routerOf({}, { upstream: 'other' }),
    'another setting': routerOf({}, { requireCustomer: true }),
    replacePrefix: routerOf({ replacePrefix: '/' }, { replacePrefix: '/' }),
    'another cost': routerOf({}, listing({ name: 'a', cost: { request: 100 } })),
    otherwise: routerOf({}, listing({ name: 'b', otherwise })),
    'a limit by route': routerOf({}, listing({ name: 'by-route' })),
    'a limit by param': routerOf(listing({ name: 'by-param' }), {}),
  };
  for (const [reason, router] of Object.entries(REFUSED)) {
    test(`is ambiguous with ${reason}`, () => {
      const path = normalizePath(TARGET);
      assert.equal(path && router.match('GET', 'h', path), 'ambiguous');
    });
  }
});

test('paths that differ only in spelling are one key of a limit', async (t) => {
  const counted: string[] = [];
  const limits = limitSet(({ path }) => {
    counted.push(path);
    return UNLIMITED;
  });
  await using upstream = await startUpstream(echo);
  const { port, events } = await startProxyOnly(t, { limits, servers: [upstream.url] });
  for (const target of ['/Items/7', '/items/7/', '/items;v=1/7']) await send(t, port, target);
  assert.deepEqual(counted, ['/items/7', '/items/7', '/items/7']);
  // Logs show the path that was forwarded.
  assert.equal(events[0]?.path, '/Items/7');
});
