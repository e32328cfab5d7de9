import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { memoryBudget } from '../../src/overload/memory-budget.ts';

const MIB = 1024 ** 2;

describe('the memory budget', () => {
  it('is a sixth of the available memory for counters and a third for connections', () => {
    assert.deepEqual(memoryBudget(696 * MIB, 400 * MIB), {
      counters: 100 * MIB,
      connections: 200 * MIB,
    });
  });

  it('leaves a quarter of the old space to everything else', () => {
    assert.deepEqual(memoryBudget(24_000 * MIB, 400 * MIB), {
      counters: 100 * MIB,
      connections: 200 * MIB,
    });
  });
});
