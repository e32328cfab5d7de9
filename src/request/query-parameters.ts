/**
 * Divides a query into its parameters once for all limits. A query can have thousands of them, so
 * each name and value is decoded at most once.
 */
import { isReadAs } from '../http/http-syntax.ts';
import { readingsOf } from './body/form-fields.ts';
import { parameterText, trimmed } from './credential-spellings.ts';
import { foldedName } from './folded.ts';
import { rememberedLast } from './remembered.ts';

/**
 * Some servers also separate parameters at `;`, and others treat it as a part of the value. The
 * first kind of server finds the parameters `at-semicolon`, and the second `across-semicolon`. All
 * servers find the parameters with `clear` bounds.
 */
type Bounds = 'clear' | 'at-semicolon' | 'across-semicolon';

/** A parameter that some server finds in a query. */
export class QueryParameter {
  readonly bounds: Bounds;
  /** The decoded name. */
  readonly name: string;
  readonly trimmedName: string;
  /** Whether `=` follows the name. */
  readonly hasValue: boolean;
  readonly #encodedValue: string;
  #value: string | undefined = undefined;
  #fieldNames: readonly string[] | undefined = undefined;

  constructor(text: string, bounds: Bounds) {
    const equals = text.indexOf('=');
    this.bounds = bounds;
    this.hasValue = equals !== -1;
    this.name = parameterText(this.hasValue ? text.slice(0, equals) : text);
    this.trimmedName = trimmed(this.name);
    this.#encodedValue = this.hasValue ? text.slice(equals + 1) : '';
  }

  /** The decoded and trimmed value. */
  get value(): string {
    this.#value ??= trimmed(parameterText(this.#encodedValue));
    return this.#value;
  }

  /** The folded names of the fields of a body for which a server could take this parameter. */
  get fieldNames(): readonly string[] {
    this.#fieldNames ??= readingsOf(this.trimmedName);
    return this.#fieldNames;
  }
}

/** Returns the parameters of a query, which is empty or starts with its question mark. */
export const parametersOf = rememberedLast((search: string): readonly QueryParameter[] => {
  const parameters: QueryParameter[] = [];
  for (const text of search.slice(1).split('&')) {
    if (text.includes(';')) {
      parameters.push(new QueryParameter(text, 'across-semicolon'));
      for (const piece of text.split(';')) {
        if (piece !== '') parameters.push(new QueryParameter(piece, 'at-semicolon'));
      }
    } else if (text !== '') {
      parameters.push(new QueryParameter(text, 'clear'));
    }
  }
  return parameters;
});

/** Returns the parameters that a server could read as the parameter `name`. */
export function parametersReadAs(search: string, name: string): readonly QueryParameter[] {
  return parametersOf(search).filter(({ trimmedName }) => isReadAs(trimmedName, name));
}

/** Returns the parameters that a server could read as the field of the body at `path`. */
export function parametersReadAsField(search: string, path: string): readonly QueryParameter[] {
  const wanted = foldedName(path);
  return parametersOf(search).filter(
    (parameter) => isReadAs(parameter.trimmedName, path) || parameter.fieldNames.includes(wanted),
  );
}
