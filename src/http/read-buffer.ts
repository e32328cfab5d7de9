/** The buffer that sockets are read into, and functions that copy and free received bytes. */
import { Buffer } from 'node:buffer';
import type { Steps } from '../base/steps.ts';

/** Size of the buffers for reading from upstreams: a response of 64 KiB fits with its header. */
export const READ_BYTES = 73_728;
/**
 * Read buffer of all client connections without TLS, and of all upstream connections that have not
 * had a large response yet, so that thousands of idle connections need no buffers of their own. The
 * next read of any connection overwrites it, so copy data before an asynchronous write.
 */
export const SHARED_READ_BUFFER = Buffer.allocUnsafeSlow(READ_BYTES);

/** Heap bytes of a buffer with memory of its own, without its content. */
export const BUFFER_OBJECT_BYTES = 200;

/** A copy in a buffer of its own. `Buffer.from` would keep 64 KiB in memory for a few bytes. */
export function ownCopy(bytes: Buffer): Buffer {
  return Buffer.from(new Uint8Array(bytes).buffer);
}

/** Joins chunks in a buffer of their own, for the same reason as {@link ownCopy}. */
export function ownConcat(chunks: readonly Buffer[]): Buffer {
  let length = 0;
  for (const chunk of chunks) length += chunk.length;

  const joined = Buffer.allocUnsafeSlow(length);
  let at = 0;
  for (const chunk of chunks) {
    joined.set(chunk, at);
    at += chunk.length;
  }
  return joined;
}

/** Copying this much into new memory takes less than a millisecond, and 32 MiB take 20 ms. */
export const COPY_STEP_BYTES = 1_048_576;

/** Like {@link ownConcat}, but in steps. The chunks must not change meanwhile. */
export function* concatInSteps(chunks: readonly Buffer[]): Steps<Buffer> {
  const joined = Buffer.allocUnsafeSlow(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    for (let start = 0; start < chunk.length; start += COPY_STEP_BYTES) {
      at += chunk.copy(joined, at, start, start + COPY_STEP_BYTES);
      yield;
    }
  }
  return joined;
}

/** Freeing a smaller chunk takes longer than its garbage collection. */
const FREED_BYTES = 16_384;

/**
 * Frees the memory of received bytes that are not needed any more, so that the next read uses it
 * again. Garbage collection would take a third of the CPU time of large requests.
 *
 * Only a chunk that fills most of its buffer, up to the end, is freed: then the next request does
 * not begin in this buffer, and no other chunk is in it, because `ClientRequest.data` copies
 * smaller ones. In a tunnel, each chunk is a whole read.
 */
export function freeChunk({ buffer, byteOffset, length }: Buffer): void {
  const isAlone = length > buffer.byteLength / 2 && byteOffset + length === buffer.byteLength;
  if (length >= FREED_BYTES && isAlone && buffer instanceof ArrayBuffer) buffer.transfer(0);
}
