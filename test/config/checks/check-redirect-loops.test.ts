/** Which redirects are reported as loops. The last test compares the check with the router. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { loadConfig } from '../../../src/config/load-config.ts';
import { matchesOf } from '../../../src/config/routes/route-copies.ts';
import { Router } from '../../../src/proxy/router.ts';
import { normalizePath } from '../../../src/request/normalize-path.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { route } from '../../support/instances/proxy.ts';

interface Match {
  readonly host?: string | undefined;
  readonly path?: string | undefined;
  readonly method?: string[] | undefined;
}

const redirect = (match: Match, to: string, status = 308) => ({ match, redirect: { to, status } });
const page = (match: Match) => ({ match, respond: {} });

/** Returns the codes of the errors, or else of the warnings. */
function check(routes: readonly object[], limits: object = {}): string[] {
  const result = loadConfig(JSON.stringify({ routes, limits }), 'f', {});
  return ('errors' in result ? result.errors : result.warnings).map(({ code }) => code);
}

describe('a redirect is an error', () => {
  const cases = {
    'to its own path': [redirect({ path: '/a' }, '/a?b=1')],
    'to a path below its prefix': [redirect({ path: '/a/*' }, '/A/b')],
    'if the target only has a route on another host': [
      page({ host: 'a.com', path: '/b' }),
      redirect({ host: 'b.com' }, '/b'),
    ],
    'if the host with a route for the target never gets the redirect': [
      page({ host: 'a.com' }),
      redirect({}, '/b'),
    ],
    'if the client keeps the method': [redirect({ method: ['POST'] }, '/a', 307)],
    'if the status only changes another method': [redirect({ method: ['PUT'] }, '/a', 302)],
  };
  for (const [name, routes] of Object.entries(cases)) {
    test(name, () => assert.deepEqual(check(routes), ['redirect-loop']));
  }
});

test('a second redirect from the same spelling of a path is unreachable', () => {
  const routes = [redirect({ path: '/a' }, '/a/'), redirect({ path: '/a' }, '/A'), page({})];
  assert.deepEqual(check(routes), ['shadowed-route']);
});

describe('a redirect is neither an error nor a warning', () => {
  const cases = {
    'to a prefix with a slash': [redirect({ path: '/a' }, '/a/'), page({ path: '/a/*' })],
    'to a later path with a slash': [redirect({ path: '/a' }, '/a/'), page({ path: '/a/' })],
    'to a later route that matches every spelling of the same path': [
      redirect({ path: '/a' }, '/a/'),
      page({ path: '/a' }),
    ],
    'to an earlier path without a slash': [page({ path: '/a' }), redirect({ path: '/a/' }, '/a')],
    'to an earlier route': [page({ path: '/a/b' }), redirect({ path: '/a/*' }, '/a/b')],
    'to a URL': [redirect({ host: 'a.com' }, 'https://a.com/b')],
    'to a path that is not normalized': [redirect({ path: '/a/*' }, '/a/../b')],
    'if one host has a route for the target': [
      page({ host: 'x.a.com', path: '/b' }),
      redirect({ host: '*.a.com' }, '/b'),
    ],
    'if one method has a route for the target': [
      page({ path: '/b', method: ['GET'] }),
      redirect({}, '/b'),
    ],
    'if a 302 turns POST into GET': [redirect({ method: ['POST'] }, '/a', 302)],
    'if a 303 turns PUT into GET': [redirect({ method: ['PUT'] }, '/a', 303)],
  };
  for (const [name, routes] of Object.entries(cases)) {
    test(name, () => assert.deepEqual(check(routes), []));
  }

  const limits = { once: { key: 'ip', rate: '1/1m' } };
  test('in otherwise', () => {
    const otherwise = { redirect: { to: '/a' } };
    assert.deepEqual(check([{ ...page({}), limits: [{ limit: 'once', otherwise }] }], limits), []);
  });

  test('if an alternative route can serve the second request', () => {
    const used = [{ limit: 'once', otherwise: { respond: {} } }];
    assert.deepEqual(check([{ ...redirect({}, '/a'), limits: used }], limits), []);
  });
});

const TARGETS = ['/', '/a', '/A', '/a/', '/a/b', '/a/B'];
const PATTERNS = [...TARGETS, '/a/*', '/A/*', '/a*', '/a/{id}'];
/** Each pattern has a path here that no narrower pattern matches. */
const PATHS = [...TARGETS, '/z', '/az', '/a/z', '/a/z/z', '/A/z/z'];
const STATUSES = [302, 303, 308] as const;

interface Drawn {
  readonly match: Match;
  readonly redirect: { readonly to: string; readonly status: (typeof STATUSES)[number] };
}

/** Sends requests of every kind to a router, and follows the redirect if they get one. */
function loopsInRouter(before: Match[], drawn: Drawn, after: Match[]): boolean {
  const { to, status } = drawn.redirect;
  const location = { origin: undefined, path: to, query: undefined, fragment: '' };
  const routes = [...before, drawn.match, ...after].flatMap(({ host, path, method }, i) => {
    const written = {
      match: {
        hosts: host === undefined ? undefined : [host],
        pathPatterns: path === undefined ? undefined : [path],
        methods: method,
      },
      redirect: i === before.length ? { to: location, status } : undefined,
    };
    return matchesOf(written, 'loose').map((match) => route({ match, redirect: written.redirect }));
  });
  const router = new Router(routes);
  const isRedirected = (method: string, host: string, path: string): boolean =>
    router.match(method, host, normalizePath(path) ?? assert.fail(path)) === routes[before.length];

  const returns: boolean[] = [];
  for (const host of ['x.a.com', 'y.a.com', 'b.com']) {
    for (const method of ['GET', 'HEAD', 'POST', 'PUT', 'DELETE']) {
      if (!PATHS.some((path) => isRedirected(method, host, path))) continue;
      const becomesGet = status === 303 ? method !== 'HEAD' : status === 302 && method === 'POST';
      returns.push(isRedirected(becomesGet ? 'GET' : method, host, to));
    }
  }
  return returns.length > 0 && returns.every(Boolean);
}

test('a redirect is an error exactly if the router always leads back to it', () => {
  const optional = <T>(arbitrary: fc.Arbitrary<T>) =>
    fc.option(arbitrary, { nil: undefined, freq: 2 });
  const match = fc.record({
    host: optional(fc.constantFrom('x.a.com', '*.a.com')),
    path: fc.constantFrom(undefined, ...PATTERNS),
    method: optional(fc.subarray(['GET', 'HEAD', 'POST', 'PUT'], { minLength: 1 })),
  });
  const others = fc.array(match, { maxLength: 3 });
  const drawn = fc.record({
    match,
    redirect: fc.record({ to: fc.constantFrom(...TARGETS), status: fc.constantFrom(...STATUSES) }),
  });
  fc.assert(
    fc.property(others, drawn, others, (before, own, after) => {
      const codes = check([...before.map(page), own, ...after.map(page)]);
      assert.equal(codes.includes('redirect-loop'), loopsInRouter(before, own, after));
    }),
    { numRuns: randomRuns(3_000) },
  );
});
