/** Keeps received bytes until they can be processed or passed on. */
import { Buffer } from 'node:buffer';

const BLOCK_BYTES = 16_384;

/** Copies of received parts. Small parts share a block, because each Buffer costs 100 bytes. */
export class HeldBytes {
  readonly #blocks: Buffer[] = [];
  /** Bytes used of the last block. */
  #used = 0;
  size = 0;

  push(chunk: Buffer): void {
    let last = this.#blocks.at(-1);
    if (last === undefined || last.length - this.#used < chunk.length) {
      if (last !== undefined) this.#blocks[this.#blocks.length - 1] = last.subarray(0, this.#used);
      last = Buffer.allocUnsafeSlow(Math.max(chunk.length, Math.min(this.size, BLOCK_BYTES)));
      this.#blocks.push(last);
      this.#used = 0;
    }
    this.#used += chunk.copy(last, this.#used);
    this.size += chunk.length;
  }

  shift(): Buffer | undefined {
    const block = this.#blocks.shift();
    if (block === undefined) return undefined;
    const chunk = this.#blocks.length === 0 ? block.subarray(0, this.#used) : block;
    this.size -= chunk.length;
    return chunk;
  }

  takeAll(): Buffer {
    const blocks: Buffer[] = [];
    for (let block = this.shift(); block !== undefined; block = this.shift()) blocks.push(block);
    return Buffer.concat(blocks);
  }
}
