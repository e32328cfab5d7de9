/** Repeats a test of memory.system-test.ts with the memory limit of the Helm chart. */
import { describe, it } from 'node:test';
import { noMemoryLimit } from '../support/machine/memory-limit.ts';
import { assertServesWithFullMemory, fillBuffers } from './full-memory.ts';

describe('with all memory for clients in use', { skip: noMemoryLimit ?? false }, () => {
  it('an instance with 512 MiB serves other clients, with HTTP/1.1', async () => {
    await assertServesWithFullMemory(512, 480_000, fillBuffers);
  });
});
