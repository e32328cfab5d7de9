/**
 * The types of values in a configuration: their names, validation, errors and JSON Schema. Values
 * are converted to milliseconds, bytes, and parsed rates and addresses.
 *
 * Each setting in `schema/` that is a single value names one entry of the table `TYPES`, such as
 * `duration`. {@link readValue} converts what the operator has written by that entry, or returns an
 * error with a hint. The files next to this one define the entries, grouped by their subject.
 */

import { withoutCredentials } from '../../base/text/without-credentials.ts';
import { AMBIGUOUS_HINT, AMBIGUOUS_NUMBER, ambiguityOf } from '../limits/numbers.ts';
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';
import { withoutFinalLineBreaks } from '../secrets/secrets.ts';
import { ADDRESS_TYPES } from './address-types.ts';
import { HTTP_TYPES } from './http-types.ts';
import { LIMIT_TYPES } from './limit-types.ts';
import { NUMBER_TYPES } from './number-types.ts';
import { SECRET_TYPES } from './secret-types.ts';
import { TEXT_TYPES } from './text-types.ts';
import type { Given, TypeDefinition, ValueRule } from './type-definition.ts';

const TYPES = {
  ...NUMBER_TYPES,
  ...TEXT_TYPES,
  ...SECRET_TYPES,
  ...ADDRESS_TYPES,
  ...HTTP_TYPES,
  ...LIMIT_TYPES,
};

/** The name of a type, such as `duration`. */
export type ValueType = keyof typeof TYPES;
/** What a value of the type named `N` is after reading: `ValueOfType<'size'>` is `number`. */
export type ValueOfType<N extends ValueType> = Extract<
  ReturnType<(typeof TYPES)[N]['read']>,
  { readonly value: unknown }
>['value'];

const definitionOf = (type: ValueType): TypeDefinition<unknown> => TYPES[type];

/** Reads a value. Errors never contain values from the environment. */
export function readValue(type: ValueType, given: Given, rule: ValueRule): ParseResult<unknown> {
  const definition = definitionOf(type);
  const { noun, hint, isSecret } = definition;
  const reading = readAsDefined(definition, given, rule);
  if (!('error' in reading) || !given.fromEnv) return reading;

  const { code, message } = reading.error;
  if (isSecret) {
    return invalid(code, `${given.shown} has an invalid value: ${message}`, reading.error.hint);
  }
  // Of the messages of other types, only these never quote the value.
  if (code === 'out-of-range') return reading;
  if (code === AMBIGUOUS_NUMBER) return invalid(code, message, AMBIGUOUS_HINT);

  const words = rule.words && `use one of ${rule.words.join(', ')}`;
  return invalid(code, `${given.shown} has an invalid value, expected ${noun}`, hint ?? words);
}

/** Applies the rules that several types share, and then those of the type itself. */
function readAsDefined(
  { isCount, keepsLineBreaks, read }: TypeDefinition<unknown>,
  given: Given,
  rule: ValueRule,
): ParseResult<unknown> {
  const { value: original, shown } = given;
  const dropsLineBreaks = typeof original === 'string' && !keepsLineBreaks;
  const value = dropsLineBreaks ? withoutFinalLineBreaks(original) : original;

  // YAML has already converted `1.000` to 1, but `shown` has the digits of the file.
  const digits = typeof value === 'string' ? value : shown;
  const error = isCount ? ambiguityOf(digits, shown) : undefined;
  return error === undefined ? read({ ...given, value }, rule) : { error };
}

/** Splits a single value in the place of a list into its entries, such as `key: ip, path`. */
export function entriesIn(type: ValueType, given: Given): readonly Given[] {
  const { separator } = definitionOf(type);
  if (separator === undefined || typeof given.value !== 'string') return [given];
  return given.value.split(separator).map((value) => ({ ...given, value: value.trim() }));
}

/** The name of the type with its article, for messages. */
export function nounOf(type: ValueType): string {
  return definitionOf(type).noun;
}

/** Whether the values of a type can be secret, such as passwords. */
export function isSecretType(type: ValueType): boolean {
  return definitionOf(type).isSecret === true;
}

/** JSON Schema of a value, for editors. Less strict than {@link readValue}. */
export function writtenSchema(type: ValueType, rule: ValueRule): object {
  return definitionOf(type).schema(rule);
}

/** Formats a value for a comparison. Pass the result to {@link showFormatted} to report it. */
export function formatValue(type: ValueType, value: unknown): string {
  return (definitionOf(type).format ?? String)(value);
}

/** Returns a result of {@link formatValue} without the password and the query of a URL. */
export function showFormatted(type: ValueType, formatted: string): string {
  return definitionOf(type).mayContainUrlSecrets ? withoutCredentials(formatted) : formatted;
}
