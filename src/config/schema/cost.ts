/** The settings of a `cost`, which limits and routes share. */

import type { Options } from '../setting.ts';
import { decimal, integer, list, readAs, section, value, word } from '../setting.ts';

const maxOutputSetting = integer(
  { min: 1, default: 4096 },
  'Number of output tokens to expect at most from an LLM request that sets no maximum itself. ' +
    'With `reserve: max`, Sluice writes this maximum into the request. With `reserve: auto`, it ' +
    'only assumes it.',
);

const tokenPriceSettings = {
  input: value('dollars', { examples: ['$2.50'] }, 'US dollars per million input tokens.'),
  cachedInput: value(
    'dollars',
    { unset: 'as input' },
    'Price of input from the cache. Default: `input`.',
  ),
  cacheWrite: value(
    'dollars',
    { unset: 'as input' },
    'Price of input that is written to the cache. Default: `input`.',
  ),
  cacheWrite1h: value(
    'dollars',
    { unset: 'as cacheWrite' },
    'Price of input that is cached for an hour. Default: `cacheWrite`.',
  ),
  output: value('dollars', { examples: ['$10'] }, 'US dollars per million output tokens.'),
};

/** The providers of the price catalog whose prices a limit can choose. */
export const PRICE_PROVIDERS = [
  'anthropic',
  'aws',
  'azure',
  'cerebras',
  'cohere',
  'deepseek',
  'fireworks',
  'google',
  'groq',
  'mistral',
  'moonshotai',
  'openai',
  'openrouter',
  'perplexity',
  'together',
  'x-ai',
] as const;

const llmPriceSettings = section(
  { unset: 'none' },
  'What the tokens of an LLM API cost, by model. Requires rates in dollars, such as $50/1mo.',
  {
    provider: word(
      [...PRICE_PROVIDERS, 'none'],
      { unset: 'by model' },
      'Provider whose list prices apply. With `none`, only your own prices apply. Default: ' +
        'the company that makes the model.',
    ),
    prices: list(
      section({}, 'The prices of one model.', {
        model: value('sentence', { examples: ['gpt-4o'] }, 'Name of the model.'),
        ...tokenPriceSettings,
      }),
      { default: [] },
      'Prices that add to the list prices, or replace them.',
    ),
    defaultPrice: section(
      { unset: 'none' },
      'Prices of all other models. Default: requests for them are refused.',
      tokenPriceSettings,
    ),
    maxOutput: maxOutputSetting,
  },
);

/** Declares a `cost`. A limit and a route give it different defaults and descriptions. */
export const costSettings = <U extends string = never>(options: Options<U>, description: string) =>
  section({ ...options, short: 'request' }, description, {
    request: value(
      'amount',
      { unset: '1' },
      'Cost of the request: a number, `bytes`, `header:<name>` or `body:<field>`.',
    ),
    response: value(
      'amount',
      { unset: 'none' },
      'Cost of the response, written like `request` and added to it.',
    ),
    'llm-tokens': readAs(
      'llmTokens',
      section({ unset: 'none' }, 'Tokens that an LLM API reports, with the price of each.', {
        input: decimal({ min: 0, max: 1000, default: 1 }, 'Units per input token.'),
        cachedInput: decimal(
          { min: 0, max: 1000, unset: 'as input' },
          'Units per input token from the cache. Default: `input`.',
        ),
        output: decimal({ min: 0, max: 1000, default: 1 }, 'Units per output token.'),
        maxOutput: maxOutputSetting,
      }),
    ),
    'llm-price': readAs('llmPrice', llmPriceSettings),
  });
