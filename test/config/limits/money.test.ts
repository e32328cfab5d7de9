/** Tests how budgets in money are read and checked. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatRate, parseRate } from '../../../src/base/vocabulary/rates.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';

function errorsOf(limit: string, use = 'budget'): string {
  const text = `
routes: [{ respond: {}, limits: [${use}] }]
limits: { budget: { key: header:x-api-key, ${limit} } }`;
  const result = loadConfig(text, 'f', {});
  return 'errors' in result ? result.errors.map(formatConfigError).join('\n') : '';
}

test('a rate in dollars is read exactly', () => {
  const counts = { '$50/1mo': 50_000_000, '$0.07/1d': 70_000, '$1.000001/1h': 1_000_001 };
  for (const [text, count] of Object.entries(counts)) {
    const rate = parseRate(text);
    assert.equal(rate?.count, count);
    assert.equal(formatRate(rate), text);
  }

  for (const text of ['$0/1d', '$0.0000001/1d', '$1.2.3/1d', '$./1d', '0.5/1d', '$9007199255/1d']) {
    assert.equal(parseRate(text), undefined, text);
  }
});

test('budgets work in lists, plans, overrides and with the cost on a route', () => {
  const plans = 'plans: { pro: { rate: $50000/1mo } }, overrides: [{ key: a, rate: $0.50/1d }]';
  assert.equal(errorsOf(`rate: [$5/1d, $50/1mo], cost: llm-price, ${plans}`), '');
  assert.equal(errorsOf('rate: $50/1mo', '{ limit: budget, cost: llm-price }'), '');
  assert.equal(errorsOf('rate: $50000/1d, algorithm: fixed-window, cost: llm-price'), '');
});

const BUDGET = 'rate: $50/1mo, cost: llm-price';
const MISTAKES: readonly (readonly [limit: string, error: RegExp, use?: string])[] = [
  ['rate: $50/1mo', /f:3:50.*set cost: llm-price/s],
  ['rate: $50/1mo, cost: llm-tokens', /set cost: llm-price/],
  ['rate: 50/1mo, cost: llm-price', /f:3:\d+.*write the rate as in \$50\/1mo/s],
  ['rate: [$5/1d, 50/1mo], cost: llm-price', /f:3:58.*50\/1mo is not in dollars/s],
  [`${BUDGET}, plans: { pro: { rate: 500/1mo } }`, /500\/1mo is not in dollars/],
  ['rate: 5/1m, overrides: [{ key: a, rate: $1/1m }]', /\$1\/1m is in dollars/],
  [BUDGET, /f:2:\d+.*set cost: llm-price/s, '{ limit: budget, cost: 10 }'],
  ['rate: $5000/1d, cost: llm-price', /\$5000\/1d is too large.*\$4294\.967295.*fixed-window/s],
  [`${BUDGET}, plans: { pro: { rate: $5000/1h } }`, /\$5000\/1h is too large/],
  ['rate: $5/1d, cost: llm-price, algorithm: token-bucket', /cannot correct a charge/],
  ['rate: [$5/1h, $1/1d], cost: llm-price', /\$5\/1h has no effect: \$1\/1d/],
  ['rate: €50/1mo, cost: llm-price', /use US dollars/],
  ['rate: $5/1d, cost: { request: 1, llm-price: {} }', /cannot be combined/],
  ['rate: $5/1d, cost: { llm-price: { defaultPrice: { input: -1, output: 1 } } }', /not a price/],
];

test('a mistake gets its position and its fix', () => {
  for (const [limit, error, use] of MISTAKES) assert.match(errorsOf(limit, use), error, limit);
});
