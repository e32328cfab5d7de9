/** Checks the workflows of GitHub Actions. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { globSync } from 'node:fs';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { requireServer } from '../../../test/support/servers/servers.ts';

it('the workflows on GitHub are valid', () => {
  const cwd = fileURLToPath(new URL('../../..', import.meta.url));
  const files = globSync('.github/workflows/*', { cwd });
  const { status, stdout } = spawnSync(requireServer('actionlint'), files, {
    cwd,
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout);
});
