/** A route whose name is part of a counter's key must not get that name from its position. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';

const HEALTH = { match: { path: '/health' }, respond: {} };
const PLAIN = { key: 'ip', rate: '10/1m' };

/** Returns the errors of a file with the limit `tested`, and optionally with the limit `plain`. */
function errorsOf(routes: readonly object[], tested: object, plain?: object): ConfigError[] {
  const limits = { tested: { rate: '100/1m', ...tested }, plain };
  const result = loadConfig(JSON.stringify({ routes, limits }), 'sluice.yaml', {});
  return 'errors' in result ? [...result.errors] : [];
}

function pathsOf(errors: readonly ConfigError[]): string[] {
  return errors.map(({ code, path }) => `${code} ${path}`);
}

const UNNAMED = { respond: {}, limits: ['tested'] };

it('refuses an unnamed route among several whose limit counts by route', () => {
  for (const key of ['route', ['ip', 'route'], 'header:x-tenant|route']) {
    assert.deepEqual(pathsOf(errorsOf([HEALTH, UNNAMED], { key })), ['unnamed-route routes/1']);
  }
});

it('suggests the name that the route has so far, and accepts it', () => {
  const [error] = errorsOf([HEALTH, UNNAMED], { key: 'route' });

  assert.match(error?.hint ?? '', /^add name: route-2 /);
  assert.deepEqual(errorsOf([HEALTH, { ...UNNAMED, name: 'route-2' }], { key: 'route' }), []);
});

it('accepts the only route of a file, and routes whose names are in no counter', () => {
  assert.deepEqual(errorsOf([UNNAMED], { key: 'route' }), []);
  assert.deepEqual(errorsOf([HEALTH, UNNAMED], { key: 'ip' }), []);
  assert.deepEqual(errorsOf([HEALTH, UNNAMED], { key: 'global', wait: '1s', fair: 'route' }), []);
});

it('requires a name for an alternative route, or for the route from which it gets its name', () => {
  const check = (route: object, alternative: object): string[] => {
    const otherwise = { respond: {}, limits: ['tested'], ...alternative };
    const main = { respond: {}, limits: [{ limit: 'plain', otherwise }], ...route };
    return pathsOf(errorsOf([HEALTH, main], { key: 'route' }, PLAIN));
  };

  assert.deepEqual(check({}, {}), ['unnamed-route routes/1']);
  assert.deepEqual(check({ name: 'api' }, {}), []);
  assert.deepEqual(check({}, { name: 'overflow' }), []);
});
