/**
 * Route selection. `expected` implements the rules a second time, by trying one route after the
 * other.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { loosePath } from '../../src/base/text/patterns.ts';
import type { Route } from '../../src/proxy/router.ts';
import { Router } from '../../src/proxy/router.ts';
import { normalizePath } from '../../src/request/normalize-path.ts';
import { matchesHost, matchesPath } from '../support/conformance/pattern-model.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { route } from '../support/instances/proxy.ts';
import { countLookups } from '../support/time/count-lookups.ts';

type Match = Route['match'];

/** Routes with their number as name, from 1. */
function tableOf(matches: readonly Partial<Match>[]): Router {
  return new Router(matches.map((match, i) => route({ name: String(i + 1), match })));
}

/** The number of the route, from 1; undefined if none matches. */
function find(table: Router, request: string): number | undefined | 'ambiguous' {
  const [method = '', host = '', path = ''] = request.split(' ');
  const normal = normalizePath(path);
  assert.ok(normal, path);
  const found = table.match(method, host, normal);
  return typeof found === 'object' ? Number(found.name) : found;
}

const CASES: readonly {
  readonly name: string;
  readonly routes: readonly Partial<Match>[];
  /** `METHOD host path` */
  readonly requests: Readonly<Record<string, number | undefined | 'ambiguous'>>;
}[] = [
  {
    name: 'the first route that matches wins',
    routes: [
      { host: 'a.com', path: '/x/*', methods: ['GET'] },
      { host: '*.a.com' },
      { path: '/x' },
      { host: 'a.com' },
      { path: '/y/z/*' },
      { path: '/%7eu/*' },
    ],
    requests: {
      'GET a.com /x': 1,
      'GET a.com /x/y': 1,
      'POST a.com /x': 3,
      'POST a.com /x/y': 4,
      'GET b.a.com /x': 2,
      'GET c.com /x/y': undefined,
      'GET c.com /xy': undefined,
      'GET c.com /y/z': 5,
      'GET c.com /y/zz': undefined,
      'GET c.com /~u/x': 6,
      'OPTIONS a.com *': 4,
      'OPTIONS c.com *': undefined,
    },
  },
  {
    name: 'a route for GET also matches HEAD',
    routes: [{ path: '/a', methods: ['HEAD'] }, { methods: ['GET'] }, { methods: ['HEAD'] }],
    requests: { 'HEAD h /a': 1, 'GET h /a': 2, 'HEAD h /b': 2, 'POST h /b': undefined },
  },
  {
    name: 'case, trailing slashes and parameters do not matter, also in the pattern',
    routes: [{ path: '/Login/' }, { path: '/v1/*' }, { path: '/caf%C3%A9' }, { path: '/' }],
    requests: {
      'GET h /login': 1,
      'GET h /LOGIN//': 1,
      'GET h /;a/login;b/': 1,
      'GET h /login/x': undefined,
      'GET h /V1': 2,
      'GET h /v1;x/': 2,
      'GET h /V1/Users': 2,
      'GET h /v1x': undefined,
      'GET h /CAF%c3%89/': 3,
      'GET h /;x': 4,
      'GET h //': 4,
    },
  },
  {
    name:
      'if patterns differ only in spelling, an exact match takes precedence over the ' +
      'first route',
    routes: [
      { path: '/login' },
      { path: '/LOGIN' },
      { path: '/login/' },
      { path: '/v1/*' },
      { path: '/V1/*' },
    ],
    requests: {
      'GET h /login': 1,
      'GET h /LOGIN': 2,
      'GET h /login/': 3,
      'GET h /Login': 1,
      'GET h /v1/A': 4,
      'GET h /V1/a': 5,
      'GET h /v1/': 4,
    },
  },
  {
    name:
      'a loose match takes precedence over a later exact one if the patterns differ in ' +
      'more than spelling',
    routes: [{ path: '/login/*' }, { path: '/LOGIN' }, { host: 'h', path: '/A' }, { path: '/a' }],
    requests: { 'GET h /LOGIN': 1, 'GET h /a': 3, 'GET i /A': 4 },
  },
  {
    name: 'each route is compared in the mode of its upstream',
    routes: [
      { path: '/login', pathMode: 'exact' },
      { path: '/Other' },
      { path: '/LOGIN/*' },
      { path: '/*', pathMode: 'exact' },
    ],
    requests: {
      'GET h /login': 1,
      'GET h /login/': 3,
      'GET h /LOGIN': 3,
      'GET h /other': 2,
      'GET h /x/..;/y': 4,
      'GET h /x/..;/login': 'ambiguous',
      'GET h /LOGIN/..;/x': 'ambiguous',
    },
  },
  {
    name: 'an identifier in a path is one segment',
    routes: [
      { path: '/users/me' },
      { path: '/users/{id}/orders' },
      { path: '/users/{id}' },
      { path: '/{a}/{b}/*' },
    ],
    requests: {
      'GET h /users/me': 1,
      'GET h /users/42/orders': 2,
      'GET h /Users/42/Orders/': 2,
      'GET h /users/%7B%7D/orders': 2,
      'GET h /users//orders': 3,
      'GET h /users/': undefined,
      'GET h /users/42': 3,
      'GET h /users/42/orders/1': 4,
      'GET h /users/a%2Fb': 'ambiguous',
      'GET h /x': undefined,
    },
  },
  {
    name: 'a star after text matches everything that starts with it',
    routes: [{ path: '/log/*' }, { path: '/Log*' }, { path: '/{tenant}/log*' }],
    requests: {
      'GET h /log/x': 1,
      'GET h /login': 2,
      'GET h /LOG-API/x': 2,
      'GET h /a/logs/x': 3,
      'GET h /lo': undefined,
    },
  },
  {
    name: 'a path that an upstream could read as that of another route is ambiguous',
    routes: [{ path: '/a/*' }, { path: '/a%2Fb' }],
    requests: {
      'GET h /a%2Fb': 'ambiguous',
      'GET h /a/b%2Fc': 1,
      'GET h /a%5Cb': 'ambiguous',
      'GET h /x\\y': 'ambiguous',
    },
  },
];

