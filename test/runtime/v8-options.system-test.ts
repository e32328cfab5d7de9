/** Checks that the V8 of this version of Node.js obeys the options in a running process. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it } from 'node:test';

const MODULE = import.meta.resolve('../../src/runtime/v8-options.ts');

/** Keeps about 80 MB, so that V8's minimum step of a few MiB does not decide the growth. */
const PROGRAM = `
  import { setV8Options } from '${MODULE}';
  globalThis.kept = new Array(10_000_000).fill(0);
  setV8Options(1);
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

/** Keeps all objects from one place in the code, like a backlog, and then creates one more. */
const BACKLOG = `
  import { setV8Options } from '${MODULE}';
  setV8Options(1);
  const create = (id) => ({ id, isDone: false });
  globalThis.backlog = Array.from({ length: 1_000_000 }, (_, id) => create(id));
  gc({ type: 'minor' });
  process.stdout.write(%InYoungGeneration(create(0)) ? 'young' : 'old');`;

/** Returns the generation in which V8 creates an object after the backlog. */
function generationWith(...options: readonly string[]): string {
  // Only optimized code pretenures, so the result must not depend on the compiler's thread.
  const fixed = ['--max-semi-space-size=1', '--no-concurrent-recompilation'];
  const probing = ['--expose-gc', '--allow-natives-syntax'];
  const args = [...fixed, ...probing, ...options, '--input-type=module', '--eval', BACKLOG];
  return execFileSync(process.execPath, args, { encoding: 'utf8', env: {} });
}

it('new objects start in the young generation, even after a backlog', () => {
  assert.equal(generationWith(), 'young');
  assert.equal(generationWith('--heap-growing-percent=30'), 'young');
});

it('pretenuring on the command line of Node.js wins', () => {
  assert.equal(generationWith('--allocation_site_pretenuring'), 'old');
});

/** Optimizes a function that calls 50 others, which together exceed the default budget. */
const MANY_CALLS = `
  import { setV8Options } from '${MODULE}';
  setV8Options(1);
  const steps = Array.from({ length: 50 }, (_, i) => \`step\${i}\`);
  const bodies = steps.map((step) => \`const \${step} = (n) => n\${' * 3 % 7'.repeat(8)};\`);
  const calls = steps.map((step) => \`\${step}(n)\`).join(' + ');
  const all = new Function(\`\${bodies.join('')} return (n) => \${calls};\`)();
  %PrepareFunctionForOptimization(all);
  for (let i = 0; i < 100; i++) all(i);
  %OptimizeFunctionOnNextCall(all);
  all(1);`;

/** Returns the number of calls that V8 inlines. */
function inlinedCallsWith(...options: readonly string[]): number {
  const probing = ['--allow-natives-syntax', '--trace-turbo-inlining', '--no-maglev'];
  const fixed = ['--no-concurrent-recompilation'];
  const args = [...probing, ...fixed, ...options, '--input-type=module', '--eval', MANY_CALLS];
  const trace = execFileSync(process.execPath, args, { encoding: 'utf8', env: {}, maxBuffer: 1e8 });
  return new Set(trace.match(/(?<=^Inlining .*)step\d+(?=.* into )/gm)).size;
}

it('the compiler inlines more calls, unless the command line of Node.js has a budget', () => {
  assert.equal(inlinedCallsWith(), 50);
  const usual = inlinedCallsWith('--max-inlined-bytecode-size-cumulative=920');
  assert.ok(usual < 30, `${usual} calls`);
});
