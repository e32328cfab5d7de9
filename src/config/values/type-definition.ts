/** What defines a type of values, and the building blocks that several types share. */

import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';

/** Constraints on a value, in addition to its type. */
export interface ValueRule {
  /** Inclusive bounds, in milliseconds or bytes if the value has a unit. */
  readonly min?: number;
  readonly max?: number;
  /** Allowed values of an enumeration. */
  readonly words?: readonly (string | number)[];
}

/** A value as written. */
export interface Given {
  readonly value: string | number | boolean;
  /** The value for messages. Never contains the content of environment variables. */
  readonly shown: string;
  /** Whether the value, or a part of it, comes from the environment. `value` is then a string. */
  readonly fromEnv: boolean;
}

/** One type of values. `T` is the value after reading, such as `number` for a duration. */
export interface TypeDefinition<T> {
  /** The name of the type with its article, such as `a duration`. */
  readonly noun: string;
  readonly hint?: string | undefined;
  /** Whether values can be secret. The errors of `read` must then never quote a part of them. */
  readonly isSecret?: boolean;
  /** Whether values count something, so that `1.000` may mean a thousand. */
  readonly isCount?: boolean;
  /** Whether a line break at the end belongs to the value. Otherwise it is dropped. */
  readonly keepsLineBreaks?: boolean;
  /** Separates the entries of a list that is written as one string. */
  readonly separator?: string;
  /** Whether a formatted value is a URL that can still have a password or a query. */
  readonly mayContainUrlSecrets?: boolean;
  /** JSON Schema of the value, for editors. Less strict than `read`. */
  readonly schema: (rule: ValueRule) => object;
  /** Validates and converts a scalar, which can also be a number or a boolean. */
  readonly read: (given: Given, rule: ValueRule) => ParseResult<T>;
  /** Formats the value for reports of changes. Default: `String`. */
  format?(value: T): string;
}

/** Any value may contain `${NAME}` or `${NAME:-default}`. */
const REFERENCE = '\\$\\{[A-Za-z_][A-Za-z0-9_]*(:-[^{}]*)?\\}';
export const REFERENCE_SCHEMA = { type: 'string', pattern: REFERENCE };

interface TextType<T>
  extends Pick<
    TypeDefinition<T>,
    'hint' | 'isSecret' | 'mayContainUrlSecrets' | 'separator' | 'format'
  > {
  /** Regular expression, without anchors. */
  readonly pattern?: string;
  readonly read: (text: string, shown: string) => ParseResult<T>;
}

/** A type that is written as a string. */
export function text<T>(noun: string, { pattern, read, ...more }: TextType<T>): TypeDefinition<T> {
  return {
    noun,
    ...more,
    schema: () => (pattern === undefined ? { type: 'string' } : written(pattern)),
    read: ({ value, shown }) =>
      typeof value === 'string'
        ? read(value, shown)
        : wrongType(noun, value, more.hint ?? 'put it in quotes'),
  };
}

/** A string that passes `valid.test`. */
export function matching(
  noun: string,
  valid: Pick<RegExp, 'test'>,
  message: (shown: string) => string,
  hint?: string,
): TypeDefinition<string> {
  const read = (value: string, shown: string): ParseResult<string> =>
    valid.test(value) ? { value } : invalid('bad-text', message(shown), hint);
  return text(noun, { read });
}

/** Returns the error for a scalar of another kind, such as a number in place of a string. */
export function wrongType(
  noun: string,
  value: Given['value'],
  hint: string | undefined,
): ParseResult<never> {
  const found = typeof value === 'boolean' ? String(value) : `a ${typeof value}`;
  return invalid('wrong-type', `expected ${noun}, found ${found}`, hint);
}

/** JSON Schema of a string that matches `pattern` or contains a reference. */
export function written(pattern: string): object {
  return { type: 'string', pattern: `^(?:${pattern})$|${REFERENCE}` };
}
