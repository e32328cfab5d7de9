/** The commands of the lab that the documentation shows would run. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { shownCommands, unknownFlags } from '../../../test/support/docs/commands.ts';
import { ROOT } from '../../../test/support/docs/markdown.ts';
import { runLab } from '../run-lab.ts';

describe('commands of the lab in the documentation', () => {
  const shown = shownCommands(['npm run -s lab --']);

  it('are found, and have the flags', async () => {
    const { stdout: help } = await runLab(['--help']);

    assert.ok(shown.length > 0);
    assert.match(help, /^Usage: npm run -s lab -- /);
    assert.deepEqual(
      shown.flatMap((command) => unknownFlags(command, help)),
      [],
    );
  });

  it('name example files that exist', () => {
    const files = shown.flatMap(({ words }) => words.filter((word) => word.startsWith('config/')));

    assert.deepEqual(
      files.filter((file) => !existsSync(join(ROOT, file))),
      [],
    );
  });
});
