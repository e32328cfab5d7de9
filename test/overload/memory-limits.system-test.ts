/** Compares the model of the memory with the real V8, for the options that users set. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

const MODEL = import.meta.resolve('../../src/overload/memory-limits.ts');
const PRINT_MODEL = `import('${MODEL}')
  .then((m) => console.log('%d', m.memoryLimits().oldSpaceBytes))`;
const PRINT_HEAP = "console.log('%d', v8.getHeapStatistics().heap_size_limit)";
const PERCENTAGE = '--max-old-space-size-percentage';

/** Runs a script that prints a number of bytes, and returns the number in MiB. */
function mebibytesFrom(script: string, variable: string, flags: readonly string[]): number {
  const env = { NODE_OPTIONS: variable };
  return Number(execFileSync(process.execPath, [...flags, '--eval', script], { env })) / 1024 ** 2;
}

for (const [variable = '', ...flags] of [
  [''],
  ['--max-old-space-size=96'],
  ['--max-old-space-size=500 --max-old-space-size=200'],
  ['--max-old-space-size=500', '--max_old_space_size=200'],
  ['--max-semi-space-size=16'],
  ['--max-semi-space-size=32', '--max-old-space-size=96'],
  [`${PERCENTAGE}=12.5`, '--max-old-space-size=96'],
  ['', PERCENTAGE, '50'],
]) {
  const options = [variable, ...flags].join(' ').trim();
  const skip = options.includes(PERCENTAGE) && !process.allowedNodeEnvironmentFlags.has(PERCENTAGE);
  test(`the model knows the old space with ${options || 'no options'}`, { skip }, () => {
    // With three semi-spaces of 1 MiB, the limit of the heap reveals the old space.
    const real = mebibytesFrom(PRINT_HEAP, variable, [...flags, '--max-semi-space-size=1']) - 3;
    const modeled = mebibytesFrom(PRINT_MODEL, variable, flags);
    assert.ok(Math.abs(modeled - real) < 2, `${modeled} MiB instead of ${real} MiB`);
  });
}
