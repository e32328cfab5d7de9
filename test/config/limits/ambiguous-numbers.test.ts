/** In much of the world, `1.000` is a thousand. No entrance may silently read it as 1. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { formatRate, parseRate } from '../../../src/base/vocabulary/rates.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { formatRecordId } from '../../../src/customers/records/record-format.ts';
import { readUnits } from '../../../src/extensions/usage/adjustment-units.ts';
import { startShop } from '../../support/instances/shop.ts';

const BUDGET = 'cost: llm-price, rate:';
const BUCKET = 'algorithm: token-bucket, rate: 2000/1h, burst:';

/** Returns the errors of a limit with these settings, or an empty string. */
function errorsOf(settings: string, env = {}, more = ''): string {
  const text = `routes: [{ upstream: a, limits: [a] }]
upstreams: { a: { servers: [http://a] } }
limits: { a: { key: ip, ${settings} } }
${more}`;
  const result = loadConfig(text, 'f', env);
  return 'errors' in result ? result.errors.map(formatConfigError).join('\n') : '';
}

describe('a number with a dot before three digits', () => {
  for (const [settings, hint] of [
    [`${BUCKET} 1.000`, 'write 1000 or 1'],
    [`${BUCKET} +10.000`, 'write 10000 or 10'],
    [`${BUCKET} 1.500`, 'write 1500'],
    ['algorithm: concurrency, max: 2.000', 'write 2000 or 2'],
    ['rate: 5000/1m, cost: 1.000', 'write 1000 or 1'],
    ['rate: 1.000/1h', 'write 1000/1h or 1/1h'],
    [`${BUDGET} $1.500/1mo`, 'write $1500/1mo or $1.50/1mo'],
    [`${BUDGET} $1.125/1d`, 'write $1125/1d or $1.1250/1d'],
    [`${BUDGET} $100.000/1mo`, 'write $100000/1mo or $100/1mo'],
  ] as const) {
    it(`is an error in ${settings}`, () => {
      const errors = errorsOf(settings);
      assert.match(errors, /^f:3:\d+: .* is ambiguous/);
      assert.ok(errors.endsWith(`(${hint})`), errors);
    });
  }

  it('is an error in a size and in the number of workers', () => {
    assert.match(errorsOf('rate: 1/1m', {}, 'workers: 1.000'), /is ambiguous/);
    assert.match(errorsOf('rate: 1/1m', {}, 'server: { maxBodyBytes: 16.000 }'), /is ambiguous/);
  });

  it('is an error in a variable, whose value is not quoted', () => {
    for (const [settings, VALUE] of [
      [`${BUCKET} \${VALUE}`, '77.000'],
      [`${BUDGET} \${VALUE}`, '$77.500/1mo'],
    ] as const) {
      const errors = errorsOf(settings, { VALUE });
      assert.match(errors, /"\$\{VALUE\}" is ambiguous/);
      assert.doesNotMatch(errors, /\b77[.50]/);
    }
  });

  it('is an error in the units of an adjustment', () => {
    for (const [units, hint] of [
      ['1.000', 'write 1000 or 1'],
      ['-$1.500', 'write -$1500 or -$1.50'],
    ] as const) {
      const reading = readUnits(units, 'units');
      assert.ok('error' in reading);
      assert.equal(reading.error.hint, hint);
    }
    assert.deepEqual(readUnits('-$0.075', 'units'), { value: { units: -75_000, isMoney: true } });
    assert.deepEqual(readUnits('$1.1250', 'units'), { value: { units: 1_125_000, isMoney: true } });
  });

  it('is an error in the JSON of the admin API, but not within a string', async () => {
    await using shop = await startShop({
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: ['a'] }],
      limits: { a: { key: 'ip', algorithm: 'token-bucket', rate: '2000/1h' } },
    });
    const put = (path: string, body: string): Promise<Response> =>
      fetch(`${shop.app.adminUrl}/v1/${path}`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body,
      });
    const override = 'limits/a/overrides/192.0.2.1';

    const refusal = await put(override, '{ "rate": "10/1h", "burst": 1.000 }');
    assert.equal(refusal.status, 400);
    assert.match(await refusal.text(), /burst is ambiguous.*write 1000 or 1/);
    assert.equal((await put(override, '{ "rate": "10/1h", "burst": 10.0 }')).status, 200);
    for (const field of ['max', 'units']) {
      const reply = await put(override, `{ "${field}": 2.000 }`);
      assert.match(await reply.text(), new RegExp(`${field} is ambiguous`));
    }
    const customer = JSON.stringify({ label: '"max": 1.000' });
    assert.equal((await put('customers/key', customer)).status, 200);
  });
});

describe('a number that has only one meaning', () => {
  for (const settings of [
    ...['1000', '10.0', '10.00', '1234.000', '1e3', '1.000e3'].map((n) => `${BUCKET} ${n}`),
    ...['0.003', '1.50', '1.5000', '1234.500'].map((dollars) => `${BUDGET} $${dollars}/1mo`),
    'rate: 5000/1m, cost: { llm-tokens: { input: 1.000, output: 1.125 } }',
    'rate: $5/1d, cost: { llm-price: { prices: [{ model: a, input: $0.075, output: $1.125 }] } }',
  ]) {
    it(`works in ${settings}`, () => assert.equal(errorsOf(settings), ''));
  }

  it('is what Sluice prints for a budget, so that it can be sent back', () => {
    const rate = parseRate('$1.125/1d');
    assert.ok(rate !== undefined, 'a stored rate still has its meaning');
    assert.equal(formatRate(rate), '$1.1250/1d');
  });
});

it('a stored budget of $1.500 applies as before, and can be written back and removed', async () => {
  await using shop = await startShop({
    upstreams: { a: { servers: ['http://127.0.0.1:1'] } },
    routes: [{ upstream: 'a', limits: ['a'] }],
    limits: { a: { key: 'ip', cost: 'llm-price', rate: '$50/1d' } },
  });
  const path = '/v1/limits/a/overrides/192.0.2.1';
  const stored = { rate: '$1.500/1d' };
  assert.equal((await shop.admin('PUT', path, stored)).status, 400);

  const now = systemClock.now();
  const id = formatRecordId({ kind: 'override', limit: 'a', key: '192.0.2.1' });
  const restored = await shop.admin('POST', '/v1/restore', {
    version: 1,
    createdAt: new Date(now).toISOString(),
    entries: [{ kind: 'record', record: [id, now, stored] }],
  });
  assert.equal(restored.status, 200, restored.text());
  const counters = await shop.admin('GET', '/v1/limits/a/keys/192.0.2.1');
  assert.match(counters.text(), /\$1\.50\/1d/);

  assert.equal((await shop.admin('PUT', path, stored)).status, 200);
  assert.equal((await shop.admin('PUT', path, { rate: '$2.500/1d' })).status, 400);
  assert.equal((await shop.admin('DELETE', path)).status, 200);
});
