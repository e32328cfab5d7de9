import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Turns } from '../../src/customers/turns.ts';

test('clients take turns, also after a task has failed', async () => {
  const turns = new Turns({ maxRunning: 1, maxWaiting: 100 });
  const order: string[] = [];
  const tasks = [...'aaaabbc'].map((client) =>
    turns.run(client, async () => {
      order.push(client);
      throw new Error('invalid');
    }),
  );
  await Promise.allSettled(tasks);
  assert.equal(order.join(''), 'aabcaba');
});

test('a client fills at most half of the free places, which return afterwards', async () => {
  const turns = new Turns({ maxRunning: 1, maxWaiting: 8 });
  const accepted = (client: string) =>
    Array.from({ length: 20 }, () => turns.run(client, async () => {})).filter(Boolean);

  for (let round = 0; round < 2; round++) {
    const tasks = ['a', 'b', 'c', 'd', 'e'].map(accepted);
    assert.deepEqual(
      tasks.map(({ length }) => length),
      [1 + 4, 2, 1, 1, 0],
    );
    await Promise.all(tasks.flat());
  }
});
