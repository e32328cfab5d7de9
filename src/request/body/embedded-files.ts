/** Finds the images and other files that a JSON body embeds as Base64. */
import assert from 'node:assert/strict';
import type { Buffer } from 'node:buffer';
import type { Steps } from '../../base/steps.ts';
import { STEP_BYTES } from '../../base/steps.ts';
import { ByteRuns, viewOf } from './byte-runs.ts';
import type { Span } from './json-fields.ts';

/** Shorter Base64 counts as text, and each file counts as a text of this length. */
export const FILE_BYTES = 2_000;
/** No API has files in more nested objects than this. */
const MAX_DEPTH = 8;
/** Of names, media types and the beginning of a data URL, only this much is read. */
const MAX_LABEL_BYTES = 128;
const DATA_URL = /^data:([^,"]*);base64,/;
/** A byte that is in one of the two alphabets of Base64, or begins an escape of JSON. */
const BASE64_BYTE = /[\w+/=\\-]/;
const BASE64 = new ByteRuns([{ bytes: BASE64_BYTE, after: [BASE64_BYTE] }]);
/** The names of the fields beside a file that describe its content. */
const TYPE_NAME = /^(?:type|media_type|mime_?type)$/i;
const FORMAT_NAME = /^(?:format|file_?name)$/i;
/** The tokens of such files grow with their size. A type with escapes could be one of them. */
const TEXT_TYPE = /^ *text|[/+-](?:(?:nd)?json|xml|yaml|toml|javascript|typescript|csv|sql)\b|\\u/i;
/** A format, or the extension of a file name. Ollama's `format: json` describes the response. */
const TEXT_FORMAT = /(?:^|\.)(?:txt|[ct]sv|md|html?)$|\.(?:jsonl?|xml|ya?ml|log|sql|py|[jt]s)$/i;

const QUOTE = '"'.charCodeAt(0);
const BACKSLASH = '\\'.charCodeAt(0);
const COLON = ':'.charCodeAt(0);
const COMMA = ','.charCodeAt(0);
const OPENING_BRACE = '{'.charCodeAt(0);
const OPENING_BRACKET = '['.charCodeAt(0);
const CLOSING_BRACE = '}'.charCodeAt(0);

/** A string that consists of Base64 or of a data URL, and is not declared to be text. */
export interface EmbeddedFile {
  /** The names that lead to the string, such as `messages[].content[].source.data`. */
  readonly path: string;
  readonly bytes: number;
}

/** An object whose end has not been reached. */
interface OpenObject {
  /** The name of the current member. */
  name: string;
  /** Whether the value of the current member is an array. */
  isArray: boolean;
  /** Whether a member declares the content of the object to be text, at any depth. */
  isText: boolean;
  /** How many files had been found when the object began. */
  readonly filesBefore: number;
}

/**
 * Finds the files in a valid JSON object. The caller knows at which paths servers take files.
 *
 * @param longStrings the content of each string with more than {@link FILE_BYTES}
 */
export function* findFiles(content: Buffer, longStrings: readonly Span[]): Steps<EmbeddedFile[]> {
  const encoded = new Map<number, Span>();
  for (const string of longStrings) {
    if (yield* isEncodedFile(content, string)) encoded.set(string.start, string);
  }
  if (encoded.size === 0) return [];

  const search = new FileSearch(content, encoded);
  for (let end = STEP_BYTES; search.at < content.length; end = search.at + STEP_BYTES) {
    search.readUntil(Math.min(end, content.length));
    yield;
  }
  return search.files;
}

/** Whether a string is Base64, or the data URL of something other than text. */
function* isEncodedFile(content: Buffer, { start, end }: Span): Steps<boolean> {
  const label = content.toString('latin1', start, start + MAX_LABEL_BYTES);
  const [prefix = '', mediaType = ''] = DATA_URL.exec(label) ?? [];
  yield;
  if (TEXT_TYPE.test(mediaType)) return false;

  const bytes = viewOf(content);
  for (let at = start + prefix.length; at < end; at += STEP_BYTES) {
    const stepEnd = Math.min(at + STEP_BYTES, end);
    if (BASE64.endOf(bytes, at, stepEnd) < stepEnd) return false;
    yield;
  }
  return true;
}

/** Walks through JSON, and knows the names that lead to the current position. */
class FileSearch {
  readonly files: EmbeddedFile[] = [];
  /** The position of the next byte. */
  at = 0;
  readonly #content: Buffer;
  /** The strings that can be files, by their start. */
  readonly #encoded: ReadonlyMap<number, Span>;
  readonly #open: OpenObject[] = [];
  #isInString = false;
  /** The bounds of the last string, without its quotes. */
  #stringStart = 0;
  #stringEnd = 0;
  /** Whether a string at this position is the value of a member, and not a name. */
  #followsColon = false;

  constructor(content: Buffer, encoded: ReadonlyMap<number, Span>) {
    this.#content = content;
    this.#encoded = encoded;
  }

  /** Reads all bytes before a position. */
  readUntil(end: number): void {
    for (; this.at < end; this.at++) {
      const byte = this.#content[this.at];
      if (!this.#isInString) this.#readPunctuation(byte);
      else if (byte === BACKSLASH) this.at++;
      else if (byte === QUOTE) this.#endString();
    }
  }

  #readPunctuation(byte: number | undefined): void {
    if (byte === QUOTE) {
      this.#beginString();
    } else if (byte === COLON) {
      this.#object.name = this.#label();
      this.#object.isArray = false;
      this.#followsColon = true;
    } else if (byte === OPENING_BRACKET) {
      this.#object.isArray = true;
    } else if (byte === COMMA) {
      this.#followsColon = false;
    } else if (byte === OPENING_BRACE) {
      this.#open.push({ name: '', isArray: false, isText: false, filesBefore: this.files.length });
      this.#followsColon = false;
    } else if (byte === CLOSING_BRACE) {
      const closed = this.#open.pop();
      if (closed?.isText) this.files.length = closed.filesBefore;
    }
  }

  /** Keeps a string that is a file, and continues at its end. */
  #beginString(): void {
    this.#isInString = true;
    this.#stringStart = this.at + 1;
    const file = this.#encoded.get(this.#stringStart);
    if (file === undefined) return;

    this.at = file.end - 1;
    if (this.#open.length > MAX_DEPTH) return;
    const path = this.#open.map(({ name, isArray }) => (isArray ? `${name}[]` : name)).join('.');
    this.files.push({ path, bytes: file.end - file.start });
  }

  #endString(): void {
    this.#isInString = false;
    this.#stringEnd = this.at;

    const object = this.#object;
    if (this.#followsColon && this.#declaresText(object.name)) object.isText = true;
  }

  /** Whether the last string, as the value of a member with this name, describes text. */
  #declaresText(name: string): boolean {
    // A name with escapes could be any name.
    const isEscaped = name.includes('\\');
    if ((isEscaped || TYPE_NAME.test(name)) && TEXT_TYPE.test(this.#label())) return true;
    if (!isEscaped && !FORMAT_NAME.test(name)) return false;

    const start = Math.max(this.#stringStart, this.#stringEnd - MAX_LABEL_BYTES);
    return TEXT_FORMAT.test(this.#content.toString('latin1', start, this.#stringEnd));
  }

  /** Returns the beginning of the last string. */
  #label(): string {
    const end = Math.min(this.#stringEnd, this.#stringStart + MAX_LABEL_BYTES);
    return this.#content.toString('latin1', this.#stringStart, end);
  }

  /** The innermost open object. */
  get #object(): OpenObject {
    const object = this.#open.at(-1);
    assert(object !== undefined, 'files are searched in a text that is not a JSON object');
    return object;
  }
}
