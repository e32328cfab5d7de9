/** Runs the commands of the README with a Node.js that reports the version 20. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { dirname } from 'node:path';
import { it } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import { ROOT } from '../support/docs/markdown.ts';

const OLD_VERSION =
  "data:text/javascript,Object.defineProperty(process,'versions',{value:{node:'20.19.0'}})";

for (const script of ['start', 'test', 'demo'] as const) {
  it(`the script ${script} prints one line with the fix if Node.js is too old`, () => {
    const { status, stdout, stderr } = spawnSync(manifest.scripts[script], {
      shell: true,
      cwd: ROOT,
      env: {
        PATH: dirname(process.execPath),
        NODE_OPTIONS: `--no-strip-types --import=${OLD_VERSION}`,
      },
      encoding: 'utf8',
    });

    assert.match(stderr, /^.*20\.19\.0 is too old.*run npm ci --ignore-scripts=false.*\n$/);
    assert.deepEqual({ status, stdout }, { status: 1, stdout: '' });
  });
}
