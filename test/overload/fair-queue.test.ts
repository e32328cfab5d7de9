import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FairQueue } from '../../src/overload/fair-queue.ts';

test('clients are served in round-robin order, also after a task has failed', async () => {
  const queue = new FairQueue({ maxRunning: 1, maxWaiting: 100 });
  const order: string[] = [];
  const tasks = [...'aaaabbc'].map((client) =>
    queue.run(client, async () => {
      order.push(client);
      throw new Error('invalid');
    }),
  );
  await Promise.allSettled(tasks);
  assert.equal(order.join(''), 'aabcaba');
});

test('a client fills at most half of the free places, which return afterwards', async () => {
  const queue = new FairQueue({ maxRunning: 1, maxWaiting: 8 });
  const accepted = (client: string) =>
    Array.from({ length: 20 }, () => queue.run(client, async () => {})).filter(Boolean);

  for (let round = 0; round < 2; round++) {
    const tasks = ['a', 'b', 'c', 'd', 'e'].map(accepted);
    assert.deepEqual(
      tasks.map(({ length }) => length),
      [1 + 4, 2, 1, 1, 0],
    );
    await Promise.all(tasks.flat());
  }
});

test('an aborted task gives up its place, unless it has started', async () => {
  const queue = new FairQueue({ maxRunning: 1, maxWaiting: 4 });
  const order: string[] = [];
  const controller = new AbortController();
  const run = (name: string, signal?: AbortSignal) =>
    queue.run(name.charAt(0), async () => void order.push(name), signal);

  const tasks = ['a1', 'a2', 'a3', 'b1'].map((name) => run(name, controller.signal));
  assert.equal(run('a4'), undefined);
  controller.abort('left');
  tasks.push(run('b2', controller.signal), run('a5'), run('a6'));

  const results = await Promise.allSettled(tasks);
  assert.deepEqual(order, ['a1', 'a5', 'a6']);
  assert.equal(results.filter(({ status }) => status === 'rejected').length, 4);
});
