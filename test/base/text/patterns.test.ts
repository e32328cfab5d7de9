import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  compileGlob,
  globCovers,
  hostPatternError,
  pathPatternError,
} from '../../../src/base/text/patterns.ts';
import {
  hostCovers,
  matchesHost,
  matchesPath,
  pathCovers,
} from '../../support/conformance/pattern-model.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

test('a host pattern is a host, or everything below one', () => {
  assert.ok(matchesHost('example.com', 'example.com'));
  assert.ok(!matchesHost('example.com', 'a.example.com'));
  assert.ok(matchesHost('*.example.com', 'a.example.com'));
  assert.ok(matchesHost('*.example.com', 'b.a.example.com'));
  assert.ok(!matchesHost('*.example.com', 'example.com'));
  assert.ok(!matchesHost('*.example.com', '.example.com'));
  assert.ok(!matchesHost('*.example.com', 'badexample.com'));
  assert.ok(matchesHost(undefined, ''));
});

test('a path pattern is a path, or a prefix with everything below it', () => {
  assert.ok(matchesPath('/v1', '/v1'));
  assert.ok(!matchesPath('/v1', '/v1/'));
  assert.ok(matchesPath('/v1/*', '/v1'));
  assert.ok(matchesPath('/v1/*', '/v1/'));
  assert.ok(matchesPath('/v1/*', '/v1/a/b'));
  assert.ok(!matchesPath('/v1/*', '/v10'));
  assert.ok(!matchesPath('/v1/*', '/V1'));
  assert.ok(matchesPath('/v1*', '/v10'));
  assert.ok(matchesPath('/v1*', '/v1/a'));
  assert.ok(!matchesPath('/v1*', '/v'));
  assert.ok(matchesPath('/*', '/'));
  assert.ok(matchesPath(undefined, '*'));
});

test('valid patterns are accepted', () => {
  for (const host of [
    'a',
    'example.com',
    '*.example.com',
    'a-b.example.co.uk',
    'EXAMPLE.com',
    '127.0.0.1',
    '[::1]',
    '_x.local',
    '*.com',
  ]) {
    assert.equal(hostPatternError(host), undefined, host);
  }
  for (const path of [
    '/',
    '/*',
    '/v1',
    '/v1/',
    '/v1/*',
    '/v1*',
    '/{tenant}/v1*',
    '/a%2Fb',
    '/.well-known/*',
    '/a.b/..c',
    '/~u/*',
    '/a:b@c/(d)',
    '/v1/users:batch',
    '/users/{id}/orders',
    '/{tenant}/{user-id}/*',
    '/%E2%82%AC',
  ]) {
    assert.equal(pathPatternError(path), undefined, path);
  }
});

test('a pattern that can never match is an error, with a hint that corrects it', () => {
  for (const host of [
    '',
    '*',
    '*.',
    'a..b',
    'a.*.b',
    '*a.b',
    'a:80',
    'http://a',
    'a/b',
    'a.',
    '-a',
    'münchen.de',
    'a b',
  ]) {
    assert.ok(hostPatternError(host) !== undefined, host);
  }
  for (const path of [
    '',
    'v1',
    '*',
    '/{a}*',
    '/a**',
    '/a/*/b',
    '/*/',
    '/a?b',
    '/a#b',
    '/a b',
    '/a%',
    '/a%zz',
  ]) {
    assert.ok(pathPatternError(path) !== undefined, path);
  }
  const hints = {
    '/a//b': '/a/b',
    '/a/./b': '/a/b',
    '/a/../b': '/b',
    '/%61/*': '/a/*',
    '/..': '/',
    '/a/..': '/',
    '//*': '/*',
    '/€': '/%E2%82%AC',
    '/users/:id/orders': '/users/{id}/orders',
    '/users/:id(\\d+)': '/users/{id}',
    '/users/<int:id>/orders': '/users/{id}/orders',
    '/users/[id]': '/users/{id}',
    '/users/{id:[0-9]+}/orders': '/users/{id}/orders',
    '/users/{id:int}': '/users/{id}',
    '/users/*/orders': '/users/{id}/orders',
    '/users/\\d+/orders': '/users/{id}/orders',
    '^/users/[0-9]+/orders$': '/users/{id}/orders',
    '~* ^/users/(\\d+)$': '/users/{id}',
    '/users/[^/]+/orders': '/users/{id}/orders',
    '/users/.+/orders': '/users/{id}/orders',
    '/users/{id}.json': '/users/{id}',
    '/files/**': '/files/*',
    '/files/.*': '/files/*',
    '/files/{path...}': '/files/*',
    '/files/{*path}': '/files/*',
    '/files/[...path]': '/files/*',
    '/files/:path*': '/files/*',
    '/files/*.png': '/files/*',
    '/v1.*': '/v1*',
    '/users/{id}*': '/users/*',
    '/:id/v1*': '/{id}/v1*',
    'v1/*': '/v1/*',
  };
  for (const [path, better] of Object.entries(hints)) {
    const hint = pathPatternError(path)?.hint ?? '';
    assert.equal(hint, `use ${better}`, path);
    assert.equal(pathPatternError(better), undefined, better);
  }
});

