/**
 * Divides JSON that arrives in chunks into strings, literals and single characters. It only finds
 * the bounds of each token, because most tokens of a body are never needed as a string.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { ByteRuns, viewOf } from './byte-runs.ts';

/** A `literal` is a number or a word, valid or not. Any `other` character is a token, too. */
export type TokenKind = 'string' | 'literal' | '{' | '}' | '[' | ']' | ':' | ',' | 'other';

/** The value of a string or a literal. */
export type Scalar = string | number | boolean | null;

/** Longer texts are not kept, unless a condition reads them. */
export const MAX_TEXT = 1_024;

/** A string of printable ASCII without escapes. */
const PLAIN_STRING = /^"[ !#-[\]-~]*"$/;
const INTEGER = /^(?:0|[1-9]\d*)$/;
const NOT_ASCII = /[^\0-\x7f]/;
const LITERAL = /[\w.+-]/;
const COMMA = /,/;
const SPACE = /[ \t\r\n]/;
const COMMA_BYTE = ','.charCodeAt(0);
const BACKSLASH = '\\'.charCodeAt(0);

/** The kind of token that each character of Latin-1 begins. */
const KINDS = Array.from({ length: 256 }, (_, code): TokenKind | 'space' => {
  const character = String.fromCharCode(code);
  if (character === '"') return 'string';
  if (LITERAL.test(character)) return 'literal';
  if (SPACE.test(character)) return 'space';
  return (['{', '}', '[', ']', ':', ','] as const).find((kind) => kind === character) ?? 'other';
});

/** Literals with one comma after each. White space may follow a comma, but not a literal. */
const LITERAL_LIST = new ByteRuns([
  { bytes: LITERAL, after: [LITERAL, COMMA, SPACE] },
  { bytes: COMMA, after: [LITERAL] },
  { bytes: SPACE, after: [COMMA, SPACE] },
]);

/**
 * After a list of literals of at least this size, the next piece is limited to this size. Another
 * list probably follows, and turning it into a string would take half as long as skipping it.
 */
const LONG_LIST_BYTES = 1_024;

/**
 * A cursor over the tokens of a text. It reads a chunk in pieces, usually in a single piece. For
 * each piece, call {@link begin}, then {@link next} until it returns `undefined`, and then
 * {@link keepRest}.
 */
export class JsonTokens {
  /** The position in the chunk at which the next piece begins. */
  pieceEnd = 0;
  /** The incomplete token of earlier pieces, followed by the current piece, in Latin-1. */
  #text = '';
  #chunk: Buffer | undefined = undefined;
  /** The bytes of the current chunk, once {@link skipLiterals} has needed them. */
  #view: DataView | undefined = undefined;
  /** The position in `#text` at which the current chunk begins, which can be negative. */
  #chunkStart = 0;
  #followsLongList = false;
  /** The bytes of all pieces so far. */
  #writtenBytes = 0;
  /** The bytes that were cut from the token at the start of `#text`, because it is too long. */
  #cutBytes = 0;
  /** The bounds of the current token in `#text`. */
  #start = 0;
  #end = 0;

  /** The current token. If {@link keepRest} has shortened it, only its kind is right. */
  get text(): string {
    return this.#text.slice(this.#start, this.#end);
  }

  /** The size of the current token as it was written. */
  get bytes(): number {
    return this.#end - this.#start + (this.#start === 0 ? this.#cutBytes : 0);
  }

  /** The offset after the current token, counted from the start of the first chunk. */
  get endOffset(): number {
    return this.#writtenBytes - (this.#text.length - this.#end);
  }

  /** Returns the text between two offsets of complete tokens that end in the current piece. */
  between(startOffset: number, endOffset: number): string {
    const textOffset = this.#writtenBytes - this.#text.length;
    return this.#text.slice(startOffset - textOffset, endOffset - textOffset);
  }