for (const { name, routes, requests } of CASES) {
  test(name, () => {
    const table = tableOf(routes);
    const found = Object.fromEntries(
      Object.keys(requests).map((request) => [request, find(table, request)]),
    );
    assert.deepEqual(found, requests);
  });
}

/** The same rules without an index. */
function expected(
  routes: readonly Partial<Match>[],
  method: string,
  host: string,
  path: string,
): number | undefined {
  const accepts = ({ methods, host: pattern }: Partial<Match>): boolean =>
    (methods?.some((one) => one === method || (one === 'GET' && method === 'HEAD')) ?? true) &&
    matchesHost(pattern, host);
  const spelled = (pattern: string | undefined): string | undefined =>
    pattern === undefined || pattern === '/*'
      ? '/*'
      : loosePath(pattern.replace(/\/?\*$/, '')) + (/\/?\*$/.exec(pattern)?.[0] ?? '');
  const first = routes.find(
    (match) =>
      accepts(match) &&
      (match.pathMode === 'exact'
        ? matchesPath(match.path, path)
        : matchesPath(spelled(match.path), loosePath(path))),
  );
  if (first === undefined) return undefined;
  const alike = routes.filter(
    (match) => match.host === first.host && spelled(match.path) === spelled(first.path),
  );
  const exact = alike.find((match) => accepts(match) && matchesPath(match.path, path));
  return routes.indexOf(exact ?? first) + 1;
}

test('the index finds the same routes as a linear search', () => {
  const optional = <T>(...values: T[]) => fc.option(fc.constantFrom(...values), { nil: undefined });
  const match = fc.record({
    host: optional('a.com', 'b.a.com', '*.a.com', '*.com'),
    path: optional(
      ...[
        '/*',
        '/x',
        '/X',
        '/x/',
        '/x/*',
        '/X/*',
        '/x;a/*',
        '/x/y',
        '/x/Y',
        '/x/y/*',
        '/xy/*',
        '/y/*',
        '/',
        '/x*',
        '/X*',
        '/x/y*',
      ],
      ...['/{id}', '/{id}/*', '/x/{id}', '/X/{id}', '/{id}/y', '/{id}/{id}/*'],
    ),
    methods: optional(['GET'], ['POST', 'PUT'], ['HEAD'], ['GET', 'POST']),
    pathMode: fc.constantFrom('loose' as const, 'exact' as const),
  });
  const method = fc.constantFrom('GET', 'POST', 'HEAD');
  const host = fc.constantFrom('a.com', 'b.a.com', 'c.b.a.com', 'com', '');
  const path = fc.constantFrom(
    ...[
      '/',
      '/x',
      '/X',
      '/x/',
      '/x;a',
      '/x;a/y',
      '/x/y',
      '/x/Y',
      '/x/Y/',
      '/x/y/z',
      '/xy',
      '/xy/z',
      '/xyz',
      '/y',
      '*',
    ],
  );
  fc.assert(
    fc.property(fc.array(match, { maxLength: 8 }), method, host, path, (routes, m, h, p) => {
      assert.equal(find(tableOf(routes), `${m} ${h} ${p}`), expected(routes, m, h, p));
    }),
    { numRuns: randomRuns(10_000) },
  );
});

test('lookup time depends neither on the position of a route nor on a match', () => {
  const number = (i: number): string => String(i).padStart(5, '0');
  const shared = Array.from({ length: 10_000 }, (_, i) => ({
    path: `/api/v1/service-${number(i)}/*`,
  }));
  const hosts = Array.from({ length: 10_000 }, (_, i) => ({
    host: `*.tenant-${number(i)}.com`,
    path: '/x',
  }));
  const same = Array.from({ length: 10_000 }, () => ({ path: '/same', methods: ['GET'] }));
  const table = tableOf([...shared, ...hosts, ...same]);
  const lookups = (request: string): number => countLookups(() => find(table, request));
  const first = lookups('GET a.com /api/v1/service-00000/x');
  assert.ok(first < 20);
  assert.equal(find(table, 'GET a.com /api/v1/service-09999/x'), 10_000);
  assert.equal(lookups('GET a.com /api/v1/service-09999/x'), first);
  assert.equal(lookups('GET a.tenant-00000.com /x'), lookups('GET a.tenant-09999.com /x'));
  for (const request of [
    'POST a.com /same',
    `GET a.com ${'/api/v1/service-0'.repeat(200)}`,
    `GET ${'a.'.repeat(99)}com /x`,
  ]) {
    assert.ok(lookups(request) < 20, request);
  }
});
