/**
 * Describes values whose mere presence in JSON matters, for `JsonFields` to find.
 *
 * Signs can be in each of thousands of messages, so a name costs only a lookup, and does not count
 * toward `MAX_NAMES`. In return, a name matches only in snake case and in camel case.
 */

/** A value at a path. */
export interface Sign {
  /** Names in snake case, such as `tools.type`. Elements of arrays are at the path of the array. */
  readonly path: string;
  /** Matches the first token of the value: `{`, a literal, or a short string with its quotes. */
  readonly value: RegExp;
}

/** No longer string is a name of a sign, or decides whether a value is a sign. */
const MAX_TOKEN = 256;
/** The escapes of a slash, and of other printable ASCII characters. */
const ESCAPES = /\\(?:\/|u00([2-7][\da-f]))/gi;

/** The signs at one place in a JSON text, and below it. */
export class JsonSigns {
  /** By the name with its quotes. */
  readonly #members = new Map<string, JsonSigns>();
  #value: RegExp | undefined = undefined;

  /** @param signs at most one sign for each path */
  constructor(signs: readonly Sign[] = []) {
    for (const { path, value } of signs) {
      const place = path.split('.').reduce<JsonSigns>((parent, name) => parent.#add(name), this);
      place.#value = value;
    }
  }

  #add(name: string): JsonSigns {
    const member = this.#members.get(`"${name}"`) ?? new JsonSigns();
    const camelCase = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    this.#members.set(`"${name}"`, member).set(`"${camelCase}"`, member);
    return member;
  }

  /** Returns the signs in the member whose name is this token, if it can have any. */
  inMember(token: string): JsonSigns | undefined {
    return this.#members.get(unescaped(token));
  }

  /** Whether a value at this place can be a sign itself, and not only contain signs. */
  get canMatch(): boolean {
    return this.#value !== undefined;
  }

  /** Whether a value at this place that begins with this token is a sign. */
  matches(token: string): boolean {
    return this.#value?.test(unescaped(token)) === true;
  }
}

function unescaped(token: string): string {
  if (token.length > MAX_TOKEN || !token.includes('\\')) return token;
  return token.replace(ESCAPES, (_, hex: string | undefined) =>
    hex === undefined ? '/' : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
