/** The tests of a folder share a process, and Node.js warns above ten listeners for one event. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startInProcess } from '../support/instances/app.ts';

const countListeners = () =>
  Object.fromEntries(process.eventNames().map((name) => [name, process.listenerCount(name)]));

it('an instance in the test process adds no listener to the process', async () => {
  const config = { routes: [{ respond: {} }] };
  // The first temporary folder of a process adds the one listener that removes all folders.
  await using _first = await startInProcess(config);

  const before = countListeners();
  await using _second = await startInProcess(config);
  assert.deepEqual(countListeners(), before);
});
