/** The upstream, the client and the access log get the same ID of a request. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Reply } from '../support/clients/http.ts';
import { HttpConnection, request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
const TRUSTING = { trustedProxies: ['127.0.0.1/32'] };

/** Responds with all IDs that it has received. The path `/own` sends an ID of its own. */
function startEcho(): Promise<Upstream> {
  return startUpstream(({ url, headers }, response) => {
    if (url === '/own') response.setHeader('X-Request-Id', 'of-upstream');
    const ids = Object.entries(headers).filter(([name]) => /request.id/.test(name));
    response.end(ids.map(([, value]) => value).join());
  });
}

function startWithIds(upstream: Upstream, settings: object = {}): Promise<RunningApp> {
  return startInProcess({
    requestIdHeader: 'X-Request-Id',
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ match: { path: '/once' }, upstream: 'app', limits: ['once'] }, { upstream: 'app' }],
    limits: { once: { key: 'ip', rate: '1/1h' } },
    ...settings,
  });
}

function idOf(reply: Reply): string {
  return String(reply.header('x-request-id'));
}

async function lineWith(app: RunningApp, field: string, value: string) {
  const find = () => logLines(app).find((line) => line[field] === value);
  await eventually(`a line has the ${field} ${value}`, () => find() !== undefined);
  return find() ?? {};
}

it('replaces the ID of a client, however the client spells or hides the header', async () => {
  await using upstream = await startEcho();
  await using app = await startWithIds(upstream);
  const headers = { 'X-Request-Id': 'a', X_Request_Id: 'b', Connection: 'x-request-id' };
  const reply = await request({ port: app.port, headers: { ...headers, Host: 'Shop.test:80' } });

  assert.match(idOf(reply), UUID);
  assert.equal(reply.text(), idOf(reply));
  assert.equal((await lineWith(app, 'requestId', idOf(reply)))['host'], 'shop.test');
});

it('keeps only a valid ID of a trusted proxy', async () => {
  await using upstream = await startEcho();
  await using app = await startWithIds(upstream, TRUSTING);
  const send = (...ids: string[]) =>
    request({ port: app.port, headers: ids.map((id) => ['X-Request-Id', id] as const) });

  for (const id of ['Root=1-a_b.c:D', 'a'.repeat(128)]) {
    const reply = await send(id);
    assert.deepEqual([idOf(reply), reply.text()], [id, id]);
  }
  for (const id of ['', 'a'.repeat(129), 'a"b', 'a b']) {
    assert.match(idOf(await send(id)), UUID);
  }
  assert.match(idOf(await send('a', 'b')), UUID);
});

it('gives each denial an ID of its own', async () => {
  await using upstream = await startEcho();
  await using app = await startWithIds(upstream);
  const send = () => request({ port: app.port, path: '/once' });
  await send();
  const ids = [idOf(await send()), idOf(await send())];

  assert.notEqual(ids[0], ids[1]);
  for (const id of ids) assert.equal((await lineWith(app, 'requestId', id))['status'], 429);
});

it('passes on the ID of the upstream, and logs both IDs', async () => {
  await using upstream = await startEcho();
  await using app = await startWithIds(upstream);
  const reply = await request({ port: app.port, path: '/own' });

  assert.equal(idOf(reply), 'of-upstream');
  const line = await lineWith(app, 'upstreamRequestId', 'of-upstream');
  assert.equal(line['requestId'], reply.text());
});

it('leaves the header alone without requestIdHeader, and logs no empty host', async () => {
  await using upstream = await startEcho();
  await using app = await startWithIds(upstream, { requestIdHeader: undefined });
  await using connection = await HttpConnection.open(app.port);
  connection.write('GET / HTTP/1.0\r\nX-Request-Id: a\r\n\r\n');
  const reply = await connection.readReply('GET');

  assert.deepEqual([reply.header('x-request-id'), reply.text()], [undefined, 'a']);
  const { requestId, host } = await lineWith(app, 'msg', 'request');
  assert.deepEqual([requestId, host], [undefined, undefined]);
});
