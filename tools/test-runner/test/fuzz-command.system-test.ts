/** Tests the command `npm run fuzz`: its seeds, and its report of a failed round. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';

const FUZZ = join(import.meta.dirname, '../fuzz.ts');

/** Ends every test process at its start: successfully, except in the round with the seed 9. */
const CRASH_WITH_SEED_9 = `
  if (process.env.NODE_TEST_CONTEXT) process.exit(process.env.SLUICE_SEED === '9' ? 1 : 0);`;

it('npm run fuzz tries one seed after another, and says how to repeat the one that failed', () => {
  const { status, stdout } = spawnSync(process.execPath, [FUZZ, 'responses', '--seed', '7'], {
    env: {
      NODE_OPTIONS: `--import="data:text/javascript,${encodeURIComponent(CRASH_WITH_SEED_9)}"`,
    },
    encoding: 'utf8',
  });

  assert.equal(status, 1, stdout);
  assert.match(stdout, /response-fuzz\.test\.ts/);
  assert.match(stdout, /Repeat it with: npm run fuzz -- responses --seed 9 --seconds 0\n$/);
});
