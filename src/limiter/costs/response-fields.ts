/**
 * Reads numbers from response bodies while they stream. Each number is read at its path in the
 * JSON, because a search for its name would also find text of the model or the client.
 */
import { Buffer } from 'node:buffer';
import type { Transform } from 'node:stream';
import zlib from 'node:zlib';
import { fieldValue } from '../../core/http.ts';
import { JsonFields } from '../../request/json-fields.ts';
import { MAX_COST } from '../request-cost.ts';

const DECODERS = new Map<string, (() => Transform) | undefined>([
  ['gzip', zlib.createGunzip],
  ['deflate', zlib.createInflate],
  ['br', zlib.createBrotliDecompress],
  // Missing in Node.js before 22.15.
  ['zstd', zlib.createZstdDecompress],
]);
/** Most compressed bytes that wait. Upstreams are rarely faster than decompression. */
const MAX_WAITING = 8_388_608;

/**
 * Reads amounts from the body of a response as it passes, in bounded memory: from a JSON object, or
 * from those in server-sent events. Of several objects, the last one with a value counts.
 */
export class ResponseFields {
  readonly #paths: readonly string[];
  readonly #names: readonly string[];
  readonly #json: JsonFields;
  readonly #amounts = new Map<string, number>();
  readonly #decoder: Transform | undefined;

  /** @param header of the response, flat */
  constructor(paths: readonly string[], header: readonly string[]) {
    this.#paths = paths;
    this.#names = [...new Set(paths.map((path) => path.slice(path.lastIndexOf('.') + 1)))];
    this.#json = new JsonFields(paths, () => this.#keep());
    const coding = fieldValue(header, 'content-encoding')?.toLowerCase() ?? '';
    this.#decoder = DECODERS.get(coding)?.();
    // What cannot be decompressed has no readable amounts.
    this.#decoder?.on('data', (chunk: Buffer) => this.#read(chunk)).on('error', () => {});
  }

  write(chunk: Buffer): void {
    const decoder = this.#decoder;
    if (decoder === undefined) this.#read(chunk);
    else if (decoder.writableLength > MAX_WAITING) decoder.destroy();
    else if (!decoder.destroyed) decoder.write(Buffer.from(chunk));
  }

  /** Calls `done` when everything has been read: at once, unless the response is compressed. */
  end(done: () => void): void {
    const decoder = this.#decoder;
    if (decoder === undefined || decoder.destroyed) done();
    else decoder.once('close', done).end();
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
      const { value, values, arrays } = this.#json.field(path);
      const isAmount = typeof value === 'number' && value >= 0 && value <= MAX_COST;
      if (isAmount && values === 1 && arrays === 0) this.#amounts.set(path, value);
    }
  }
}
