import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Heap } from '../../../src/limiter/waiting/heap.ts';

describe('a heap', () => {
  it('keeps its order while items change and leave, in logarithmic steps', () => {
    const count = 2_500;
    let comparisons = 0;
    const heap = new Heap<{ value: number }>((a, b) => {
      comparisons += 1;
      return a.value - b.value;
    });
    const items = Array.from({ length: count }, (_, i) => ({ value: (i * 7_919) % count }));
    for (const item of items) heap.put(item);

    for (const [i, item] of items.entries()) {
      comparisons = 0;
      item.value = (i * 104_729) % 1_000;
      if (i % 3 === 0) heap.delete(item);
      else heap.put(item);
      assert.ok(comparisons <= 3 * Math.log2(count));
    }

    const drained: number[] = [];
    for (let first = heap.first; first !== undefined; first = heap.first) {
      drained.push(first.value);
      heap.delete(first);
    }
    const kept = items.filter((_, i) => i % 3 !== 0).map(({ value }) => value);
    assert.deepEqual(
      drained,
      kept.sort((a, b) => a - b),
    );
  });
});
