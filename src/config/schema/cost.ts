/** The settings of a `cost`, which limits and routes share. */

import type { Options } from './setting.ts';
import { decimal, integer, list, readAs, section, value, word } from './setting.ts';

/** The output tokens that `reserve: max` and short windows assume without `maxOutput`. */
export const DEFAULT_MAX_OUTPUT = 4096;

const maxOutputSetting = integer(
  { min: 1, unset: `${DEFAULT_MAX_OUTPUT}, or a long answer` },
  'Maximum number of output tokens that Sluice assumes if an LLM request does not set its own ' +
    'maximum. With `reserve: max`, Sluice writes this maximum into the request. With `reserve: ' +
    'auto`, Sluice only reserves it, so the response can be longer. Default: ' +
    `${DEFAULT_MAX_OUTPUT}, but in windows of an hour or more, \`reserve: auto\` reserves ` +
    '128,000 tokens, or a quarter of the quota if that is less.',
);

const tokenPriceSettings = {
  input: value('dollars', { examples: ['$2.50'] }, 'US dollars per million input tokens.'),
  cachedInput: value(
    'dollars',
    { unset: 'as input' },
    'US dollars per million input tokens that are read from the provider’s prompt cache. ' +
      'Default: the `input` price.',
  ),
  cacheWrite: value(
    'dollars',
    { unset: 'as input' },
    'US dollars per million input tokens that are written to the provider’s prompt cache. ' +
      'Default: the `input` price.',
  ),
  cacheWrite1h: value(
    'dollars',
    { unset: 'as cacheWrite' },
    'US dollars per million input tokens that are written to the provider’s prompt cache with ' +
      'a one-hour lifetime. Default: the `cacheWrite` price.',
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
      'LLM provider whose list prices Sluice uses. With `none`, only your own prices apply. ' +
        'Default: the company that makes the model.',
    ),
    prices: list(
      section({}, 'The prices of one model.', {
        model: value('sentence', { examples: ['gpt-4o'] }, 'Name of the model.'),
        ...tokenPriceSettings,
      }),
      { default: [] },
      'Your own prices, for models that have no list price or whose list price you want to ' +
        'replace.',
    ),
    defaultPrice: section(
      { unset: 'none' },
      'Prices for models that have no other price. Default: Sluice refuses requests for these ' +
        'models.',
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
      'Cost of the request: a number, `bytes`, `header:<name>` or `body:<field>`. Default: 1, ' +
        'or 0 if you set `response`.',
    ),
    response: value(
      'amount',
      { unset: 'none' },
      'Cost of the response, which is added to the cost of the request. It accepts the same ' +
        'values as `request`.',
    ),
    'llm-tokens': readAs(
      'llmTokens',
      section(
        { unset: 'none' },
        'Charges for the tokens that an LLM API reports. Each kind of token can have its own ' +
          'weight.',
        {
          input: decimal({ min: 0, max: 1000, default: 1 }, 'Units charged for each input token.'),
          cachedInput: decimal(
            { min: 0, max: 1000, unset: 'as input' },
            'Units charged for each input token that is read from the provider’s prompt cache. ' +
              'Default: the value of `input`.',
          ),
          output: decimal(
            { min: 0, max: 1000, default: 1 },
            'Units charged for each output token.',
          ),
          maxOutput: maxOutputSetting,
        },
      ),
    ),
    'llm-price': readAs('llmPrice', llmPriceSettings),
  });
