/** The examples of docs/reference/rules.md, through a running gateway. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parse } from 'yaml';
import { request } from '../support/clients/http.ts';
import { readPage } from '../support/docs/markdown.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const ORIGIN = 'https://app.example.com';

test('a route answers preflights, so that none reaches an application behind deny', async () => {
  const forwarded: unknown[] = [];
  await using upstream = await startUpstream(({ method }, response) => {
    forwarded.push(method);
    response.end();
  });
  const { blocks } = readPage('docs/reference/rules.md');
  const example = blocks.find(({ text }) => text.includes('method: OPTIONS'));
  assert.ok(example);
  await using app = await startInProcess({
    ...parse(example.text.replace(/\$\{PARTNER_KEY\}/, 'secret')),
    upstreams: { app: { servers: [upstream.url] } },
  });

  const headers = { origin: ORIGIN, 'access-control-request-method': 'DELETE' };
  const preflight = await request({ port: app.port, method: 'OPTIONS', headers });
  assert.equal(preflight.status, 204);
  assert.equal(preflight.header('access-control-allow-origin'), ORIGIN);
  assert.equal(
    preflight.header('access-control-allow-headers'),
    'Authorization, Content-Type, X-Api-Key',
  );

  const statusWith = async (key: string) =>
    (await request({ port: app.port, method: 'DELETE', headers: { 'x-api-key': key } })).status;
  assert.deepEqual([await statusWith('guess'), await statusWith('secret')], [403, 200]);
  assert.deepEqual(forwarded, ['DELETE']);
});
