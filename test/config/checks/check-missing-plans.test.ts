/** Tests the warning about a plan that one limit of a route has, and another limit lacks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';

const PRO = { pro: { rate: '1000/1m' } };
const PRO_AND_GOLD = { ...PRO, gold: { rate: '5000/1m' } };

/** Returns the names of the limits that lack a plan, once for each warning. */
function lacking(settings: Record<string, object>, routes = [Object.keys(settings)]): string[] {
  const limits = Object.entries(settings).map(([name, limit]) => [
    name,
    { key: 'ip', rate: '100/1m', ...limit },
  ]);
  const file = {
    customers: 'header:x-api-key',
    trustedProxies: ['10.0.0.1'],
    routes: routes.map((names, i) => ({ match: { path: `/${i}` }, respond: {}, limits: names })),
    limits: Object.fromEntries(limits),
  };
  const result = loadConfig(JSON.stringify(file), 'sluice.yaml', {});
  assert.ok('config' in result, JSON.stringify(result));
  return result.warnings
    .filter(({ code }) => code === 'missing-plan')
    .map(({ path }) => path.replace(/^limits\/(.+)\/plans$/, '$1'));
}

test('a limit must have each plan that changes the quota of another limit', () => {
  const kinds = [
    { plans: PRO_AND_GOLD },
    { plans: { ...PRO, gold: { unlimited: true } } },
    { algorithm: 'token-bucket', plans: { ...PRO, gold: { burst: 500 } } },
    { algorithm: 'concurrency', rate: undefined, max: 1, plans: { pro: {}, gold: { max: 9 } } },
  ];
  for (const a of kinds) assert.deepEqual(lacking({ a, b: { plans: PRO } }), ['b']);
});

test('a misspelled plan is missing in both limits', () => {
  assert.deepEqual(lacking({ a: { plans: PRO }, b: { plans: { Pro: PRO.pro } } }), ['a', 'b']);
});

test('a plan of several other limits causes one warning', () => {
  const complete = { plans: PRO_AND_GOLD };
  assert.deepEqual(lacking({ a: complete, b: complete, c: { plans: PRO } }), ['c']);
});

test('a plan without numbers prevents the warning', () => {
  assert.deepEqual(lacking({ a: { plans: PRO_AND_GOLD }, b: { plans: { ...PRO, gold: {} } } }), []);
});

test('limits whose plans change no enforced quota neither need nor demand a plan', () => {
  const kinds = [
    {},
    { plans: { gold: { priority: 'high' } }, wait: '1s' },
    { plans: { suspended: { deny: true } } },
    { plans: { gold: { rate: '5000/1m' } }, mode: 'shadow' },
  ];
  for (const b of kinds) assert.deepEqual(lacking({ a: { plans: PRO }, b }), []);
});

test('limits that may never share a request can have different plans', () => {
  const a = { plans: PRO_AND_GOLD };
  const b = { plans: PRO };
  assert.deepEqual(lacking({ a, b }, [['a'], ['b']]), []);

  const reads = { ...a, match: { method: 'GET' } };
  assert.deepEqual(lacking({ reads, writes: { ...b, except: { method: 'GET' } } }), []);
  assert.deepEqual(lacking({ reads, b }), ['b']);
});

test('limits that read the plan from different sources can have different plans', () => {
  const a = { plans: PRO_AND_GOLD, plan: 'header:x-plan' };
  assert.deepEqual(lacking({ a, b: { plans: PRO, plan: 'header:x-tier' } }), []);
  // Without `plan`, a limit uses the source of the other limits.
  assert.deepEqual(lacking({ a, b: { plans: PRO } }), ['b']);
});
