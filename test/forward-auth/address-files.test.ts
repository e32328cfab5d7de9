/** IP addresses from files, in forward auth. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { startAppWithForwardAuth } from '../support/app.ts';
import { request } from '../support/http.ts';

test('a file in block applies with and without a route', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'sluice-block-'));
  t.after(() => rm(directory, { recursive: true }));
  const file = join(directory, 'block.txt');
  await writeFile(file, '203.0.113.7\n');
  await using app = await startAppWithForwardAuth({
    block: [{ file }],
    routes: [{ match: { path: '/api' }, respond: {} }],
  });
  const statusOf = async (client: string, url: string): Promise<number> => {
    const headers = {
      'X-Original-Method': 'GET',
      'X-Original-URL': url,
      'X-Forwarded-For': client,
    };
    return (await request({ port: app.forwardAuthPort, path: '/v1/check', headers })).status;
  };

  for (const url of ['http://a/api', 'http://a/other']) {
    assert.equal(await statusOf('203.0.113.7', url), 403, url);
    assert.equal(await statusOf('203.0.113.8', url), 200, url);
  }
});
