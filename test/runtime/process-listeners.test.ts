/** The tests of a folder share a process, and Node.js warns above ten listeners for one event. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startInProcess } from '../support/instances/app.ts';

const countListeners = () =>
  Object.fromEntries(process.eventNames().map((name) => [name, process.listenerCount(name)]));

it('an instance in the test process adds no listener to the process', async () => {
  const before = countListeners();
  await using _app = await startInProcess({ routes: [{ respond: {} }] });
  assert.deepEqual(countListeners(), before);
});
