/** The reporter prints a failure while other tests still run, so an interrupt does not lose it. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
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

/** The reporter recognizes groups by the folder of their files. */
const FOLDERS = { 'npm test': GROUPS, 'npm run test:files': 'test' };

for (const [script, folder] of Object.entries(FOLDERS)) {
  it(`${script} prints the name and the error of a failed test immediately`, async () => {
    const project = temporaryFolder('reporter');
    mkdirSync(join(project, folder), { recursive: true });
    // The runner holds back the results of the second file until the first file has ended.
    writeFileSync(join(project, folder, 'first.mjs'), IMPORTS + NEVER_ENDS);
    writeFileSync(join(project, folder, 'second.mjs'), IMPORTS + FAILS);

    const flags = ['--test', '--test-concurrency=2', `--test-reporter=${REPORTER}`];
    const runner = spawn(process.execPath, [...flags, `${folder}/*.mjs`], {
      cwd: project,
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
