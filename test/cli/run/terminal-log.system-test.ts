/** The log of `sluice run` on a terminal. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { inTerminal } from '../../support/instances/terminal.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { eventually } from '../../support/time/eventually.ts';

const folder = temporaryFolder('terminal');

/** Returns the line that a terminal shows for one request. */
async function lineOfRequest(workers: number, format: string): Promise<string> {
  const file = join(folder, 'sluice.yaml');
  const listeners = { listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };
  writeFileSync(file, JSON.stringify({ ...listeners, workers, routes: [{ respond: {} }] }));

  const terminal = inTerminal(['run', file], 24, 80, { SLUICE_LOG_FORMAT: format });
  const find = (pattern: RegExp) => pattern.exec(terminal.output())?.[1];
  try {
    const port = await eventually('Sluice listens', () => find(/listening on \S+:(\d+),/));
    await request({ port: Number(port), path: '/orders' });
    return await eventually('the request is logged', () => find(/^(.*\/orders.*)\r/m));
  } finally {
    terminal.signal('SIGTERM');
    await terminal.stop();
  }
}

describe('the log on a terminal', () => {
  for (const workers of [1, 2]) {
    it(`is readable, with workers: ${workers}`, async () => {
      assert.match(
        await lineOfRequest(workers, ''),
        /^\d\d:\d\d:\d\d info {2}200 GET \/orders from 127\.0\.0\.1 [\d.]+ ms$/,
      );
    });
  }

  it('is JSON with the environment of the image', async () => {
    const dockerfile = readFileSync(new URL('../../../Dockerfile', import.meta.url), 'utf8');
    const format = /^ENV SLUICE_LOG_FORMAT=(\S+)$/m.exec(dockerfile)?.[1] ?? '';
    assert.equal(JSON.parse(await lineOfRequest(2, format)).path, '/orders');
  });

  it('rejects an unknown format', async () => {
    const { code, stderr } = await runSluice(['--upstream', 'http://a', '--limit', '1/1s'], {
      env: { SLUICE_LOG_FORMAT: 'xml' },
    });
    assert.equal(code, 2);
    assert.match(stderr, /^sluice: SLUICE_LOG_FORMAT: "xml" is not a format \(use json/);
  });
});
