/** A blocked address gets its 403 before Sluice does expensive work for it. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import type { Fields } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { change } from './revocation-setup.ts';

const BLOCKED = '192.0.2.1';
const VISITOR = '203.0.113.1';
const LONG_PATH = `/api/${'a'.repeat(2_000)}`;
/** Only a request whose whole path is read gets a 400 for it. */
const COMPLEX_PATH = `/api/${'a'.repeat(600)}/%2e%2e%2fb`;

async function start(t: TestContext, settings: object = {}) {
  const upstream = await startUpstream(echo);
  t.after(() => upstream.close());
  const responseHeaders = { set: { 'access-control-allow-origin': '*' } };
  const app = await startInProcess({
    upstreams: { app: { servers: [upstream.url] } },
    routes: [
      { name: 'api', match: { path: '/api/*' }, upstream: 'app', responseHeaders },
      { name: 'files', match: { path: '/files/{id}/download' }, upstream: 'app' },
    ],
    trustedProxies: ['127.0.0.1'],
    block: [BLOCKED, '198.51.100.0/24', 'header:x-api-key=stolen'],
    shutdownTimeout: '10ms',
    ...settings,
  });
  t.after(() => app[Symbol.asyncDispose]());
  const get = (client: string, path: string, fields: Fields = []) =>
    request({ port: app.port, path, headers: [['X-Forwarded-For', client], ...fields] });
  return { app, get };
}

test('the path of a blocked address or network is not read to its end', async (t) => {
  const { get } = await start(t);
  assert.equal((await get(VISITOR, COMPLEX_PATH)).status, 400);
  for (const client of [BLOCKED, '198.51.100.7'])
    assert.equal((await get(client, COMPLEX_PATH)).status, 403);
});

test('the path of an address that a file blocks is not read to its end', async (t) => {
  const file = join(temporaryFolder('block'), 'block.txt');
  await writeFile(file, `${BLOCKED}\n`);
  const { get } = await start(t, { block: [{ file }] });
  assert.equal((await get(VISITOR, COMPLEX_PATH)).status, 400);
  assert.equal((await get(BLOCKED, COMPLEX_PATH)).status, 403);
});

test('the credentials in a large header of a blocked address are not read', async (t) => {
  const { get } = await start(t);
  const query = `/api/a?${Array.from({ length: 101 }, (_, i) => `key=${i}`).join('&')}`;
  assert.equal((await get(VISITOR, query)).status, 400);
  assert.equal((await get(BLOCKED, query)).status, 403);

  const aliases: Fields = [['X-Original-URL', `${COMPLEX_PATH}${'a'.repeat(600)}`]];
  assert.equal((await get(VISITOR, '/api/a', aliases)).status, 400);
  assert.equal((await get(BLOCKED, '/api/a', aliases)).status, 403);
});

test('a large request gets the same response and log line as a small one', async (t) => {
  const { app, get } = await start(t, { exempt: ['192.0.2.0/24'] });
  const small = await get(BLOCKED, '/api/a');
  const withoutDate = (fields: Fields) => fields.filter(([name]) => name !== 'Date');
  // The cut falls into each position of an escaped character.
  const escaped = Array.from(
    { length: 9 },
    (_, i) => `/api/${'a'.repeat(i)}${'%E2%82%AC'.repeat(50)}`,
  );
  for (const path of [LONG_PATH, ...escaped]) {
    const large = await get(BLOCKED, path);
    assert.deepEqual([large.status, large.text()], [403, small.text()]);
    assert.deepEqual(withoutDate(large.fields), withoutDate(small.fields));
  }

  const lines = () => logLines(app).filter(({ msg }) => msg === 'request');
  await eventually('the lines of the log', () => lines().length === 11);
  for (const { route, outcome } of lines()) assert.deepEqual([route, outcome], ['api', 'denied']);
});

test('a blocked address gets a 403 if the start of its path has no route', async (t) => {
  const { get } = await start(t);
  const path = `/files/${'a'.repeat(500)}/download`;
  assert.equal((await get(BLOCKED, path)).status, 403);
  assert.equal((await get(VISITOR, path)).status, 200);
});

test('a long target is forwarded whole before a block, and after it', async (t) => {
  const { app, get } = await start(t);
  assert.ok((await get(VISITOR, LONG_PATH)).text().includes(LONG_PATH));
  await change(app, 'PUT', `/v1/blocked/${VISITOR}`, {});
  assert.equal((await get(VISITOR, COMPLEX_PATH)).status, 403);
  await change(app, 'DELETE', `/v1/blocked/${VISITOR}`);
  assert.ok((await get(VISITOR, LONG_PATH)).text().includes(LONG_PATH));
});

test('no client has to make room for a blocked address', {
  skip: withoutSecondLoopback,
}, async (t) => {
  const server = { maxConnections: 17, maxConnectionsPerClient: 17 };
  const { app } = await start(t, { server, block: ['127.0.0.3'] });
  const send = async (from: string): Promise<string> => {
    const client = await RawClient.open(t, app.port, from);
    client.send('POST /api/a HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n');
    client.send('Expect: 100-continue\r\n\r\n');
    return await client.until((text) => text.includes('\r\n\r\n'));
  };
  for (let i = 0; i < 17; i++) await send('127.0.0.2');

  assert.match(await send('127.0.0.3'), /^HTTP\/1.1 503/);
  assert.match(await send('127.0.0.4'), /^HTTP\/1.1 100/);
});
