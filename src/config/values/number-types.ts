/** The types of numbers, with and without a unit. */

import {
  DAY_MS,
  DURATION_HINT,
  formatDuration,
  formatSize,
  parseDuration,
  parseSize,
  SIZE_HINT,
} from '../../base/units.ts';
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';
import type { Given, TypeDefinition, ValueRule } from './type-definition.ts';
import { REFERENCE_SCHEMA, written, wrongType } from './type-definition.ts';

/**
 * Maximum delay of timers in Node.js (2^31 − 1 ms), in whole days. Longer timers fire immediately.
 */
const MAX_TIMER_MS = 24 * DAY_MS;

export const NUMBER_TYPES = {
  integer: number('a whole number', 'integer'),
  number: number('a number', 'number'),
  /** A duration is read as milliseconds. */
  duration: {
    noun: 'a duration',
    hint: DURATION_HINT,
    schema: ({ min }) => {
      const text = written('\\d+(?:ms|s|m|h|d)');
      return min === 0 ? { anyOf: [text, { const: 0 }] } : text;
    },
    read: ({ value, shown }, rule) => {
      const ms = millisecondsOf(value, rule);
      if (ms === undefined) {
        return invalid('bad-duration', `${shown} is not a duration`, DURATION_HINT);
      }
      return bounded(ms, { max: MAX_TIMER_MS, ...rule }, formatDuration);
    },
    format: formatDuration,
  } satisfies TypeDefinition<number>,
  /** A size is read as bytes. */
  size: {
    noun: 'a size',
    isCount: true,
    hint: SIZE_HINT,
    schema: ({ min }) => ({
      anyOf: [{ type: 'integer', minimum: min }, written('\\d+ ?(?:B|KiB|MiB|GiB)?')],
    }),
    read: ({ value, shown }, rule) => {
      const bytes = parseSize(String(value));
      return bytes === undefined
        ? invalid('bad-size', `${shown} is not a size`, SIZE_HINT)
        : bounded(bytes, rule, formatSize);
    },
    format: formatSize,
  } satisfies TypeDefinition<number>,
  /** The fraction of requests to log. */
  access: {
    noun: 'off, or a number from 0 to 1',
    schema: () => ({ anyOf: [{ type: 'number', minimum: 0, maximum: 1 }, written('off')] }),
    read: ({ value, shown, fromEnv }) => {
      const given = fromEnv && /^\d+(\.\d+)?$/.test(String(value)) ? Number(value) : value;
      if (given === 'off') return { value: 'off' };
      if (typeof given === 'number' && !Number.isNaN(given)) {
        return bounded(given, { min: 0, max: 1 }, String);
      }
      const hint = '1 logs every request, and 0.01 logs one in a hundred';
      return invalid('wrong-type', `expected off or a number from 0 to 1, found ${shown}`, hint);
    },
  } satisfies TypeDefinition<number | 'off'>,
  /** The number of denials to log per second. */
  denials: integerOr(
    'all',
    '"all" logs every throttled request, and 100 logs up to 100 per second',
  ),
  workers: integerOr('auto', 'auto starts one process for each core'),
};

function number(noun: string, type: 'integer' | 'number'): TypeDefinition<number> {
  return {
    noun,
    isCount: type === 'integer',
    schema: ({ min, max }) => ({
      anyOf: [{ type, minimum: min, ...(max && { maximum: max }) }, REFERENCE_SCHEMA],
    }),
    read: ({ value, shown, fromEnv }, rule) => {
      const given = fromEnv && /^-?\d+(\.\d+)?$/.test(String(value)) ? Number(value) : value;
      if (typeof given !== 'number') {
        if (fromEnv)
          return invalid('wrong-type', `expected ${noun}, but ${shown} has another type`);

        const isQuotedNumber = /^-?\d+$/.test(String(given));
        return wrongType(noun, given, isQuotedNumber ? 'remove the quotes' : undefined);
      }

      const isValid = type === 'integer' ? Number.isSafeInteger(given) : Number.isFinite(given);
      if (!isValid) return invalid('wrong-type', `expected ${noun}, found ${shown}`);
      return bounded(given, rule, String);
    },
  };
}

/** Defines a type whose values are whole numbers or one word. `hint` explains the word. */
function integerOr<Word extends string>(word: Word, hint: string): TypeDefinition<number | Word> {
  return {
    noun: `${word}, or a whole number`,
    isCount: true,
    schema: ({ min = 1, max = 1 }) => ({
      anyOf: [{ type: 'integer', minimum: min, maximum: max }, written(word)],
    }),
    read: (given, rule) => {
      if (given.value === word) return { value: word };
      const reading = number('a whole number', 'integer').read(given, rule);
      if (!('error' in reading) || reading.error.code !== 'wrong-type') return reading;

      const message = `expected ${word} or a whole number, found ${given.shown}`;
      return invalid('wrong-type', message, hint);
    },
  };
}

/** A duration needs a unit, except for 0 in a setting that allows it. */
function millisecondsOf(value: Given['value'], { min }: ValueRule): number | undefined {
  if (value === 0 && min === 0) return 0;
  return typeof value === 'string' ? parseDuration(value) : undefined;
}

function bounded(
  value: number,
  { min, max }: ValueRule,
  show: (value: number) => string,
): ParseResult<number> {
  if (min !== undefined && value < min) {
    return invalid('out-of-range', `must be at least ${show(min)}`);
  }
  if (max !== undefined && value > max) {
    return invalid('out-of-range', `must be at most ${show(max)}`);
  }
  return { value };
}
