/** The charts in docs/ are the output of the lab. main.long-test.ts notices an outdated table. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { ROOT } from '../../../test/support/docs/markdown.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';

const IMAGE = 'docs/images/sharing-strategies.svg';

it('the documentation shows what the lab draws', async () => {
  const copy = temporaryFolder('lab-docs');
  cpSync(join(ROOT, 'docs'), join(copy, 'docs'), { recursive: true });

  // Without its charts, the copy can equal the original only if they are generated again.
  rmSync(join(copy, IMAGE));

  const script = join(ROOT, 'tools/lab/update-docs.ts');
  await promisify(execFile)(process.execPath, [script, '--only-charts'], { cwd: copy });

  const generated = readFileSync(join(copy, IMAGE), 'utf8');
  const committed = readFileSync(join(ROOT, IMAGE), 'utf8');
  assert.equal(
    committed,
    generated,
    `${IMAGE} is outdated: run \`npx node tools/lab/update-docs.ts\``,
  );
});
