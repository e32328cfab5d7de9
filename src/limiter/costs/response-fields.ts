/**
 * Reads numbers from response bodies while they stream. Each number is read at its path in the
 * JSON, because a search for its name would also find text of the model or the client.
 */

import type { Buffer } from 'node:buffer';
import type { ErrorLog } from '../../base/logger.ts';
import { JsonFields } from '../../request/body/json-fields.ts';
import { jsonPathsOf } from '../../request/body/json-paths.ts';
import { MAX_COST } from '../demands/request-cost.ts';
import { Decompressor } from './decompressor.ts';

/** Returns the field at a path if it is a single number from 0 to {@link MAX_COST}. */
export function amountAt(json: JsonFields, path: string): number | undefined {
  const { value, values, arrays } = json.field(path);
  const isAmount = typeof value === 'number' && value >= 0 && value <= MAX_COST;
  return isAmount && values === 1 && arrays === 0 ? value : undefined;
}

/**
 * Reads amounts from the body of a response as it passes, in bounded memory: from a JSON object, or
 * from those in server-sent events. Of several objects, the last one with a value counts.
 */
export class ResponseFields {
  readonly #paths: readonly string[];
  readonly #names: readonly string[];
  readonly #json: JsonFields;
  readonly #amounts = new Map<string, number>();
  readonly #decompressor: Decompressor;

  /** @param header of the response, flat */
  constructor(paths: readonly string[], header: readonly string[], errors: ErrorLog) {
    this.#paths = paths;
    this.#names = [...new Set(paths.map((path) => path.slice(path.lastIndexOf('.') + 1)))];
    this.#json = new JsonFields(jsonPathsOf(paths), () => this.#keep());
    this.#decompressor = new Decompressor(header, (chunk) => this.#read(chunk), errors);
  }

  write(chunk: Buffer): void {
    this.#decompressor.write(chunk);
  }

  /** Calls `done` when everything has been read: at once, unless the response is compressed. */
  end(done: () => void): void {
    this.#decompressor.end(() => done());
  }

  /**
   * Returns the amount at a path, or `undefined` if it is missing or is not a number from 0 to
   * {@link MAX_COST}.
   */
  get(path: string): number | undefined {
    return this.#amounts.get(path);
  }

  #read(chunk: Buffer): void {
    // Most events of a stream have none of the fields.
    const isWhole =
      this.#json.state === 'start' && chunk.toString('latin1', chunk.length - 2) === '\n\n';
    if (!isWhole || this.#names.some((name) => chunk.includes(name))) this.#json.write(chunk);
  }

  #keep(): void {
    for (const path of this.#paths) {
      const amount = amountAt(this.#json, path);
      if (amount !== undefined) this.#amounts.set(path, amount);
    }
  }
}