  /** Returns a hash of the current token. Clients can easily cause collisions. */
  hash(): number {
    const text = this.#text;
    let hash = 0;
    for (let at = this.#start; at < this.#end; at++) hash = (31 * hash + text.charCodeAt(at)) | 0;
    return hash;
  }

  /** Whether {@link text} would return this token. */
  equals(token: string): boolean {
    return token.length === this.#end - this.#start && this.#text.startsWith(token, this.#start);
  }

  /** Continues with the piece of a chunk that begins at `start`, until {@link keepRest}. */
  begin(chunk: Buffer, start: number): void {
    const isShortened = this.#followsLongList && start + LONG_LIST_BYTES < chunk.length;
    if (isShortened) this.#followsLongList = false;
    this.pieceEnd = isShortened ? start + LONG_LIST_BYTES : chunk.length;

    this.#chunkStart = this.#text.length - start;
    this.#text += chunk.toString('latin1', start, this.pieceEnd);
    this.#chunk = chunk;
    this.#writtenBytes += this.pieceEnd - start;
    this.#end = 0;
  }

  /** Moves to the next token and returns its kind, unless the piece has no more complete tokens. */
  next(): TokenKind | undefined {
    const text = this.#text;
    for (let start = this.#end; start < text.length; start++) {
      const kind = KINDS[text.charCodeAt(start)];
      if (kind === 'space') continue;

      let end: number | undefined = start + 1;
      if (kind === 'string') end = endOfString(text, start);
      else if (kind === 'literal') end = endOfLiteral(text, start);

      this.#start = start;
      if (end === undefined) return undefined;
      this.#end = end;
      return kind;
    }
    this.#start = text.length;
    return undefined;
  }

  /**
   * If the current token is a comma in a list of literals, makes {@link next} continue after the
   * last comma of the list. That comma can lie beyond the current piece.
   */
  skipLiterals(): void {
    if (this.#start === 0 || KINDS[this.#text.charCodeAt(this.#start - 1)] !== 'literal') return;

    assert(this.#chunk !== undefined, 'literals are skipped outside of a chunk');
    this.#view ??= viewOf(this.#chunk);

    const comma = this.#start - this.#chunkStart;
    let last = LITERAL_LIST.endOf(this.#view, comma, this.#chunk.length) - 1;
    while (this.#view.getUint8(last) !== COMMA_BYTE) last--;
    if (last - comma >= LONG_LIST_BYTES) this.#followsLongList = true;

    if (last < this.pieceEnd) {
      this.#start = this.#chunkStart + last;
      this.#end = this.#start + 1;
    } else this.#skipPieceUntil(last + 1);
  }

  /** Extends the piece to a position in the chunk, and leaves no token in it. */
  #skipPieceUntil(end: number): void {
    this.#writtenBytes += end - this.pieceEnd;
    this.pieceEnd = end;
    this.#text = '';
    this.#cutBytes = 0;
    this.#start = 0;
    this.#end = 0;
  }

  /**
   * Ends a piece, and returns whether it ends with an incomplete token. A token that is longer than
   * `maxLength` is replaced by a short one of its kind that is still too long.
   */
  keepRest(maxLength: number): boolean {
    const rest = this.#text.slice(this.#start);
    this.#text = rest;
    if (rest.length > maxLength) {
      const backslash = isEscaped(rest, rest.length) ? '\\' : '';
      this.#text = rest.slice(0, 1).padEnd(maxLength + 1, 'x') + backslash;
    }

    const cutEarlier = this.#start === 0 ? this.#cutBytes : 0;
    this.#cutBytes = cutEarlier + rest.length - this.#text.length;
    this.#chunk = undefined;
    this.#view = undefined;
    return rest !== '';
  }
}

/** Returns the value of a string or a literal, or `undefined` if it is invalid. */
export function parseToken(token: string): Scalar | undefined {
  if (PLAIN_STRING.test(token)) return token.slice(1, -1);
  if (INTEGER.test(token)) return Number(token);
  try {
    return JSON.parse(NOT_ASCII.test(token) ? Buffer.from(token, 'latin1').toString() : token);
  } catch {
    return undefined;
  }
}

/** Returns the position after a string, or `undefined` if the text ends in the string. */
function endOfString(text: string, start: number): number | undefined {
  let quote = text.indexOf('"', start + 1);
  while (quote !== -1 && isEscaped(text, quote)) quote = text.indexOf('"', quote + 1);
  return quote === -1 ? undefined : quote + 1;
}

/** Whether an odd number of backslashes comes before a position in a string. */
function isEscaped(text: string, position: number): boolean {
  let first = position;
  while (text.charCodeAt(first - 1) === BACKSLASH) first--;
  return (position - first) % 2 === 1;
}

/** Returns the position after a literal, or `undefined` if the next piece can continue it. */
function endOfLiteral(text: string, start: number): number | undefined {
  for (let at = start + 1; at < text.length; at++) {
    if (KINDS[text.charCodeAt(at)] !== 'literal') return at;
  }
  return undefined;
}
