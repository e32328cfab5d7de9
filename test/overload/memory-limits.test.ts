/** Tests the model with heap limits that V8 has reported in containers of several sizes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryLimits } from '../../src/overload/memory-limits.ts';

const MIB = 1024 ** 2;

/** Returns the sizes of the old space and the semi-space. All sizes are in MiB. */
function spacesOf(container: number, heap: number, options = ''): number[] {
  const facts = { availableBytes: container * MIB, heapBytes: heap * MIB, options };
  const { oldSpaceBytes, semiSpaceBytes } = memoryLimits(1, facts);
  return [oldSpaceBytes / MIB, semiSpaceBytes / MIB];
}

for (const { node, container, heap, spaces } of [
  { node: 22, container: 768, heap: 396, spaces: [384, 4] },
  { node: 22, container: 16_384, heap: 4_144, spaces: [4_096, 16] },
  { node: 24, container: 128, heap: 259, spaces: [256, 1] },
  { node: 24, container: 513, heap: 304.5, spaces: [256.5, 16] },
  { node: 24, container: 1_500, heap: 846, spaces: [750, 32] },
  { node: 24, container: 8_192, heap: 2_240, spaces: [2_048, 64] },
  { node: 26, container: 512, heap: 268, spaces: [256, 4] },
  { node: 26, container: 2_048, heap: 1_072, spaces: [1_024, 16] },
]) {
  test(`knows the defaults of Node.js ${node} in ${container} MiB`, () => {
    assert.deepEqual(spacesOf(container, heap), spaces);
  });
}

test('stays below the limit of the heap if the options do not explain it', () => {
  assert.equal(spacesOf(8_192, 300)[0], 240);
  assert.equal(spacesOf(8_192, 300, '--max-old-space-size=4096')[0], 240);
});

test('divides the memory among the processes', () => {
  assert.equal(memoryLimits(4).processBytes, memoryLimits().processBytes / 4);
});
