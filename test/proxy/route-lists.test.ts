/** Lists in `match.host` and `match.path` mean the same as one copy of the route for each entry. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import fc from 'fast-check';
import { loadConfig } from '../../src/config/load-config.ts';
import { copiesOf } from '../../src/config/routes/route-copies.ts';
import type { Route } from '../../src/proxy/router.ts';
import { Router } from '../../src/proxy/router.ts';
import { targetPath } from '../../src/proxy/target-path.ts';
import { fieldsOf, normalizeDescribed } from '../../src/request/normalized-request.ts';
import { request } from '../support/clients/http.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { startInProcess } from '../support/instances/app.ts';
import { bench } from '../support/instances/limiter.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

interface Written {
  readonly hosts: readonly string[] | undefined;
  readonly paths: readonly string[];
  readonly mode: string;
  readonly replacePrefix: string | undefined;
  readonly key: string;
  readonly hasAlternative: boolean;
}

/**
 * Loads one route in a file of its own, so that copies can have the same name, and routes can
 * overlap freely. Returns no routes if the file is invalid.
 */
function load(written: Written, name: string, match: object): Route[] {
  const { mode, replacePrefix, key, hasAlternative } = written;
  const otherwise = hasAlternative ? { upstream: mode, replacePrefix: '/slow' } : undefined;
  const file = {
    upstreams: { [mode]: { servers: ['http://127.0.0.1:1'], paths: mode } },
    routes: [{ name, match, upstream: mode, replacePrefix, limits: [{ limit: name, otherwise }] }],
    limits: { [name]: { key, rate: '1/1m' } },
  };
  const result = loadConfig(JSON.stringify(file), 'f', {});
  if ('errors' in result) return [];

  const { compiled } = bench([...result.config.limits.values()]);
  const copies = result.config.routes.flatMap(copiesOf);
  return copies.map((copy) => ({ ...copy, limits: compiled.set(copy.limits) }));
}

/** Returns the route of a request, its limits with their keys, and the paths that are forwarded. */
function outcomeOf(router: Router, host: string, target: string): unknown {
  const described = { method: 'GET', target, fields: fieldsOf({ host }), peer: '127.0.0.1' };
  const normalized = normalizeDescribed(described, router.trustedProxies);
  const route = router.find(normalized);
  if (route === undefined) return normalized.error;

  const alternatives = route.limits.alternatives?.values() ?? [];
  return {
    name: route.name,
    limits: route.limits.explain(normalized),
    targets: [route, ...alternatives].map((each) => targetPath(normalized, each)),
  };
}

test('a route with lists routes and limits every request as its copies do', () => {
  const listOf = (...entries: string[]) =>
    fc.uniqueArray(fc.constantFrom(...entries), { minLength: 1, maxLength: 3 });
  const written = fc.record<Written>({
    hosts: fc.option(listOf('a.com', 'b.com', '*.a.com'), { nil: undefined }),
    paths: listOf('/a', '/A', '/a/', '/a/*', '/a/b', '/b/a/*', '/b/{id}', '/a.json', '/*'),
    mode: fc.constantFrom('loose', 'exact'),
    replacePrefix: fc.constantFrom(undefined, '/v2'),
    key: fc.constantFrom('ip', 'path', 'route'),
    hasAlternative: fc.boolean(),
  });
  const segment = fc.constantFrom('a', 'b', 'A', '', 'a;x', 'a.json', 'index.php', 'a%2Fb', '..');
  const sent = fc.tuple(
    fc.constantFrom('a.com', 'b.com', 'x.a.com'),
    fc.array(segment, { maxLength: 3 }).map((segments) => `/${segments.join('/')}`),
  );

  const routes = fc.array(written, { minLength: 1, maxLength: 3 });
  fc.assert(
    fc.property(routes, fc.array(sent, { minLength: 40, maxLength: 40 }), (all, requests) => {
      const withLists: Route[] = [];
      const withCopies: Route[] = [];
      for (const [i, route] of all.entries()) {
        const loaded = load(route, `r${i}`, { host: route.hosts, path: route.paths });
        // An entry is unreachable, as in `[/a/*, /a/b]`.
        fc.pre(loaded.length > 0);
        withLists.push(...loaded);

        for (const host of route.hosts ?? [undefined]) {
          for (const path of route.paths) withCopies.push(...load(route, `r${i}`, { host, path }));
        }
      }

      const actual = new Router(withLists);
      const expected = new Router(withCopies);
      for (const [host, target] of requests) {
        assert.deepEqual(outcomeOf(actual, host, target), outcomeOf(expected, host, target));
      }
    }),
    { numRuns: randomRuns(300) },
  );
});

async function start(rules: object) {
  const resources = new AsyncDisposableStack();
  const upstream = resources.use(await startUpstream(({ url }, reply) => void reply.end(url)));
  const upstreams = { app: { servers: [upstream.url] } };
  const app = resources.use(await startInProcess({ log: { access: 'off' }, upstreams, ...rules }));
  return {
    app,
    get: (path: string, host = 'a.com') => request({ port: app.port, path, headers: { host } }),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

test('all combinations of hosts and paths share one name and one position', async () => {
  const match = { host: ['a.com', 'b.com'], path: ['/login', '/signup'] };
  await using gateway = await start({
    routes: [{ name: 'auth', match, upstream: 'app', limits: ['per-route'] }, { upstream: 'app' }],
    limits: { 'per-route': { key: 'route', rate: '4/1h' } },
  });
  for (const status of [200, 429]) {
    for (const host of match.host) {
      for (const path of match.path) assert.equal((await gateway.get(path, host)).status, status);
    }
  }
  assert.equal((await gateway.get('/signup.json', 'b.com')).status, 429);
  assert.equal((await gateway.get('/signup', 'c.com')).status, 200);

  const metrics = await request({ port: gateway.app.adminPort, path: '/metrics' });
  const names = Array.from(
    metrics.text().matchAll(/route="(auth|route-\d+)"/g),
    ([, name]) => name,
  );
  assert.deepEqual(new Set(names), new Set(['auth', 'route-2']));
});

test('a route and its alternative replace the prefix of the entry that matches', async () => {
  const limits = [{ limit: 'once', otherwise: { upstream: 'app', replacePrefix: '/slow' } }];
  await using gateway = await start({
    routes: [{ match: { path: ['/a/*', '/b/c/*'] }, upstream: 'app', replacePrefix: '/', limits }],
    limits: { once: { key: 'path', rate: '1/1h' } },
  });
  for (const path of ['/a/x/y', '/b/c/x/y']) {
    assert.equal((await gateway.get(path)).text(), '/x/y');
    assert.equal((await gateway.get(path)).text(), '/slow/x/y');
  }
});

test('a reload applies a change of the first entry', async () => {
  await using gateway = await start({
    routes: [{ match: { path: ['/old', '/kept'] }, upstream: 'app' }],
  });
  const { configFile, adminPort } = gateway.app;
  writeFileSync(configFile, readFileSync(configFile, 'utf8').replace('"/old"', '"/new"'));

  const reload = await request({ port: adminPort, method: 'POST', path: '/v1/reload' });
  assert.ok(reload.text().includes('match.path [/old, /kept] → [/new, /kept]'), reload.text());
  for (const [path, status] of Object.entries({ '/old': 404, '/new': 200, '/kept': 200 })) {
    assert.equal((await gateway.get(path)).status, status, path);
  }
});
