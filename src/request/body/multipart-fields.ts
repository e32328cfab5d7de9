/** Reads multipart forms (RFC 7578). Rejects a form that common servers read differently. */
import { Buffer, isAscii } from 'node:buffer';
import type { Steps } from '../../base/steps.ts';
import { STEP_BYTES } from '../../base/steps.ts';
import { parameterText } from '../credential-spellings.ts';
import { MAX_CONDITION_TEXT } from './field-values.ts';
import type { FormFields } from './form-fields.ts';
import { MAX_ENCODED_BYTES } from './form-fields.ts';
import { multipartText, namesOf } from './form-text.ts';
import { MAX_NAMES } from './json-fields.ts';
import { MAX_TEXT } from './json-tokens.ts';

const CRLF = '\r\n';
const HEADER_END = CRLF + CRLF;
/** What follows the last boundary. */
const ENDINGS = ['--', `--${CRLF}`];

/** Captures the name with quotation marks, the name without them, and the file parameters. */
const DISPOSITION =
  /^content-disposition: ?form-data; ?name=(?:"([^";\\\r\n]*)"|([^\s";\\,=]*))(; ?filename.*)?$/i;
/** A second name behind the name of a file, also in the pieces of RFC 2231: `name*0=`. */
const SECOND_NAME = /\bname(?:\*\d*\*?)?\s*=/i;
const LENGTH = /^content-length: (\d+)$/i;
/** The other lines in the header of a part. Some servers decode further encodings and charsets. */
const HARMLESS_LINE = /^content-(?:transfer-encoding: (?:8bit|binary)|type: .*)$/i;
const OTHER_CHARSET = /charset\s*[*=](?!"?utf-8"?$)/i;
/**
 * The default of Apache HttpClient. Only values in ASCII are the same in these charsets and UTF-8.
 */
const ASCII_TYPE = /^content-type: text\/plain; ?charset=(?:iso-8859-1|us-ascii)$/i;
/** Where some servers end a boundary without quotation marks, which must be a token. */
const NOT_IN_TOKENS = /[()/:=?]/;

/** The parameter `boundary` of Content-Type. */
export interface Boundary {
  readonly text: string;
  readonly isQuoted: boolean;
}

/**
 * Reads a body of the type `multipart/form-data`.
 *
 * @returns false if the body is invalid or ambiguous, or has too many parts
 */
export function* readMultipart(
  content: Buffer,
  boundary: Boundary,
  fields: FormFields,
): Steps<boolean> {
  const delimiter = `--${boundary.text}`;
  if (content.toString('latin1', 0, delimiter.length) !== delimiter) return false;
  if (yield* hasShorterBoundary(content, boundary)) return false;

  let start = delimiter.length;
  for (let count = 0; count <= MAX_NAMES; count++) {
    const end = yield* find(content, delimiter, start);
    if (end === undefined) {
      const rest = content.subarray(start);
      return ENDINGS.some((ending) => rest.equals(Buffer.from(ending)));
    }
    if (!readPart(content.subarray(start, end), fields)) return false;
    start = end + delimiter.length;
    yield;
  }
  return false;
}

/** Whether a server that reads only the beginning of the boundary would find other parts. */
function* hasShorterBoundary(content: Buffer, { text, isQuoted }: Boundary): Steps<boolean> {
  const end = text.search(NOT_IN_TOKENS);
  if (isQuoted || end <= 0) return false;

  for (const next of ['\r', '\n', ' ', '\t']) {
    const found = yield* find(content, `\n--${text.slice(0, end)}${next}`, 0);
    if (found !== undefined) return true;
  }
  return false;
}

function* find(content: Buffer, text: string, from: number): Steps<number | undefined> {
  for (let at = from; at < content.length; at += STEP_BYTES) {
    const found = content.subarray(at, at + STEP_BYTES + text.length).indexOf(text);
    if (found !== -1) return at + found;
    yield;
  }
  return undefined;
}

/**
 * Adds a part to the fields.
 *
 * @param part the bytes between two boundaries
 * @returns false if the part is invalid or ambiguous
 */
function readPart(part: Buffer, fields: FormFields): boolean {
  const headerEnd = part.subarray(0, MAX_ENCODED_BYTES).indexOf(HEADER_END);
  if (headerEnd === -1) return false;

  const valueStart = headerEnd + HEADER_END.length;
  const valueEnd = part.length - CRLF.length;
  if (valueStart > valueEnd || part.toString('latin1', valueEnd) !== CRLF) return false;

  const value = part.subarray(valueStart, valueEnd);
  const [afterBoundary, ...lines] = part.toString('latin1', 0, headerEnd).split(CRLF);
  const nameBytes = afterBoundary === '' ? nameOf(lines, value.length) : undefined;
  if (nameBytes === undefined) return false;

  for (const name of namesOf(nameBytes, multipartText)) {
    // Some servers decode `=?utf-8?b?…?=` (RFC 2047).
    if (name.length > MAX_TEXT || name.includes('=?')) return false;

    // Only some servers decode percent-encoding in names.
    fields.add(name, () => textOf(value, lines), parameterText(name));
  }
  return true;
}

/** Returns the value of a part, or undefined if it is too long or depends on the charset. */
function textOf(value: Buffer, lines: readonly string[]): string | undefined {
  if (value.length > MAX_CONDITION_TEXT) return undefined;
  const isUtf8 = !lines.some((line) => ASCII_TYPE.test(line));
  return isUtf8 || isAscii(value) ? multipartText(value) : undefined;
}

/** Returns the name in the header of a part, or undefined if the header is invalid or ambiguous. */
function nameOf(lines: readonly string[], valueBytes: number): Buffer | undefined {
  const [disposition = '', ...unknown] = lines.filter((line) => !isHarmless(line, valueBytes));
  const match = DISPOSITION.exec(disposition);
  if (match === null || unknown.length > 0) return undefined;

  const [, quoted, unquoted = '', file = ''] = match;
  if (SECOND_NAME.test(file)) return undefined;
  return Buffer.from(quoted ?? unquoted, 'latin1');
}

function isHarmless(line: string, valueBytes: number): boolean {
  const length = LENGTH.exec(line);
  // Some servers end the value after this length, and others at the boundary.
  if (length !== null) return Number(length[1]) === valueBytes;
  if (ASCII_TYPE.test(line)) return true;
  return HARMLESS_LINE.test(line) && !OTHER_CHARSET.test(line);
}
