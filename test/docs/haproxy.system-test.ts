/** Checks the HAProxy configuration in the documentation with HAProxy itself. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { allPages } from '../support/docs/markdown.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { requireServer } from '../support/servers/servers.ts';

const AROUND = `defaults
  mode http
  timeout connect 1s
  timeout client 1s
  timeout server 1s

frontend in
  bind 127.0.0.1:8000
  default_backend gateways

`;

it('haproxy accepts every haproxy block without warnings', () => {
  const dir = temporaryFolder('docs-haproxy');
  const shown = allPages().flatMap(({ path, blocks }) =>
    blocks
      .filter(({ info }) => info === 'haproxy')
      .map(({ text, line }) => ({ where: `${path}:${line}`, text })),
  );
  assert.ok(shown.length > 0);
  for (const { where, text } of shown) {
    const file = join(dir, 'haproxy.cfg');
    writeFileSync(file, `${AROUND}${text}\n`);
    const { status, stderr } = spawnSync(requireServer('haproxy'), ['-c', '-q', '-f', file], {
      encoding: 'utf8',
    });
    assert.deepEqual([status, stderr], [0, ''], where);
  }
});
