/** A client that sends or reads too slowly, or stays idle, loses its connection. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';
import { VirtualClockForSockets } from '../support/time/virtual-clock-for-sockets.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('limits of requests and connections', { concurrency: true }, () => {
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
});
