/** Copies one value out of JSON that arrives in chunks, without its white space. */
import { detached } from '../../base/text/detached.ts';
import type { JsonTokens } from './json-tokens.ts';
import { MAX_TEXT } from './json-tokens.ts';

/** Bounds the memory for one value. */
const MAX_LENGTH = 65_536;

/** A value whose tokens are being copied. Adjacent tokens are copied together. */
export class WatchedValue {
  readonly path: string;
  /** The number of objects and arrays around the value. */
  readonly depth: number;
  #json = '';
  /** The offsets of the adjacent tokens that have been added, but are not in `#json` yet. */
  #start = 0;
  #end = 0;

  constructor(path: string, depth: number) {
    this.path = path;
    this.depth = depth;
  }

  /** Adds the current token. A token that is longer than {@link MAX_TEXT} becomes `""`. */
  add(tokens: JsonTokens): void {
    const { bytes, endOffset } = tokens;
    if (bytes > MAX_TEXT) {
      this.flush(tokens);
      this.#append('""');
      return;
    }

    if (endOffset - bytes !== this.#end) {
      this.flush(tokens);
      this.#start = endOffset - bytes;
    }
    this.#end = endOffset;
  }

  /** Copies the tokens that have been added. Call it before their piece ends. */
  flush(tokens: JsonTokens): void {
    this.#append(tokens.between(this.#start, this.#end));
    this.#start = this.#end;
  }

  /** Returns the complete value, or `undefined` if it is too long. */
  finish(tokens: JsonTokens): string | undefined {
    this.flush(tokens);
    return this.#json.length <= MAX_LENGTH ? detached(this.#json) : undefined;
  }

  #append(text: string): void {
    if (this.#json.length <= MAX_LENGTH) this.#json += text;
  }
}
