import assert from 'node:assert/strict';
import type { Http2ServerResponse } from 'node:http2';
import { createServer } from 'node:http2';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import { RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import {
  FRAMES,
  frame,
  get,
  headers,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { RawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { repeatUntil } from '../../support/time/repeat-until.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const SETTINGS = frame(FRAMES.settings, 0, 0);
const OK = headers(1, [':status', '200']);
const CANCEL = uint32(8);
const PING = frame(FRAMES.ping, 0, 0, '12345678');
const http2 = { http2: true };

/** Does not refill the allowance of upstreams. */
const FAST: Clock = manualMonotonicClock().clock;

/** An upstream that attacks on its first connection, and serves the others. */
async function attacker(t: TestContext, attack: (socket: Socket) => void): Promise<RawUpstream> {
  const server = createServer((_, response) => void response.end());
  let connections = 0;
  const upstream = await startRawUpstream((socket) => {
    if (connections++ > 0) server.emit('connection', socket);
    else {
      socket.once('data', () => {
        socket.write(SETTINGS);
        attack(socket);
      });
    }
  });
  t.after(() => upstream.close());
  return upstream;
}

/** Sends requests over HTTP/2, and resets them at once. */
async function abortRequests(
  t: TestContext,
  port: number,
  count: number,
  path = '/',
): Promise<void> {
  const client = await RawHttp2Client.connect(t, port);
  for (let id = 1; id < 2 * count; id += 2)
    client.send(get(id, path) + frame(FRAMES.reset, 0, id, CANCEL));
  client.send(PING);
  await client.frame(FRAMES.ping);
}

test('aborted requests do not affect others on the same upstream connection', async (t) => {
  const server = createServer((request, response) => {
    if (request.url === '/slow') slow.push(response);
  });
  const slow: Http2ServerResponse[] = [];
  await using upstream = await startRawUpstream((socket) => void server.emit('connection', socket));
  const { port, events } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: http2,
    trustedProxies: ['127.0.0.1'],
  });
  const first = rawRequest(t, port, GET.replace('/', '/slow'));
  await eventually('the request', () => slow.length === 1);
  await abortRequests(t, port, 3_000);
  await eventually('the aborted requests', () => events.length >= 3_000);
  slow[0]?.end();
  assert.equal((await first).status, 200);
});

test('requests use another connection if the upstream does not read those before', async (t) => {
  const upstream = await attacker(t, (socket) => void socket.pause());
  const { port } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: http2,
    trustedProxies: ['127.0.0.1'],
    clock: FAST,
  });
  await abortRequests(t, port, 1_000, `/${'x'.repeat(10_000)}`);
  assert.equal((await rawRequest(t, port, GET)).status, 200);
  const [first] = upstream.sockets;
  const ping = async (): Promise<void> => void first?.write(PING, 'latin1');
  await repeatUntil('the end of the first connection', () => first?.destroyed === true, ping);
});

test('a few large requests do not pile up on a connection that is not read', async (t) => {
  await using upstream = await startRawUpstream((socket) => void socket.pause().write(SETTINGS));
  const { port, gateway } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: http2,
    server: { maxHeaderBytes: 300_000 },
    clock: FAST,
  });
  // After 100 aborted requests, the gateway would replace the connection even if it were read.
  for (let count = 0; count < 90 && upstream.sockets.size < 2; count++) {
    const client = await RawClient.open(t, port);
    client.send(`GET / HTTP/1.1\r\nHost: h\r\nX: ${'x'.repeat(250_000)}\r\n\r\n`);
    await eventually('the request', () => gateway.inFlight === 1);
    client.socket.destroy();
    await eventually('its end', () => gateway.inFlight === 0);
  }
  assert.equal(upstream.sockets.size, 2);
});

test('informational responses are dropped while the client does not read them', async (t) => {
  const early = headers(1, [':status', '103', 'link', 'x'.repeat(10_000)], 0);
  let hasReplied = false;
  const upstream = await attacker(t, (socket) => {
    socket.write(early.repeat(2_000) + PING, 'latin1');
    socket.on('data', (chunk) => {
      hasReplied ||= chunk.includes('12345678');
    });
  });
  const { port } = await startProxyOnly(t, { servers: [upstream.url], upstream: http2 });
  const client = await RawClient.open(t, port);
  client.socket.pause();
  client.send(GET);
  await eventually('the reply', () => hasReplied);
  client.socket.resume();
  for (const socket of upstream.sockets) socket.write(OK, 'latin1');
  await client.until((text) => text.includes('200 OK'), 'the final response');
  assert.ok(client.text.length < 15_000_000, `${client.text.length} bytes`);
});

describe('an HTTP/2 upstream that floods its connection is disconnected', {
  concurrency: true,
}, () => {
  const floods: Record<string, string> = {
    'PING frames': PING,
    'SETTINGS frames': frame(FRAMES.settings, 0, 0, '\0\x04\0\0\xff\xff'),
    'GOAWAY frames': frame(FRAMES.goaway, 0, 0, uint32(1) + uint32(0)),
    'PRIORITY frames': frame(FRAMES.priority, 0, 1, `${uint32(0)}\x10`),
    'unknown frames': frame(99, 0, 0, 'x'),
    'empty DATA frames': frame(FRAMES.data, 0, 1),
    'empty CONTINUATION frames': frame(FRAMES.continuation, 0, 1),
    'small CONTINUATION frames': frame(FRAMES.continuation, 0, 1, '\x88'),
    'a header that never ends': frame(FRAMES.continuation, 0, 1, '\x88'.repeat(16_384)),
    'headers of streams that were not opened': headers(3, [':status', '200']),
  };
  for (const [what, flood] of Object.entries(floods)) {
    test(`by ${what}`, async (t) => {
      const upstream = await attacker(t, (socket) => {
        const isBlock = flood.charCodeAt(3) === FRAMES.continuation;
        const start = isBlock
          ? frame(FRAMES.headers, 0, 1, '\x88')
          : headers(1, [':status', '200'], 0);
        socket.write(start + flood.repeat(2_100), 'latin1');
      });
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        upstream: http2,
        clock: FAST,
      });
      const client = await RawClient.open(t, port);
      client.send(GET);
      await eventually('the connection', () => upstream.sockets.size === 1);
      await eventually('its end', () => upstream.sockets.size === 0);
      await client.until((text) => /^HTTP\/1.1 (200|502)/.test(text));
      assert.equal((await rawRequest(t, port, GET)).status, 200, 'others are served');
    });
  }
});
