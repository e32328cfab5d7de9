/** Checks that the V8 of this version of Node.js obeys the option in a running process. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it } from 'node:test';

/** Keeps about 80 MB, so that V8's minimum step of a few MiB does not decide the growth. */
const PROGRAM = `
  import { setHeapGrowth } from '${import.meta.resolve('../../src/runtime/heap-growth.ts')}';
  globalThis.kept = new Array(10_000_000).fill(0);
  setHeapGrowth(1);
  gc();`;

const NEXT_COLLECTION = /\[HeapController\] Limit: old size: (\d+) KB, new limit: (\d+) KB/g;

/** Returns the factor by which the heap may grow until V8 starts the next full collection. */
function growthWith(...options: readonly string[]): string {
  const heap = ['--max-old-space-size=512', '--max-semi-space-size=1'];
  const tracing = ['--expose-gc', '--trace-gc-verbose'];
  const args = [...heap, ...tracing, ...options, '--input-type=module', '--eval', PROGRAM];
  const trace = execFileSync(process.execPath, args, { encoding: 'utf8', env: {} });
  const [, size, limit] = [...trace.matchAll(NEXT_COLLECTION)].at(-1) ?? assert.fail(trace);
  return (Number(limit) / Number(size)).toFixed(1);
}

it('the heap may double between two full collections', () => {
  assert.equal(growthWith(), '2.0');
});

it('a growth on the command line of Node.js wins', () => {
  assert.equal(growthWith('--heap_growing_percent=30'), '1.3');
});
