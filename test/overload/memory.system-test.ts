/** An instance in a small container, whose memory clients fill. */
import { describe, it } from 'node:test';
import { noMemoryLimit } from '../support/machine/memory-limit.ts';
import {
  assertServesWithFullMemory,
  fillBuffers,
  fillStreams,
  fillUploads,
} from './full-memory.ts';

describe('with all memory for clients in use', { skip: noMemoryLimit ?? false }, () => {
  for (const [traffic, fill] of [
    ['HTTP/1.1', fillBuffers],
    ['HTTP/2', fillStreams],
    ['stalled gRPC uploads', fillUploads],
  ] as const) {
    it(`an instance with 192 MiB serves other clients, with ${traffic}`, async () => {
      await assertServesWithFullMemory(192, 120_000, fill);
    });
  }
});
