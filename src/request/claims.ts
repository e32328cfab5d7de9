/** Finds the claims of a verified JWT by name. */
import type { JsonObject } from '../base/json-object.ts';
import { isJsonObject } from '../base/json-object.ts';

/**
 * The claims of a verified JWT. Dots in a name lead into objects, as in `org.id`. Names of claims
 * can contain dots themselves, as URLs do, so the longest name that exists wins at each level.
 */
export class Claims {
  /** The name in `jwt.otherIssuers` that the claims belong to. The main issuer has no name. */
  readonly issuer: string | undefined;
  readonly #payload: JsonObject;

  constructor(payload: JsonObject, issuer?: string) {
    this.#payload = payload;
    this.issuer = issuer;
  }

  /** Returns a claim as text, if it is a string, a number or a boolean. */
  text(name: string): string | undefined {
    return textOf(find(this.#payload, name));
  }

  /** Returns the strings, numbers and booleans of a claim as texts, if the claim is an array. */
  list(name: string): readonly string[] | undefined {
    const value = find(this.#payload, name);
    return Array.isArray(value) ? value.flatMap((item) => textOf(item) ?? []) : undefined;
  }
}

function find(object: JsonObject, name: string): unknown {
  if (Object.hasOwn(object, name)) return object[name];

  for (let dot = name.lastIndexOf('.'); dot > 0; dot = name.lastIndexOf('.', dot - 1)) {
    const outerName = name.slice(0, dot);
    const inner = Object.hasOwn(object, outerName) ? object[outerName] : undefined;
    const value = isJsonObject(inner) ? find(inner, name.slice(dot + 1)) : undefined;
    if (value !== undefined) return value;
  }
  return undefined;
}

function textOf(value: unknown): string | undefined {
  return value === undefined || typeof value === 'object' ? undefined : String(value);
}