const label = fc.constantFrom('a', 'b', 'com');
const host = fc.array(label, { minLength: 1, maxLength: 4 }).map((labels) => labels.join('.'));
const hostPattern = fc.option(
  fc.oneof(
    host,
    host.map((h) => `*.${h}`),
  ),
  { nil: undefined },
);
const path = fc
  .array(fc.constantFrom('a', 'b', 'ab', ''), { maxLength: 4 })
  .map((parts) => `/${parts.join('/')}`.replace(/\/{2,}/g, '/'));
const pathPattern = fc.option(
  fc.oneof(
    path,
    path.map((p) => `${p === '/' ? '' : p}/*`),
    path.map((p) => `${p}*`),
  ),
  { nil: undefined },
);
const text = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 6 });
const glob = fc.string({ unit: fc.constantFrom('a', 'b', '*'), maxLength: 6 });

test('a pattern matches everything that patterns below it match', () => {
  fc.assert(
    fc.property(hostPattern, hostPattern, host, (outer, inner, h) => {
      if (hostCovers(outer, inner) && matchesHost(inner, h)) assert.ok(matchesHost(outer, h));
    }),
    { numRuns: randomRuns(3_000) },
  );
  fc.assert(
    fc.property(pathPattern, pathPattern, path, (outer, inner, p) => {
      if (pathCovers(outer, inner) && matchesPath(inner, p)) assert.ok(matchesPath(outer, p));
    }),
    { numRuns: randomRuns(3_000) },
  );
  fc.assert(
    fc.property(glob, glob, text, (outer, inner, t) => {
      if (globCovers(outer, inner) && compileGlob(inner)(t)) assert.ok(compileGlob(outer)(t));
    }),
    { numRuns: randomRuns(5_000) },
  );
});

/**
 * Replaces each star with each of these. `c` occurs in no pattern, so it represents all other
 * characters.
 */
const FILLS = ['', 'c', 'a', 'b', 'ca', 'bc'];

/** Returns examples of each kind of host that the pattern matches. */
function hostsMatching(pattern: string | undefined): readonly string[] {
  if (pattern === undefined) return ['zz', 'z.com'];
  if (!pattern.startsWith('*.')) return [pattern];
  return [`z${pattern.slice(1)}`, `z.y${pattern.slice(1)}`];
}

/** Returns examples of each kind of path that the pattern matches. */
function pathsMatching(pattern = '/*'): readonly string[] {
  if (!pattern.endsWith('*')) return [pattern];

  const base = pattern.replace(/\/?\*$/, '');
  const below = [base || '/', `${base}/z`, `${base}/z/z`];
  return pattern.endsWith('/*') ? below : [...below, `${base}z`];
}

test('a pattern that does not cover another one misses something that the other matches', () => {
  fc.assert(
    fc.property(hostPattern, hostPattern, (outer, inner) => {
      const witnesses = hostsMatching(inner);
      if (!hostCovers(outer, inner)) assert.ok(witnesses.some((h) => !matchesHost(outer, h)));
    }),
    { numRuns: randomRuns(3_000) },
  );
  fc.assert(
    fc.property(pathPattern, pathPattern, (outer, inner) => {
      const witnesses = pathsMatching(inner);
      if (!pathCovers(outer, inner)) assert.ok(witnesses.some((p) => !matchesPath(outer, p)));
    }),
    { numRuns: randomRuns(3_000) },
  );
  fc.assert(
    fc.property(glob, glob, (outer, inner) => {
      if (!globCovers(outer, inner))
        assert.ok(FILLS.some((fill) => !compileGlob(outer)(inner.replaceAll('*', `${fill}c`))));
    }),
    { numRuns: randomRuns(5_000) },
  );
});

test('a glob matches the same as its regular expression', () => {
  fc.assert(
    fc.property(glob, text, (pattern, t) => {
      const expression = new RegExp(`^${pattern.replaceAll('*', '.*')}$`);
      assert.equal(compileGlob(pattern)(t), expression.test(t));
    }),
    { numRuns: randomRuns(5_000) },
  );
});
