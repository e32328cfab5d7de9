/**
 * Tests the measurement with the real V8. `load-shedder.test.ts` tests what follows from it.
 *
 * @ownProcess It measures the memory of the process.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { systemClock } from '../../src/base/clock.ts';
import { processMemory } from '../../src/overload/memory-gauge.ts';
import { memoryLimits } from '../../src/overload/memory-limits.ts';

const MIB = 1024 ** 2;

/** Returns the memory of this process, as if its part of the container were 256 MiB. */
const smallMemory = () =>
  processMemory(systemClock, { ...memoryLimits(), processBytes: 256 * MIB });

const OLD_SPACE_MIB = 96;

/** Returns the share of a real old space that is in use when all requests are refused. */
async function shareAfterBurst(shareAtStart: number): Promise<number> {
  const { stdout } = await promisify(execFile)(process.execPath, [
    `--max-old-space-size=${OLD_SPACE_MIB}`,
    join(import.meta.dirname, 'fill-heap.ts'),
    String(OLD_SPACE_MIB),
    String(shareAtStart),
  ]);
  return Number(stdout);
}

for (const { atStart, from, to } of [
  { atStart: 0, from: 0.8, to: 0.88 },
  { atStart: 0.5, from: 0.8, to: 0.88 },
  { atStart: 0.8, from: 0.86, to: 0.92 },
]) {
  test(`a burst is stopped in a real heap of which ${atStart} is in use at the start`, async () => {
    const share = await shareAfterBurst(atStart);
    assert.ok(share > from && share < to, `${share} is in use`);
  });
}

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
