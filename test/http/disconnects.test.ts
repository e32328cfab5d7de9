import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { describe, test } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { ConnectionCloseReason } from '../../src/base/vocabulary/telemetry.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { repeatUntil } from '../support/time/repeat-until.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const CONTENT = 'y'.repeat(200_000);
const UPLOAD = `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: ${CONTENT.length}\r\n\r\n${CONTENT}`;

describe('during a request', { concurrency: true }, () => {
  test('pipelining more than 64 KiB ends the connection and its request', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const closed: ConnectionCloseReason[] = [];
    let permits = 0;
    const limits = limitSet(() => {
      permits++;
      return { ...UNLIMITED, charges: { settle: () => void permits-- } };
    });
    const { port, event, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request upstream', () => upstream.sockets.size === 1);
    raw.send(GET.repeat(6_000));
    assert.equal((await event(0)).error, 'pipelining');
    assert.equal(permits, 0);
    assert.deepEqual(closed, ['pipelining']);
    await eventually(
      'all connections to close',
      () => upstream.sockets.size === 0 && gateway.connections === 0,
    );
  });

  test('up to 64 KiB of pipelined requests get responses', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('ok'));
    const { port, events } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET.repeat(1_000));
    await eventually('all responses', () => events.length === 1_000);
    assert.ok(events.every(({ status }) => status === 200));
  });

  test('a disconnect is detected while the request body is incomplete', async (t) => {
    const limits = limitSet(() => new Promise<RequestDecision>(() => {}));
    const { port, event, gateway } = await startProxyOnly(t, { limits });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nhalf');
    await eventually('the request', () => gateway.inFlight === 1);
    raw.socket.destroy();
    assert.equal((await event(0)).error, 'client_aborted');
  });

  test('a disconnect is detected before the upstream has accepted an upgrade', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send('GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    await eventually('the request upstream', () => upstream.sockets.size === 1);
    raw.socket.destroy();
    assert.equal((await event(0)).error, 'client_aborted');
    await eventually('the upstream connection to close', () => upstream.sockets.size === 0);
  });
});

// With TLS, a client can read a whole response before Node.js reports that it was written. Here,
// a response that exceeds the buffers of the kernel keeps the connection in that state.
describe('an upload behind a complete response that is still being flushed', () => {
  const body = 'x'.repeat(16_000_000);
  const limits = limitSet(({ method }) =>
    method === 'GET' ? { ...DENIED, response: { ...DENIED.response, body } } : UNLIMITED,
  );

  test('is not refused as pipelining', async (t) => {
    await using upstream = await startUpstream(async (req, res) => res.end(await text(req)));
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const raw = await RawClient.open(t, port);
    raw.socket.once('data', () => raw.send(UPLOAD));
    raw.send(GET);

    assert.equal((await event(0)).error, undefined);
    const { status, bytesIn, bytesOut } = await event(1);
    assert.deepEqual([status, bytesIn, bytesOut], [200, 200_000, 200_000]);
  });

  test('does not keep the connection of a client that never reads', async (t) => {
    const server = { streamIdleTimeoutMs: 150 };
    const { port, event, gateway } = await startProxyOnly(t, { limits, server });
    const raw = await RawClient.open(t, port);
    raw.socket.pause();
    raw.send(GET + UPLOAD);

    assert.equal((await event(0)).error, 'stream_idle');
    await eventually('the connection to close', () => gateway.connections === 0);
  });
});

describe('a request body', () => {
  test('that arrives slower than the minimum rate gets a 408', async (t) => {
    const clock = new VirtualClock();
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { minBodyRate: 100, requestTimeoutMs: 0, streamIdleTimeoutMs: 0 },
      upstream: { timeoutMs: 0 },
      clock,
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    // The start of the body is buffered.
    const wait = async () => clock.advance(10);
    await repeatUntil('the request upstream', () => upstream.sockets.size === 1, wait);
    const start = clock.monotonic();
    await repeatUntil(
      'the end of the connection',
      () => raw.ended,
      () => {
        raw.send('1\r\nx\r\n');
        clock.advance(1_000);
      },
    );
    assert.equal(parseResponse(raw.text).status, 408);
    assert.equal((await event(0)).error, 'request_timeout');
    assert.ok(clock.monotonic() - start >= 30_000);
  });
});
