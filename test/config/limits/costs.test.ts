/** Tests how the costs of limits and routes are read and checked. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';

/** One limit on one route. A limit may have the name of a setting. */
function load(limit: string, cost = '') {
  const text = `
upstreams: { app: { servers: [http://127.0.0.1:3000] } }
routes: [{ upstream: app, limits: [${cost === '' ? 'cost' : `{ limit: cost, cost: ${cost} }`}] }]
limits: { cost: { key: ip, rate: 10000/1m, ${limit} } }
trustedProxies: [10.0.0.0/8]`;
  const result = loadConfig(text, 'f', { PRICE: '7' });
  assert.ok(
    'config' in result,
    'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
  );
  assert.deepEqual(result.warnings, []);
  return { limit: result.config.limits.get('cost'), route: result.config.routes[0]?.limits[0] };
}

const none = { response: undefined, llmTokens: undefined };
const tokens = { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 };
const COSTS: readonly (readonly [written: string, cost: object])[] = [
  ['10', { ...none, request: 10 }],
  ['{ request: 10 }', { ...none, request: 10 }],
  [`"\${PRICE}"`, { ...none, request: 7 }],
  ['bytes', { ...none, request: 'bytes' }],
  ['header:X-Cost', { ...none, request: { header: 'x-cost' } }],
  ['body:query.size', { ...none, request: { body: 'query.size' } }],
  ['{ response: header:X-Credits }', { ...none, request: 0, response: { header: 'x-credits' } }],
  ['{ request: 1, response: bytes }', { ...none, request: 1, response: 'bytes' }],
  ['llm-tokens', { ...none, request: 0, llmTokens: tokens }],
  [
    '{ llm-tokens: { input: 0.5 } }',
    { ...none, request: 0, llmTokens: { ...tokens, input: 0.5, cachedInput: 0.5 } },
  ],
];

test('a cost has a short form, for limits and for routes', () => {
  assert.deepEqual(load('').limit?.cost, { ...none, request: 1 });
  assert.deepEqual(load('').route, { name: 'cost', cost: undefined });
  for (const [written, cost] of COSTS) {
    assert.deepEqual(load(`cost: ${written}`).limit?.cost, cost, written);
    assert.deepEqual(load('', written).route, { name: 'cost', cost }, written);
  }
});

test('charge takes one status or several, and classes', () => {
  const [denied, errors] = [
    { from: 401, to: 401 },
    { from: 500, to: 599 },
  ];
  assert.deepEqual(load('charge: { status: 401 }').limit?.charge, { status: [denied] });
  assert.deepEqual(load('charge: { status: [401, 5xx] }').limit?.charge, {
    status: [denied, errors],
  });
});

test('a cost that exceeds the limit is an error, also on a route', () => {
  const problem = /every request would be denied: its cost exceeds 10000\/1m/;
  assert.throws(() => load('cost: 10001'), problem);
  assert.throws(() => load('', '10001'), problem);
  load('algorithm: token-bucket, burst: 20000', '10001');
});
