/** Tests which price a model gets. The library that has the catalog is the reference. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { calcPrice, findProvider } from '@pydantic/genai-prices';
import lock from '../../../package-lock.json' with { type: 'json' };
import { systemClock } from '../../../src/base/clock.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { PRICE_PROVIDERS } from '../../../src/config/schema/cost.ts';
import { surchargeOf } from '../../../src/limiter/costs/llm/price-options.ts';
import { loadPriceCatalog } from '../../../src/limiter/costs/price-catalog.ts';
import type { Pricing } from '../../../src/limiter/costs/pricing.ts';
import { Price, pricingOf } from '../../../src/limiter/costs/pricing.ts';

async function pricingWith(settings = ''): Promise<Pricing> {
  const text = `
routes: [{ respond: {}, limits: [budget] }]
limits: { budget: { key: ip, rate: $50/1mo, cost: { llm-price: { ${settings} } } } }`;
  const result = loadConfig(text, 'f', {});
  assert.ok('config' in result, JSON.stringify(result));
  await loadPriceCatalog(result.config);

  const limit = result.config.limits.get('budget');
  const pricing = limit && pricingOf('budget', limit.cost);
  assert.ok(pricing);
  return pricing;
}

function priceOf(pricing: Pricing, model: string | undefined): Price {
  const price = pricing.ofRequest(model);
  assert.ok(price instanceof Price, `${model} has a price`);
  return price;
}

const ONE_INPUT_TOKEN = { input: 1, cacheRead: 0, cacheWrite: 0, output: 0 };

test('list prices equal those of the library, with caches and tiers', async () => {
  const pricing = await pricingWith();
  const providers = {
    'gpt-4o-2024-08-06': 'openai',
    'text-embedding-3-small': 'openai',
    'claude-sonnet-4-5': 'anthropic',
    'gemini-2.5-pro': 'google',
    'us.anthropic.claude-sonnet-4-5-20250929-v1:0': 'aws',
    'openai/gpt-4o': 'openrouter',
  };

  for (const [model, providerId] of Object.entries(providers)) {
    // With the cached tokens, the second input is at the start of a tier, and the third beyond it.
    for (const input of [10, 198_300, 198_301]) {
      const output = model.includes('embedding') ? 0 : 100;
      const tokens = { input, cacheRead: 500, cacheWrite: 1_000, cacheWriteLong: 200, output };
      const usage = {
        input_tokens: input + 1_700,
        cache_read_tokens: 500,
        cache_write_tokens: 1_200,
        cache_write_1h_tokens: 200,
        output_tokens: output,
      };
      const expected = 1e6 * Number(calcPrice(usage, model, { providerId })?.total_price);
      const price = priceOf(pricing, model);
      assert.ok(Math.abs(price.unitsOf(tokens) - expected) < 1e-6, `${model}, ${input}`);
      assert.ok(price.mostOf(usage.input_tokens, output) >= expected - 1e-6);
    }
  }
});

test('a configured provider decides whose list prices apply', async () => {
  for (const providerId of PRICE_PROVIDERS) {
    assert.equal(findProvider({ providerId })?.id, providerId);
  }

  const pricing = await pricingWith('provider: groq');
  priceOf(pricing, 'llama-3.3-70b-versatile');
  assert.ok('kind' in pricing.ofRequest('claude-sonnet-4-5'));
});

test('a service tier has no price where the library only repeats the standard price', async () => {
  const atOpenAi = priceOf(await pricingWith(), 'gpt-4o');
  assert.equal(atOpenAi.inTier('priority')?.unitsOf(ONE_INPUT_TOKEN), 4.25);
  assert.equal(atOpenAi.inTier('unknown'), undefined);

  const atAzure = priceOf(await pricingWith('provider: azure'), 'gpt-4o');
  assert.equal(atAzure.inTier('priority'), undefined);
});

test('the library has no condition for prices that Sluice overlooks', () => {
  const conditions = PRICE_PROVIDERS.flatMap((providerId) => findProvider({ providerId })?.models)
    .flatMap((model) => model?.price_variants ?? [])
    .flatMap(({ when }) => Object.keys(when));

  // Batches are not metered. OpenRouter (`route`) and Perplexity (`search_type`) report their bill.
  const known = ['processing', 'route', 'search_type', 'service_tier', 'speed'];
  assert.deepEqual([...new Set(conditions)].sort(), known);
});

test('the surcharge for fast mode equals that of the library', () => {
  const surcharge = surchargeOf((field) => field === 'speed');
  const models = findProvider({ providerId: 'anthropic' })?.models.filter((model) =>
    model.price_variants?.some(({ when }) => when['speed'] === 'fast'),
  );
  assert.ok(models?.length);

  const usage = { input_tokens: 3e6, cache_read_tokens: 1e6, output_tokens: 1e6 };
  for (const { id } of models) {
    const dollarsAt = (speed: string): number =>
      Number(calcPrice(usage, id, { priceContext: { speed } })?.total_price);
    assert.ok(Math.abs(dollarsAt('fast') - surcharge * dollarsAt('standard')) < 1e-6, id);
  }
});

test('a model without a price for tokens is refused, with the setting to add', async () => {
  const pricing = await pricingWith();
  for (const model of ['mine', '', '__proto__', 'whisper-1', 'claude'.repeat(1e6), undefined]) {
    const refusal = pricing.ofRequest(model);
    assert.ok('kind' in refusal);
    assert.match(refusal.detail, /limits\.budget\.cost\.llm-price\.defaultPrice/);
    assert.ok(refusal.detail.length < 1_000);
  }
});

function chargesWith(pricing: Pricing): (requested?: string, answered?: string) => number {
  return (requested, answered) =>
    pricing
      .ofResponse(answered, priceOf(pricing, requested), ONE_INPUT_TOKEN)
      .unitsOf(ONE_INPUT_TOKEN);
}

test('without list prices, an unknown model in the response costs the default or the most', async () => {
  const settings = `provider: none, prices: [
    { model: cheap, input: 1, output: 90 }, { model: dear, input: 9, output: 1 }]`;
  const pricing = await pricingWith(settings);
  assert.ok('kind' in pricing.ofRequest('gpt-5-nano'));

  const charge = chargesWith(pricing);
  assert.equal(charge('cheap', 'gpt-5-nano'), 9);
  assert.equal(charge('dear', 'cheap'), 1);
  assert.equal(charge('cheap', undefined), 1);

  const withDefault = await pricingWith(`${settings}, defaultPrice: { input: 5, output: 5 }`);
  assert.equal(chargesWith(withDefault)('cheap', 'house.gguf'), 5);
});

test('only own prices that are all zero make a model free', async () => {
  const pricing = await pricingWith(`defaultPrice: { input: 0, output: 0 }, prices: [
    { model: free, input: 0, output: 0 }, { model: caching, input: 0, cacheWrite: 1, output: 0 }]`);
  const free = ['free', 'caching', 'unknown'].filter((model) => priceOf(pricing, model).isFree);
  assert.deepEqual(free, ['free']);
});

test('own prices come before list prices, and the response before the request', async () => {
  const pricing = await pricingWith(`
    prices: [{ model: gpt-4o, input: $7, output: 1 }, { model: Org/Mine:8b, input: 9, output: 1 }],
    defaultPrice: { input: 100, output: 100 }`);
  const charge = chargesWith(pricing);

  assert.equal(charge('org/mine:8b', 'gpt-4o-2024-08-06'), 7);
  assert.equal(charge('org/mine:8b', 'gpt-5'), 9);
  assert.equal(charge('gpt-5-nano', 'gpt-5'), 1.25);
  assert.equal(charge('unknown', 'gpt-5'), 1.25);
  assert.equal(charge('gpt-4o', 'gpt-4o-2024-08-06'), 7);
  assert.equal(charge('gpt-4o', 'unknown'), 7);
  assert.equal(charge('gpt-4o', undefined), 7);
  assert.equal(charge('unknown', 'org/mine:8b'), 9);
  assert.equal(charge('unknown', 'unknown'), 100);
  assert.equal(charge(undefined, undefined), 100);
});

test('the documentation states the version of the prices', () => {
  const { version } = lock.packages['node_modules/@pydantic/genai-prices'];
  const page = readFileSync(new URL('../../../docs/reference/costs.md', import.meta.url), 'utf8');
  const [, documented] = /genai-prices (\d+(?:\.\d+)+)/.exec(page) ?? [];
  assert.equal(documented, version, 'update its version and date');
});

test('a price that depends on the time of day changes on time', async (t) => {
  const pricing = await pricingWith();
  let now = Date.parse('2025-06-01T00:29:59.999Z');
  t.mock.timers.enable({ apis: ['Date'], now });
  t.mock.method(systemClock, 'now', () => now);
  const inputPrice = (): number => priceOf(pricing, 'deepseek-chat').unitsOf(ONE_INPUT_TOKEN);

  assert.equal(inputPrice(), 0.135);
  now += 1;
  t.mock.timers.setTime(now);
  assert.equal(inputPrice(), 0.27);
});
