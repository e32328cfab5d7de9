/** An error or a warning. */
export interface ConfigError {
  /**
   * The kind of error, which `test/config/invalid/<code>.yaml` shows; for warnings,
   * `test/config/warnings/<code>.yaml`.
   */
  readonly code: string;
  /** The file, or the flag that overrides the setting. */
  readonly file: string;
  /** From 1; 0 for a flag, or if the file cannot be read. */
  readonly line: number;
  /** From 1, in UTF-16 code units; 0 if the line is 0. */
  readonly column: number;
  /** One line, without the position. Never contains secrets. */
  readonly message: string;
  /** How to fix it. */
  readonly hint: string | undefined;
  /** Path of the setting, such as `limits/per-client/rate`. */
  readonly path: string;
}

/** `file:line:column: warning: message (hint)` */
export function formatWarning(warning: ConfigError): string {
  return formatConfigError({ ...warning, message: `warning: ${warning.message}` });
}

/** `file:line:column: message (hint)` */
export function formatConfigError(error: ConfigError): string {
  const place = error.line === 0 ? error.file : `${error.file}:${error.line}:${error.column}`;
  return `${place}: ${error.message}${error.hint === undefined ? '' : ` (${error.hint})`}`;
}

/** The part of an error that does not depend on its position. */
export interface ErrorDescription {
  readonly code: string;
  readonly message: string;
  readonly hint?: string | undefined;
}

/** Escapes line breaks and control characters, because messages quote the file. */
function printable(text: string): string {
  return text.replace(
    /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    (c) => `\\u${(c.codePointAt(0) ?? 0).toString(16).padStart(4, '0')}`,
  );
}

/** Collects the errors of a text, and converts offsets to lines and columns. */
export class ConfigErrorList {
  readonly #file: string;
  readonly #length: number;
  readonly #lineStarts: number[] = [0];
  readonly #errors = new Map<string, { readonly offset: number; readonly error: ConfigError }>();

  constructor(file: string, text: string) {
    this.#file = file;
    this.#length = text.length;
    for (let i = text.indexOf('\n'); i >= 0; i = text.indexOf('\n', i + 1))
      this.#lineStarts.push(i + 1);
  }

  get empty(): boolean {
    return this.#errors.size === 0;
  }

  /**
   * Adds an error at `offset`, unless the same error at the same position was already found through
   * another alias.
   */
  add(offset: number, path: string, error: ErrorDescription): void {
    const at = Math.min(Math.max(0, offset), this.#length);
    const id = `${at} ${error.code} ${error.message}`;
    if (this.#errors.has(id)) return;
    const { line, column } = this.position(at);
    const { code } = error;
    const message = printable(error.message);
    const hint = error.hint && printable(error.hint);
    this.#errors.set(id, {
      offset: at,
      error: { code, file: this.#file, line, column, message, hint, path },
    });
  }

  position(offset: number): { readonly line: number; readonly column: number } {
    let low = 0;
    let high = this.#lineStarts.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if ((this.#lineStarts[middle] ?? 0) <= offset) low = middle;
      else high = middle - 1;
    }
    return { line: low + 1, column: offset - (this.#lineStarts[low] ?? 0) + 1 };
  }

  /** All errors, in the order of the file. */
  sorted(): ConfigError[] {
    return [...this.#errors.values()]
      .sort((a, b) => a.offset - b.offset)
      .map((entry) => entry.error);
  }
}
