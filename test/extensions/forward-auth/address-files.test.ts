/** IP addresses from files, in forward auth. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcessWithForwardAuth } from '../../support/instances/app.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

async function statusOf(port: number, client: string, url: string): Promise<number> {
  const headers = { 'X-Original-Method': 'GET', 'X-Original-URL': url, 'X-Forwarded-For': client };
  return (await request({ port, path: '/v1/check', headers })).status;
}

test('a file in block applies with and without a route', async () => {
  const directory = temporaryFolder('block');
  const file = join(directory, 'block.txt');
  await writeFile(file, '203.0.113.7\n');
  await using app = await startInProcessWithForwardAuth({
    block: [{ file }],
    routes: [{ match: { path: '/api' }, respond: {} }],
  });
  const port = app.forwardAuthPort;

  for (const url of ['http://a/api', 'http://a/other']) {
    assert.equal(await statusOf(port, '203.0.113.7', url), 403, url);
    assert.equal(await statusOf(port, '203.0.113.8', url), 200, url);
  }
});

test('a trusted proxy that is in no file is not banned', async () => {
  await using app = await startInProcessWithForwardAuth({
    trustedProxies: ['203.0.113.7'],
    routes: [{ respond: {}, limits: ['trap'] }],
    limits: { trap: { match: { path: '/.env' }, deny: true, key: 'ip', ban: '1h' } },
  });
  const port = app.forwardAuthPort;

  assert.equal(await statusOf(port, '203.0.113.7', 'http://a/.env'), 403);
  assert.equal(await statusOf(port, '203.0.113.8', 'http://a/.env'), 403);

  assert.equal(await statusOf(port, '203.0.113.7', 'http://a/'), 200);
  assert.equal(await statusOf(port, '203.0.113.8', 'http://a/'), 429);
});
