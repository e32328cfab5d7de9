/** The types that describe limits: rates, costs, keys and clients. */

import { formatRate, RATE_HINT } from '../../base/vocabulary/rates.ts';
import { PART_SEPARATOR, readWrittenKeyPart } from '../keys/key-parts.ts';
import type { KeySource } from '../keys/key-sources.ts';
import {
  formatPart,
  readBlockedClient,
  readClient,
  readSource,
  SOURCE_PATTERN,
} from '../keys/key-sources.ts';
import { readConditionField } from '../limits/conditions.ts';
import { readRate } from '../limits/numbers.ts';
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';
import type { Given, TypeDefinition } from './type-definition.ts';
import { text, written } from './type-definition.ts';

/** Where a part of a cost is read from. `body`: a path such as `usage.total_tokens`. */
export type Amount = number | { readonly header: string } | { readonly body: string } | 'bytes';

const PRICE_HINT = 'use US dollars per million tokens, such as $2.50';
/** Per million tokens, no model costs less than this. Per token, no model costs as much. */
const MIN_PRICE = 0.001;

const KEY_PART = `(?:(?:${SOURCE_PATTERN})\\s*(?:[|,]\\s*)?)+`;
const GLOB = text('a key, or a pattern with *', {
  pattern: '.+',
  read: (value) =>
    value !== ''
      ? { value }
      : invalid('bad-text', 'a key or pattern must not be empty', 'use a key, or a pattern with *'),
});
const CLIENT = '[^=]+|[a-z]+(?:[@:][^=]+)?=.+';

export const LIMIT_TYPES = {
  rate: text('a rate', {
    hint: RATE_HINT,
    pattern: '(?:[0-9]*[1-9][0-9]*|\\$\\d+(?:\\.\\d{1,6})?)/(?:\\d*(?:ms|s|m|h|d|w)|1?mo)',
    read: readRate,
    format: formatRate,
  }),
  /** An amount of US dollars, with or without its sign. */
  dollars: {
    noun: 'a price',
    hint: PRICE_HINT,
    schema: () => ({ anyOf: [{ type: 'number', minimum: 0 }, written('\\$?\\d+(?:\\.\\d+)?')] }),
    read: readDollars,
  } satisfies TypeDefinition<number>,
  /** Where a part of the cost comes from. */
  amount: {
    noun: 'a cost',
    isCount: true,
    schema: () => ({
      anyOf: [
        { type: 'integer', minimum: 1 },
        written('bytes|llm-tokens|llm-price|header:[^|\\s]+|body:.+'),
      ],
    }),
    read: readAmount,
    format: (cost) =>
      typeof cost === 'object' ? Object.entries(cost).flat().join(':') : String(cost),
  } satisfies TypeDefinition<Amount>,
  keyPart: text('a part of a key', {
    pattern: KEY_PART,
    read: readWrittenKeyPart,
    separator: PART_SEPARATOR,
    format: formatPart,
  }),
  /** `none` is read as a part without sources. */
  keyPartOrNone: text('a part of a key, or none', {
    pattern: `none|${KEY_PART}`,
    read: (written) => (written === 'none' ? { value: [] } : readWrittenKeyPart(written)),
    separator: PART_SEPARATOR,
    format: (part: readonly KeySource[]) => (part.length === 0 ? 'none' : formatPart(part)),
  }),
  conditionField: text('a field of a request', { pattern: KEY_PART, read: readConditionField }),
  client: text('a client', { pattern: CLIENT, read: readClient }),
  blockedClient: text('a client', { pattern: CLIENT, read: readBlockedClient }),
  glob: {
    noun: GLOB.noun,
    schema: (rule) => ({ anyOf: [GLOB.schema(rule), { type: 'integer' }] }),
    // Autonomous systems and many IDs are numbers. They count as written, so `007` is not `7`.
    read: (given, rule) =>
      Number.isInteger(given.value) ? { value: given.shown } : GLOB.read(given, rule),
  } satisfies TypeDefinition<string>,
};

function readAmount({ value, shown, fromEnv }: Given): ParseResult<Amount> {
  const given = fromEnv && /^\d+$/.test(String(value)) ? Number(value) : value;
  const isCount = typeof given === 'number' && Number.isSafeInteger(given) && given >= 1;
  if (isCount || given === 'bytes') return { value: given };

  const source = readSource(String(given));
  if (typeof source === 'object') {
    if (source.kind === 'header') return { value: { header: source.name } };
    if (source.kind === 'body') return { value: { body: source.name } };
  }

  const hint =
    given === 'llm-tokens' || given === 'llm-price'
      ? `write cost: ${given}, without request and response`
      : 'use a positive integer, bytes, header:<name>, body:<field>, or cost: llm-tokens';
  return invalid('bad-cost', `${shown} is not a cost`, hint);
}

function readDollars({ value, shown }: Given): ParseResult<number> {
  const [, digits] = /^\$?(\d{1,6}(?:\.\d+)?)$/.exec(String(value)) ?? [];
  // JavaScript formats a number below 0.000001 with an exponent, so it has no such digits.
  const price = Number(digits ?? value);
  if (price > 0 && price < MIN_PRICE) {
    const perMillion = Number((price * 1e6).toFixed(6));
    const hint = `write $${perMillion} for a million tokens, or 0 for a model that is free`;
    return invalid('bad-cost', `${shown} looks like a price per token`, hint);
  }
  if (digits !== undefined) return { value: price };
  return invalid('bad-cost', `${shown} is not a price`, PRICE_HINT);
}
