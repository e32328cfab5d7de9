/** The reporter prints a failure while other tests still run, so an interrupt does not lose it. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { eventually } from '../../../test/support/time/eventually.ts';
import { GROUPS } from '../groups.ts';

const REPORTER = join(import.meta.dirname, '../reporter.ts');

const IMPORTS = `import { describe, it } from 'node:test';`;
const NEVER_ENDS = `it('never ends', () => new Promise(() => setInterval(() => {}, 100)));`;
const FAILS = `
  describe('a suite', () => {
    it('is unfinished', { todo: true }, () => { throw new Error('expected'); });
    describe('an inner suite', () => {
      it('a bad test', () => { throw new Error('wrong'); });
    });
    ${NEVER_ENDS}
  });
`;

/** The reporter recognizes `npm test` by the folder of its files. */
const FOLDERS = { 'npm test': GROUPS, 'npm run test:system': 'test' };

for (const [script, folder] of Object.entries(FOLDERS)) {
  it(`${script} prints the name and the error of a failed test immediately`, async () => {
    using project = mkdtempDisposableSync(join(tmpdir(), 'sluice-reporter-'));
    mkdirSync(join(project.path, folder), { recursive: true });
    // The runner holds back the results of the second file until the first file has ended.
    writeFileSync(join(project.path, folder, 'first.mjs'), IMPORTS + NEVER_ENDS);
    writeFileSync(join(project.path, folder, 'second.mjs'), IMPORTS + FAILS);

    const flags = ['--test', '--test-concurrency=2', `--test-reporter=${REPORTER}`];
    const runner = spawn(process.execPath, [...flags, `${folder}/*.mjs`], {
      cwd: project.path,
      env: {},
    });
    const closed = once(runner, 'close');
    let output = '';
    runner.stdout.setEncoding('utf8').on('data', (chunk) => {
      output += chunk;
    });

    try {
      await eventually('the failure is printed', () => output.includes('Error: wrong'));
      assert.match(output, /^✖ a bad test\n +Error: wrong\n +at .*second\.mjs:\d+/);
    } finally {
      runner.kill('SIGINT');
      await closed;
    }
  });
}
