/** The errors and warnings of a configuration, with their positions, and their text for users. */
import assert from 'node:assert/strict';
import type { SecretPart } from './secrets/secret-parts.ts';
import { secretPartsOf, withoutParts } from './secrets/secret-parts.ts';

/** An error or a warning. */
export interface ConfigError {
  /**
   * The kind of error, which `test/config/invalid/<code>.yaml` shows; for warnings,
   * `test/config/warnings/<code>.yaml`.
   */
  readonly code: string;
  /** The file, or the flag that overrides the setting. */
  readonly file: string;
  /** Counts from 1. It is 0 for a flag, or if the file cannot be read. */
  readonly line: number;
  /** Counts UTF-16 code units from 1. It is 0 if the line is 0. */
  readonly column: number;
  /** One line, without the position. It never contains secrets. */
  readonly message: string;
  /** How to fix it. */
  readonly hint: string | undefined;
  /** The path of the setting, such as `limits/per-client/rate`. */
  readonly path: string;
}

/** The part of an error that does not depend on its position. */
export interface ErrorDescription {
  readonly code: string;
  readonly message: string;
  readonly hint?: string | undefined;
}

/** Formats a warning as `file:line:column: warning: message (hint)`. */
export function formatWarning(warning: ConfigError): string {
  return formatConfigError({ ...warning, message: `warning: ${warning.message}` });
}

/** Formats an error as `file:line:column: message (hint)`. */
export function formatConfigError(error: ConfigError): string {
  const place = error.line === 0 ? error.file : `${error.file}:${error.line}:${error.column}`;
  return `${place}: ${withHint(error.message, error.hint)}`;
}

/** Appends a hint in parentheses, if there is one. */
export function withHint(message: string, hint: string | undefined): string {
  return hint === undefined ? message : `${message} (${hint})`;
}

/** Escapes line breaks and control characters, because messages quote the file. */
function printable(text: string): string {
  return text.replace(
    /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** A file with more errors is something else, such as a log, and its report would be huge. */
const MAX_ERRORS = 1_000;

const TOO_MANY_ERRORS: ErrorDescription = {
  code: 'too-many-errors',
  message: `only the first ${MAX_ERRORS} problems are listed`,
};

/** Collects the errors of a configuration, and converts their offsets to lines and columns. */
export class ConfigErrorList {
  readonly #file: string;
  readonly #text: string;
  readonly #maxOffset: number;
  /** The starts of the lines up to the highest offset that was looked up. */
  readonly #lineStarts: number[] = [0];
  /** The offset of the first line break that `#lineStarts` does not cover yet, or -1. */
  #nextLineBreak: number;
  readonly #errors = new Map<string, { readonly offset: number; readonly error: ConfigError }>();
  readonly #secretsByOffset = new Map<number, readonly SecretPart[]>();

  /** Settings from an object have no `text`. Their offsets only determine the order of errors. */
  constructor(file: string, text?: string) {
    this.#file = file;
    this.#maxOffset = text?.length ?? Number.POSITIVE_INFINITY;
    this.#text = text ?? '';
    this.#nextLineBreak = this.#text.indexOf('\n');
  }

  /** Whether no error has been added. */
  get empty(): boolean {
    return this.#errors.size === 0;
  }

  /** Whether additional errors are dropped, so that a check can stop looking for them. */
  get isFull(): boolean {
    return this.#errors.size > MAX_ERRORS;
  }

  /** Keeps what looks like a secret in `value` out of later errors at `offset`. */
  concealSecretsOf(value: string, offset: number): void {
    const parts = secretPartsOf(value);
    if (parts.length > 0) this.#secretsByOffset.set(offset, parts);
  }

  /**
   * Adds an error at `offset`, unless an equal error at this position was already found through
   * another alias.
   */
  add(offset: number, path: string, description: ErrorDescription): void {
    const at = Math.min(Math.max(0, offset), this.#maxOffset);
    const id = `${at} ${description.code} ${description.message}`;
    if (this.#errors.has(id) || this.isFull) return;

    const { code, message, hint } = this.#errors.size < MAX_ERRORS ? description : TOO_MANY_ERRORS;
    const { line, column } = this.position(at);
    const secrets = this.#secretsByOffset.get(offset) ?? [];
    const error = {
      code,
      file: this.#file,
      line,
      column,
      message: printable(withoutParts(message, secrets)),
      hint: hint && printable(withoutParts(hint, secrets)),
      path: withoutParts(path, secrets),
    };
    this.#errors.set(id, { offset: at, error });
  }

  /** Finds the line and the column of an offset by binary search. They count from 1. */
  position(offset: number): { readonly line: number; readonly column: number } {
    while (this.#nextLineBreak >= 0 && this.#nextLineBreak < offset) {
      this.#lineStarts.push(this.#nextLineBreak + 1);
      this.#nextLineBreak = this.#text.indexOf('\n', this.#nextLineBreak + 1);
    }

    let low = 0;
    let high = this.#lineStarts.length - 1;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if (this.#startOfLine(middle) <= offset) low = middle;
      else high = middle - 1;
    }
    return { line: low + 1, column: offset - this.#startOfLine(low) + 1 };
  }

  /** Returns all errors, in the order of their positions. */
  sorted(): ConfigError[] {
    const found = [...this.#errors.values()];
    return found.sort((a, b) => a.offset - b.offset).map(({ error }) => error);
  }

  #startOfLine(index: number): number {
    const start = this.#lineStarts[index];
    assert(start !== undefined, 'the search stays within the lines');
    return start;
  }
}
