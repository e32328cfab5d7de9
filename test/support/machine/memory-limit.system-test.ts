/** The control groups in which tests and benchmarks run a gateway. */
import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { spawnOwned } from './child.ts';
import { limitMemory, noMemoryLimit } from './memory-limit.ts';

it('a group is removed after its last process has ended', { skip: noMemoryLimit }, async () => {
  await using cleanup = new AsyncDisposableStack();
  const memory = cleanup.use(limitMemory(64 * 1024 ** 2));
  const child = spawnOwned('/bin/cat', [], { stdio: 'pipe' });
  writeFileSync(memory.processes, String(child.pid));

  const removed = cleanup.disposeAsync();
  child.stdin?.end();
  await removed;

  assert.equal(existsSync(memory.processes), false);
});
