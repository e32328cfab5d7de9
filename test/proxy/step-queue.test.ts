/** Tests that long computations take turns, and let the event loop continue. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Steps } from '../../src/core/steps.ts';
import { VirtualClock } from '../../src/core/virtual-clock.ts';
import { StepQueue } from '../../src/proxy/step-queue.ts';

test('computations take turns, share the time of a turn, and can be abandoned', (t) => {
  const clock = new VirtualClock();
  const turns: (() => void)[] = [];
  let ran = '';
  // Each step takes one millisecond.
  t.mock.method(clock, 'monotonic', () => ran.length);
  t.mock.method(clock, 'endOfTurn', (run: () => void) => void turns.push(run));
  function* count(name: string): Steps<void> {
    for (let i = 0; i < 3; i++) {
      ran += name;
      yield;
    }
  }

  const queue = new StepQueue(clock);
  const abandoned = count('c');
  for (const steps of [count('a'), count('b'), abandoned]) queue.add(steps);
  turns.shift()?.();
  assert.equal(ran, 'abca');

  queue.remove(abandoned);
  while (turns.length > 0) turns.shift()?.();
  assert.equal(ran, 'abcabab');
});
