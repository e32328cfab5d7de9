/** Tests the measurement with the real V8. `load-shedder.test.ts` tests what follows from it. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { test } from 'node:test';
import { systemClock } from '../../src/core/clock.ts';
import { availableMemory } from '../../src/overload/memory-budget.ts';
import { processMemory } from '../../src/overload/memory-gauge.ts';

const MIB = 1024 ** 2;

/** Returns the memory of this process, as if its part of the container were 256 MiB. */
const smallMemory = () => processMemory(systemClock, availableMemory() / (256 * MIB));

test('buffers count until a collection has freed them', () => {
  const memory = smallMemory();
  const totalShare = (): number => {
    memory.collect('major');
    return memory.shares()[1] ?? assert.fail();
  };
  const before = totalShare();
  const buffers = [Buffer.alloc(80 * MIB)];
  assert.ok(totalShare() > before + 0.3);
  buffers.pop();
  assert.ok(totalShare() < before + 0.1);
});

test('the pages of freed objects do not stay resident when resident memory is scarce', () => {
  const memory = smallMemory();
  const residentShare = (): number => {
    memory.collect('minor');
    return memory.shares()[2] ?? assert.fail();
  };
  const objects: number[][][] = [];
  while (residentShare() < 1.5) objects.push(Array.from({ length: 100_000 }, (_, i) => [i]));
  objects.length = 0;
  memory.collect('major');
  assert.ok(residentShare() < 1);
});
