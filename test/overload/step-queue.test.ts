/** Tests that long computations alternate, and let the event loop continue. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import type { Steps } from '../../src/base/steps.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { AcceptPriority } from '../../src/overload/accept-priority.ts';
import type { Ending } from '../../src/overload/step-queue.ts';
import { StepQueue } from '../../src/overload/step-queue.ts';

/** A queue in which each step takes one millisecond, and adds its name to `ran`. */
function startQueue(t: TestContext) {
  const clock = new VirtualClock();
  const tasks: (() => void)[] = [];
  let ran = '';
  t.mock.method(clock, 'monotonic', () => ran.length);
  t.mock.method(clock, 'endOfIteration', (run: () => void) => void tasks.push(run));

  function* count(name: string): Steps<void> {
    for (let i = 0; i < 3; i++) {
      ran += name;
      yield;
    }
  }
  const priority = new AcceptPriority(clock);
  return { queue: new StepQueue(clock, priority), priority, tasks, count, ran: () => ran };
}

test('computations alternate, share the time of an iteration, and can be abandoned', (t) => {
  const { queue, tasks, count, ran } = startQueue(t);
  const abandoned = count('c');
  for (const steps of [count('a'), count('b'), abandoned]) queue.add('192.0.2.1', steps);
  tasks.shift()?.();
  assert.equal(ran(), 'abca');

  queue.remove('192.0.2.1', abandoned);
  while (tasks.length > 0) tasks.shift()?.();
  assert.equal(ran(), 'abcabab');
});

test('an address gets every second step, however many computations another one has', (t) => {
  const { queue, tasks, count, ran } = startQueue(t);
  for (const name of 'abc') queue.add('192.0.2.1', count(name));
  queue.add('192.0.2.2', count('X'));

  while (tasks.length > 0) tasks.shift()?.();
  assert.equal(ran(), 'aXbXcXabcabc');
});

test('computations pause while new connections arrive', (t) => {
  const { queue, priority, tasks, count, ran } = startQueue(t);
  queue.add('192.0.2.1', count('a'));

  priority.onAccepted();
  tasks.shift()?.();
  assert.equal(ran(), '');

  tasks.shift()?.();
  assert.equal(ran(), 'aaa');
});

test('only one computation with a heavy ending ends in an iteration', (t) => {
  const { queue, tasks } = startQueue(t);
  let ended = 0;
  function* heavy(): Steps<Ending> {
    yield;
    ended++;
    return 'heavy';
  }
  for (const steps of [heavy(), heavy()]) queue.add('192.0.2.1', steps);

  for (const expected of [1, 2]) {
    tasks.shift()?.();
    assert.equal(ended, expected);
  }
});
