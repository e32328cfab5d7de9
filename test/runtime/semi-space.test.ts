import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { semiSpaceMiB } from '../../src/runtime/semi-space.ts';

const MIB = 1024 ** 2;

describe('semiSpaceMiB', () => {
  it('raises a small default to a 64th of the memory, rounded down to a power of two', () => {
    const sizes = [256, 511, 512].map((memoryMiB) => semiSpaceMiB(1, memoryMiB * MIB));
    assert.deepEqual(sizes, [4, 4, 8]);
  });

  it('is at most 16 MiB', () => {
    assert.equal(semiSpaceMiB(64, 16_384 * MIB), 16);
    assert.equal(semiSpaceMiB(8, 2_048 * MIB), 16);
  });

  it('lowers no other default', () => {
    assert.equal(semiSpaceMiB(16, 341 * MIB), 16);
  });

  it('keeps the default of a process with less than 256 MiB', () => {
    assert.equal(semiSpaceMiB(1, 255 * MIB), 1);
  });
});
