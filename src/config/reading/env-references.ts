/**
 * Environment variables, `${NAME}` and `${NAME:-default}`, are inserted after parsing, so that
 * their values cannot change the structure. But inside a flow map (`{ token: ${NAME} }`), the brace
 * of a reference would end the map. Before parsing, the special characters of references are
 * therefore replaced by marks: characters of Unicode's private use area that the text does not
 * contain. Each mark replaces one UTF-16 code unit, so positions stay correct.
 */

/** Environment variables, such as `process.env`. */
export type Env = Readonly<Record<string, string | undefined>>;

/** The result of replacing the references in a text. */
export type Substitution =
  /** The text has neither references nor escapes. */
  | { readonly kind: 'none' }
  /** `referred` is true if the text contains the value of a variable, and not only escapes. */
  | { readonly kind: 'text'; readonly text: string; readonly referred: boolean }
  | { readonly kind: 'unset'; readonly name: string }
  | { readonly kind: 'syntax'; readonly reference: string };

/** A string value of a configuration. */
export interface WrittenText {
  /** The text for messages. It has neither the values of variables nor their defaults. */
  readonly shown: string;
  readonly substitution: Substitution;
}

const NAME = '[A-Za-z_][A-Za-z0-9_]*';
/** A default ends with its line. It has no quotes, because they may end the YAML scalar. */
const DEFAULT = String.raw`:-[^{}"'\r\n]*`;
/** Other text between braces. It is masked too, so that it is reported as an invalid reference. */
const OTHER = String.raw`[^\s{}"',#[\]]*`;
/** An escaped reference, or a reference. If the rest does not match, only `$${` or `${`. */
const MASKABLE = new RegExp(
  String.raw`\$\$\{(?:${NAME}(?:${DEFAULT})?\})?|\$\{(?:(?:${NAME}${DEFAULT}|${OTHER})\})?`,
  'g',
);
/** The text between the braces of a valid reference: its name, and its default. */
const VALID_CONTENT = new RegExp(`^(${NAME})(?::-([^{}]*))?$`);

/** Characters that YAML would interpret within a default, such as in `[::1]:8080`. */
const PUNCTUATION = ' \t,#[]';
const PRIVATE_USE = { from: 0xe000, to: 0xf8ff };

/** Masks the references of a text before it is parsed, and reads them afterwards. */
export class EnvMask {
  /** The text to parse, with the length of the original. */
  readonly masked: string;
  /** The character for which each mark stands. */
  readonly #originals = new Map<string, string>();
  readonly #punctuationMarks = new Map<string, string>();
  /** The marks for `${` and `}`. */
  readonly #reference: Delimiters;
  /** The marks for `$${` and `}`. */
  readonly #escape: Delimiters;
  readonly #anyMark: RegExp;
  /** A masked reference, the masked start of an escape, or any other mark. */
  readonly #maskedPart: RegExp;

  constructor(text: string) {
    const unused = unusedCharacters(text);
    const newMark = (original: string): string => {
      const mark = unused.next().value;
      this.#originals.set(mark, original);
      return mark;
    };
    this.#reference = { start: newMark('$') + newMark('{'), end: newMark('}') };
    this.#escape = { start: newMark('$') + newMark('$') + newMark('{'), end: newMark('}') };
    for (const character of PUNCTUATION) this.#punctuationMarks.set(character, newMark(character));

    const { start, end } = this.#reference;
    const anyMark = `[${[...this.#originals.keys()].join('')}]`;
    const reference = `${start}(?:([^${end}]*)${end})?`;
    this.#anyMark = new RegExp(anyMark);
    this.#maskedPart = new RegExp(`${reference}|${this.#escape.start}|${anyMark}`, 'g');
    this.masked = text.replace(MASKABLE, (found) => this.#mask(found));
  }

  #mask(found: string): string {
    const { start, end } = found.startsWith('$$') ? this.#escape : this.#reference;
    if (!found.endsWith('}')) return start;
    return start + translate(found.slice(start.length, -1), this.#punctuationMarks) + end;
  }

  /** Restores the original text. */
  unmask(masked: string): string {
    return this.#anyMark.test(masked) ? translate(masked, this.#originals) : masked;
  }

  /** Reads a scalar of the masked text, with the variables of `env`. */
  read(masked: string, env: Env): WrittenText {
    return { shown: this.#show(masked), substitution: this.substitute(masked, env) };
  }

  /** Restores the original text for a message, without defaults, because they may be secret. */
  #show(masked: string): string {
    return this.unmask(masked).replace(/(\$\{\w*:-)[^}]+/g, '$1…');
  }

  /**
   * Returns the value of a masked scalar, or `none` if it contains neither references nor escapes.
   * As in a POSIX shell, a default applies if its variable is unset or empty.
   */
  substitute(masked: string, env: Env): Substitution {
    if (!this.#anyMark.test(masked)) return { kind: 'none' };

    let error: Substitution | undefined;
    let referred = false;
    const text = masked.replace(this.#maskedPart, (found, content: string | undefined) => {
      if (found === this.#escape.start) return '${';
      if (!found.startsWith(this.#reference.start)) return this.unmask(found);

      referred = true;
      const parts = content === undefined ? null : VALID_CONTENT.exec(this.unmask(content));
      const [, name, defaultValue] = parts ?? [];
      if (name === undefined) {
        error ??= { kind: 'syntax', reference: this.#show(found) };
        return found;
      }

      const value = Object.hasOwn(env, name) ? env[name] : undefined;
      if (defaultValue !== undefined) return value || defaultValue;
      if (value !== undefined) return value;
      error ??= { kind: 'unset', name };
      return found;
    });
    return error ?? { kind: 'text', text, referred };
  }
}

interface Delimiters {
  readonly start: string;
  readonly end: string;
}

/** Replaces the characters that are keys of `replacements`. */
function translate(text: string, replacements: ReadonlyMap<string, string>): string {
  return Array.from(text, (character) => replacements.get(character) ?? character).join('');
}

/** Yields the characters of the private use area that `text` does not contain. */
function* unusedCharacters(text: string): Generator<string, never> {
  for (let code = PRIVATE_USE.from; code <= PRIVATE_USE.to; code++) {
    const character = String.fromCharCode(code);
    if (!text.includes(character)) yield character;
  }
  // If a text contains almost all 6,400 characters, some of them are mistaken for marks.
  for (let code = PRIVATE_USE.to; ; code--) yield String.fromCharCode(code);
}
