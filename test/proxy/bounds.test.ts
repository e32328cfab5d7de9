/**
 * Tests the bounds on what one client can make the gateway hold, such as bodies and connections.
 */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, test } from 'node:test';
import type { ConnectionCloseReason } from '../../src/base/vocabulary/telemetry.ts';
import { parseResponse, RawClient, rawRequest, values } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';
import { VirtualClockForSockets } from '../support/time/virtual-clock-for-sockets.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('limits of requests and connections', { concurrency: true }, () => {
  test('rejects header fields that are too large or too many with 431', async (t) => {
    const { port, events } = await startProxyOnly(t, {
      server: { maxHeaderBytes: 4_096, maxHeaderCount: 20 },
    });
    const large = await rawRequest(
      t,
      port,
      `GET / HTTP/1.1\r\nHost: h\r\nX: ${'x'.repeat(5_000)}\r\n\r\n`,
    );
    assert.equal(large.status, 431);
    const many = await rawRequest(
      t,
      port,
      `GET / HTTP/1.1\r\nHost: h\r\n${'X: 1\r\n'.repeat(20)}\r\n`,
    );
    assert.equal(many.status, 431);
    assert.deepEqual(values(many.fields, 'content-type'), ['application/problem+json']);
    await eventually('two events', () => events.length === 2);
  });

  test('rejects a declared body over the limit with 413, before the limiter runs', async (t) => {
    const { port } = await startProxyOnly(t, { server: { maxBodyBytes: 1_000 } });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1001\r\n\r\n',
    );
    assert.equal(response.status, 413);
  });

  test('rejects a chunked body over the limit with 413, and aborts the upstream', async (t) => {
    let ended = false;
    let closed = false;
    let received = 0;
    await using upstream = await startUpstream((req) => {
      req.on('data', (chunk: Buffer) => {
        received += chunk.length;
      });
      req.on('end', () => {
        ended = true;
      });
      req.on('close', () => {
        closed = true;
      });
      req.on('error', () => {});
    });
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxBodyBytes: 1_000 },
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    raw.send(`1f4\r\n${'x'.repeat(500)}\r\n`);
    await eventually('the first piece', () => received === 500);
    raw.send(`1f5\r\n${'x'.repeat(501)}\r\n`);
    const response = parseResponse(await raw.until((text) => text.endsWith('}')));
    assert.equal(response.status, 413);
    assert.equal((await event(0)).error, 'body_too_large');
    await eventually('the upstream request to close', () => closed);
    assert.equal(ended, false);
  });

  test('responds with 408 if the header does not arrive in time', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const { port, event } = await startProxyOnly(t, {
      clock,
      routes: [],
      server: { headersTimeoutMs: 100 },
    });
    const raw = await RawClient.open(t, port);
    // The start of the second request has arrived once the first has its response.
    raw.send(`${GET}GET / HTTP/1.1\r\nHost:`);
    const { length } = await raw.until((text) => text.endsWith('}'));
    skip(1_000);
    assert.equal(parseResponse((await raw.closed()).slice(length)).status, 408);
    assert.equal((await event(1)).error, 'request_timeout');
  });

  test('closes a connection without a request, and sends no response', async (t) => {
    const { port, events } = await startProxyOnly(t, { server: { headersTimeoutMs: 100 } });
    const raw = await RawClient.open(t, port);
    assert.equal(await raw.closed(), '');
    assert.equal(events.length, 0);
  });

  test('responds with 408 if the body does not arrive in time', async (t) => {
    await using upstream = await startUpstream(echo);
    const { clock, skip } = manualMonotonicClock();
    const { port, event, gateway } = await startProxyOnly(t, {
      clock,
      servers: [upstream.url],
      server: { headersTimeoutMs: 100, requestTimeoutMs: 200 },
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nhalf');
    await eventually('the request', () => gateway.inFlight === 1);
    skip(1_000);
    assert.equal(parseResponse(await raw.closed()).status, 408);
    assert.equal((await event(0)).error, 'request_timeout');
  });

  test('closes an idle connection after the keep-alive timeout', async (t) => {
    await using upstream = await startUpstream(echo);
    const clock = new VirtualClockForSockets();
    const { port, event } = await startProxyOnly(t, {
      clock,
      servers: [upstream.url],
      server: { keepAliveTimeoutMs: 20_000 },
    });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await event(0);

    clock.advance(20_000);
    raw.send(GET);
    await raw.until((text) => text.split('200 OK').length === 3, 'the second response');
    await event(1);

    // Sluice adds a grace period, and checks its connections only once a second.
    clock.advance(24_000);
    await raw.closed();
  });

  test('ends an exchange without progress', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx')),
    );
    const { clock, skip } = manualMonotonicClock();
    const { port, event } = await startProxyOnly(t, {
      clock,
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 100 },
    });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await raw.until((text) => text.endsWith('x'));
    skip(1_000);
    await raw.closed();
    assert.equal((await event(0)).error, 'stream_idle');
  });

  test('disconnects a client that stops reading', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end(Buffer.alloc(40_000_000)));
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 150 },
    });
    const raw = await RawClient.open(t, port);
    raw.socket.pause();
    raw.send(GET);
    assert.equal((await event(0)).error, 'stream_idle');
  });

  test('closes the longest-idle connection if there are too many', async (t) => {
    await using upstream = await startUpstream(echo);
    const closed: ConnectionCloseReason[] = [];
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 3 },
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const clients: RawClient[] = [];
    for (let i = 0; i < 3; i++) {
      clients.push(await RawClient.open(t, port));
      await eventually('the connection', () => gateway.connections === i + 1);
    }
    const [first, second, third] = clients;
    first?.send(GET);
    await first?.until((text) => text.includes('200 OK'));
    await eventually('the end of the request', () => gateway.inFlight === 0);
    assert.equal((await rawRequest(t, port, GET)).status, 200);
    await second?.closed();
    assert.deepEqual([first?.ended, third?.ended], [false, false]);
    assert.deepEqual(closed, ['total_limit']);
  });

  test('closes the connections of a client over its own limit, not those of others', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    await using upstream = await startUpstream(echo);
    const closed: ConnectionCloseReason[] = [];
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 8, maxConnectionsPerClient: 2 },
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const other = await RawClient.open(t, port, '127.0.0.2');
    await eventually('the other client', () => gateway.connections === 1);
    for (let i = 0; i < 20; i++) await RawClient.open(t, port);
    await eventually(
      'the closed connections',
      () => closed.length === 18 && gateway.connections === 3,
    );
    assert.ok(closed.every((reason) => reason === 'client_limit'));
    other.send(GET);
    await other.until((text) => text.includes('200 OK'));
  });

  test('allows a trusted proxy any number of connections', async (t) => {
    const { port, gateway } = await startProxyOnly(t, {
      server: { maxConnectionsPerClient: 2 },
      trustedProxies: ['127.0.0.1'],
    });
    for (let i = 0; i < 5; i++) await RawClient.open(t, port);
    await eventually('all connections', () => gateway.connections === 5);
  });

  test('responds with 503 to a new connection if none is idle', async (t) => {
    const waiting: ServerResponse[] = [];
    await using upstream = await startUpstream((_req, res) => void waiting.push(res));
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 2 },
    });
    const busy = [await RawClient.open(t, port), await RawClient.open(t, port)];
    for (const client of busy) client.send(GET);
    await eventually('two requests', () => waiting.length === 2);
    const third = await RawClient.open(t, port);
    third.send(GET);
    const response = parseResponse(await third.closed());
    assert.equal(response.status, 503);
    assert.equal((JSON.parse(response.body) as { code: string }).code, 'too_many_connections');
  });

  test('responds with 400 to a malformed chunk, and ignores all further data', async (t) => {
    let received = 0;
    await using upstream = await startUpstream((req) => {
      req.on('error', () => {});
      req.on('data', (chunk: Buffer) => {
        received += chunk.length;
      });
    });
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n');
    await eventually('the first piece', () => received === 5);
    raw.send('zz\r\nGET / HTTP/1.1\r\nHost: h\r\n\r\n');
    const text = await raw.closed();
    assert.equal(parseResponse(text).status, 400);
    assert.equal(text.split('HTTP/1.1 ').length, 2);
    assert.equal((await event(0)).error, 'malformed_request');
  });
});
