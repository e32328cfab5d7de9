/**
 * The rate that `sluice quota` prints is the rate that a request gets, or is marked as unknown. The
 * test tries random combinations of plans, teams, patterns and records on a whole instance.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import type { LimitSummary } from '../../../src/admin/schemas.ts';
import { quotaLines } from '../../../src/cli/quota/quota-text.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { startShop } from '../../support/instances/shop.ts';

const API_KEYS = ['partner-1', 'revoked-1', 'shop-1', 'plain'];
/** `s*` and `*2*` would match the text of a hash. */
const PATTERNS = ['partner-*', 'revoked-*', 's*', '*-1', '*2*', 'plain', 'blue', 'r*d'];
const PLANS = { pro: { rate: '200/1h' }, gold: { rate: '300/1h' } };
const UNKNOWN = /plan unknown|may apply/;

const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 });
const planName = optional(fc.constantFrom('pro', 'gold'));
const numbers = fc.oneof(
  fc.integer({ min: 400, max: 999 }).map((count) => ({ rate: `${count}/1h` })),
  fc.constantFrom({ unlimited: true }, { deny: true }),
);

const setups = fc.record({
  key: fc.constantFrom(
    'header:x-api-key',
    'customer:team|header:x-api-key',
    'header:x-tenant|header:x-api-key',
  ),
  plan: optional(fc.constant('header:x-plan')),
  overrides: fc.uniqueArray(fc.tuple(fc.constantFrom(...PATTERNS), numbers), {
    maxLength: 3,
    selector: ([pattern]) => pattern,
  }),
  finalStar: optional(numbers),
  customers: fc.array(
    fc.record({
      plan: planName,
      team: optional(fc.constantFrom('blue', 'red')),
      record: optional(numbers),
      sentPlan: planName,
    }),
    { minLength: API_KEYS.length, maxLength: API_KEYS.length },
  ),
});

/** Returns what a request gets, in the words of `sluice quota`. */
async function rateOfRequest(port: number, key: string, plan: string | undefined): Promise<string> {
  const sent = { 'x-api-key': key, ...(plan && { 'x-plan': plan }) };
  const { status, header } = await request({ port, headers: sent });
  if (status === 403) return 'denies each request';

  const count = /q=(\d+)/.exec(header('RateLimit-Policy') ?? '')?.[1];
  return count === undefined ? 'unlimited' : `(${count}/1h `;
}

it('the printed rate is the rate of a request, or is marked as unknown', async () => {
  let certainLines = 0;
  const property = fc.asyncProperty(setups, async (setup) => {
    const { key, plan, finalStar, customers } = setup;
    const overrides = [
      ...setup.overrides.map(([pattern, values]) => ({ key: pattern, ...values })),
      // A final `*` is only valid after an override that limits its key.
      ...(finalStar
        ? [
            { key: 'other', rate: '1/1h' },
            { key: '*', ...finalStar },
          ]
        : []),
    ];
    await using shop = await startShop({
      customers: 'header:x-api-key',
      trustedProxies: ['127.0.0.1'],
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key, rate: '100/1h', plan, plans: PLANS, overrides } },
    });
    const { limits } = (await shop.admin('GET', '/v1/limits')).json() as { limits: [LimitSummary] };
    const quotaOf = async (text: string) => {
      const { selected } = (
        await shop.admin('POST', '/v1/search', { text })
      ).json() as SearchResult;
      return selected?.quotas?.[0] ?? assert.fail(`${text} selects no quota`);
    };

    for (const [i, { plan, team, record }] of customers.entries()) {
      await shop.admin('PUT', `/v1/customers/${API_KEYS[i]}`, { label: `Label ${i}`, plan, team });
      // A record is refused if the file certainly denies its key.
      if (record) await shop.admin('PUT', (await quotaOf(`Label ${i}`)).overridePath, record);
    }

    for (const [i, apiKey] of API_KEYS.entries()) {
      const expected = await rateOfRequest(shop.app.port, apiKey, customers[i]?.sentPlan);
      for (const text of [apiKey, `Label ${i}`, hashText(apiKey)]) {
        const quota = await quotaOf(text);
        const printed = quotaLines(quota, limits[0]).join('\n');
        assert.doesNotMatch(JSON.stringify(quota), /partner|revoked/);
        if (text === apiKey) assert.equal(quota.warning, undefined);
        if (UNKNOWN.test(printed)) continue;

        certainLines++;
        assert.ok(printed.includes(expected), `${text}: ${printed}, but a request: ${expected}`);
      }
    }
  });

  const numRuns = randomRuns(250);
  await fc.assert(property, { numRuns });
  assert.ok(certainLines > 3 * numRuns, `only ${certainLines} of ${12 * numRuns} rates were known`);
});
