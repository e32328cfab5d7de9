/**
 * Finds every value that some server could read for a header, a cookie or a query parameter: all
 * repetitions, also under names that only look alike. Conditions use them. Keys need one value, and
 * reject such requests instead.
 */
import { isReadAs } from '../http/http-syntax.ts';
import { readingsOf } from './body/form-fields.ts';
import { foldedName } from './body/json-fields.ts';
import {
  cookiesReadAs,
  headerValue,
  isCookieField,
  parameterText,
  trimmed,
} from './credential-spellings.ts';
import { nameAt, valueAt } from './flat-fields.ts';

/** Returns the values of a header. Many servers join repeated headers, which is a further value. */
export function headerValuesIn(fields: readonly string[], name: string): readonly string[] {
  const values: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    if (isReadAs(nameAt(fields, i), name)) values.push(headerValue(name, valueAt(fields, i)));
  }
  return values.length > 1 ? [...values, values.join(', '), values.join(',')] : values;
}

/** Returns the values of a cookie in all Cookie fields. */
export function cookieValuesIn(fields: readonly string[], name: string): readonly string[] {
  const values: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    if (isCookieField(nameAt(fields, i))) values.push(...cookiesReadAs(valueAt(fields, i), name));
  }
  return values;
}

/**
 * Returns the values of the parameters for which `isSpelling` says that a server could read them as
 * `name`.
 *
 * @param search the query with its question mark, or ''
 */
export function parameterValuesIn(
  search: string,
  name: string,
  isSpelling: (given: string, name: string) => boolean,
): readonly string[] {
  // Some servers also separate parameters at `;`, others treat it as a part of the value.
  const parameters = search
    .slice(1)
    .split('&')
    .flatMap((each) => (each.includes(';') ? [each, ...each.split(';')] : each));

  return parameters.flatMap((parameter) => {
    const [given = ''] = parameter.split('=', 1);
    if (!isSpelling(trimmed(parameterText(given)), name)) return [];
    return trimmed(parameterText(parameter.slice(given.length + 1)));
  });
}

/** Whether a server could read the parameter `given` as the field of the body at `path`. */
export function isReadAsField(given: string, path: string): boolean {
  return isReadAs(given, path) || readingsOf(given).includes(foldedName(path));
}
