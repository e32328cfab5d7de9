/** Bodies of unknown length, for an upstream with `requestBufferBytes`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { openSession } from '../../support/clients/node-http2.ts';
import {
  isWhole,
  parseResponse,
  RawClient,
  rawRequest,
  values,
} from '../../support/clients/raw-http.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { noLimits } from '../../support/stand-ins/limit-set.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const MAX_BYTES = 2_000_000;
const FITTING = JSON.stringify({ x: 'x'.repeat(MAX_BYTES - '{"x":""}'.length) });
const HEAD = 'POST / HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n';
const EXPECT = 'Expect: 100-continue\r\n';
const END = '0\r\n\r\n';

async function start(t: TestContext, options: ProxyOptions = {}): Promise<RunningProxy> {
  const server = await startUpstream(echo);
  t.after(() => server.close());
  const upstream = { requestBufferBytes: MAX_BYTES };
  return startProxyOnly(t, { servers: [server.url], upstream, ...options });
}

/** Returns a chunked request without its last chunk. */
function unfinished(body: string, fields = ''): string {
  const chunk = `${body.length.toString(16)}\r\n${body}\r\n`;
  return `${HEAD}${fields}Transfer-Encoding: chunked\r\n\r\n${chunk}`;
}

function assertSentWithLength(response: string, body: string): void {
  const echoed: Echoed = JSON.parse(response);
  assert.deepEqual(values(echoed.rawHeaders, 'content-length'), [String(body.length)]);
  assert.deepEqual(values(echoed.rawHeaders, 'transfer-encoding'), []);
  assert.ok(echoed.body === body);
}

const usernameField = { isRequired: true, paths: ['username'], keyAndConditionPaths: [] };
for (const [name, limits] of Object.entries({
  'that no limit reads': noLimits,
  'that a limit has read': { ...noLimits, body: usernameField },
})) {
  test(`a body ${name} gets a length, or a 413 for one byte too many`, async (t) => {
    const { port, event } = await start(t, { limits });
    assert.equal((await rawRequest(t, port, unfinished(`${FITTING} `) + END)).status, 413);
    assert.equal((await event(0)).error, 'body_too_large');

    for (const request of [
      unfinished(FITTING) + END,
      `${unfinished(FITTING)}0\r\nX-Checksum: 1\r\n\r\n`,
      unfinished(FITTING, 'Connection: Upgrade\r\nUpgrade: h2c\r\n') + END,
    ]) {
      assertSentWithLength((await rawRequest(t, port, request)).body, FITTING);
    }
  });
}

test('rejects a body that is too large before it ends', async (t) => {
  const { port } = await start(t);
  assert.equal((await rawRequest(t, port, unfinished(`${FITTING} `))).status, 413);
});

test('does not bound a body with Content-Length', async (t) => {
  const { port } = await start(t);
  const request = `${HEAD}Content-Length: ${MAX_BYTES + 1}\r\n\r\n${FITTING} `;
  assertSentWithLength((await rawRequest(t, port, request)).body, `${FITTING} `);
});

test('waits for a slow body', async (t) => {
  const { port } = await start(t);
  const client = await RawClient.open(t, port);
  client.send(unfinished('{}', EXPECT));
  const { length } = await client.until((received) => received.endsWith('\r\n\r\n'));

  // Meanwhile, a gateway without the setting stops collecting a body that has begun later.
  await using upstream = await startUpstream((_, response) => response.end());
  const streaming = await startProxyOnly(t, { servers: [upstream.url] });
  await rawRequest(t, streaming.port, unfinished('{}'));

  client.send(END);
  assertSentWithLength(parseResponse((await client.until(isWhole)).slice(length)).body, '{}');
});

test('ends an upload that takes too long', async (t) => {
  const { clock, skip } = manualMonotonicClock();
  const server = { requestTimeoutMs: 100 };
  const { port, event } = await start(t, { clock, server });
  const client = await RawClient.open(t, port);
  client.send(unfinished('{}', EXPECT));
  await client.until((received) => received.includes('100 Continue'));
  skip(1_000);
  assert.equal((await event(0)).status, 408);
});

test('counts the body toward the memory for connections', async (t) => {
  const { port, event } = await start(t, { connectionBytes: MAX_BYTES / 2 });
  const client = await RawClient.open(t, port);
  client.send(unfinished(FITTING));
  assert.equal((await event(0)).status, 503);
});

test('collects the body of an HTTP/2 client', async (t) => {
  const { port } = await start(t);
  const session = openSession(t, `http://127.0.0.1:${port}`);
  const stream = session.request({ ':method': 'POST' }).end(FITTING);
  assertSentWithLength(await text(stream), FITTING);
});

for (const type of ['application/grpc', 'application/connect+proto']) {
  test(`streams ${type} in both directions`, async (t) => {
    const server = createServer((request, response) => request.pipe(response));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => void server.close());
    const address = server.address();
    assert(typeof address === 'object' && address !== null);
    const { port } = await startProxyOnly(t, {
      servers: [`http://127.0.0.1:${address.port}`],
      upstream: { http2: true, requestBufferBytes: 1 },
    });

    const session = openSession(t, `http://127.0.0.1:${port}`);
    const stream = session.request({ ':method': 'POST', 'content-type': type });
    stream.write('ping');
    assert.equal(String(await once(stream, 'data')), 'ping');
    await once(stream.end(), 'close');
  });
}
