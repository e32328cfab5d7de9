/** Sends and checks bodies of random bytes. Both ends derive the bytes from a short description. */
import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

/** The data of one direction of a transfer, and the pace of its two ends. */
export interface Body {
  /** Selects the content, so that bytes of another transfer do not pass as correct. */
  readonly offset: number;
  readonly size: number;
  /** Whether the header announces the size. */
  readonly hasLength: boolean;
  /** The number of writes into which the sender divides the body. */
  readonly writes: number;
  readonly isSenderSlow: boolean;
  readonly isReaderSlow: boolean;
}

export const MAX_BODY_BYTES = 12 * 1024 ** 2;
export const MAX_OFFSET = 1024 ** 2;
const PAUSE_MS = 5;
/** A slow reader pauses after this many bytes, so that the buffers in front of it fill up. */
const BYTES_PER_PAUSE = 65_536;

/** The key stream of a cipher, which is the same in each run and does not repeat itself. */
const NOISE = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(
  Buffer.alloc(MAX_OFFSET + MAX_BODY_BYTES),
);

function bytesOf({ offset, size }: Body): Buffer {
  return NOISE.subarray(offset, offset + size);
}

/** Writes the body with backpressure, and leaves `output` open. */
export async function writeBody(output: Writable, body: Body): Promise<void> {
  const bytes = bytesOf(body);
  const step = Math.ceil(body.size / body.writes);
  for (let sent = 0; sent < body.size; sent += step) {
    const hasRoom = output.write(bytes.subarray(sent, sent + step));
    if (sent + step >= body.size) return;
    if (!hasRoom) await once(output, 'drain');
    if (body.isSenderSlow) await sleep(PAUSE_MS);
  }
}

/**
 * Reads `input` to its end, and rejects unless it contains exactly the body.
 *
 * @param onLastByte is called when all bytes have arrived, which can be before the end
 */
export async function receive(input: Readable, body: Body, onLastByte = () => {}): Promise<void> {
  const bytes = bytesOf(body);
  let received = 0;
  let pauses = 0;
  if (body.size === 0) onLastByte();
  // By default, the loop would also close the other direction of a tunnel.
  for await (const chunk of input.iterator({ destroyOnReturn: false })) {
    const expected = bytes.subarray(received, received + chunk.length);
    assert.ok(expected.equals(chunk), `wrong data after ${received} of ${body.size} bytes`);
    received += chunk.length;
    if (received === body.size) onLastByte();
    for (; body.isReaderSlow && pauses * BYTES_PER_PAUSE < received; pauses++)
      await sleep(PAUSE_MS);
  }
  assert.ok(received === body.size, `only ${received} of ${body.size} bytes have arrived`);
}
