import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { openPool, sendPadded } from '../../support/clients/http2-pool.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const LIMIT = 8_192;
const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

interface LimitedServer {
  readonly origin: string;
  readonly sockets: ReadonlySet<Socket>;
  /** The size of each header and of all trailers that have arrived, by RFC 9113, 6.5.2. */
  readonly sizes: number[];
}

/** Starts a server that announces `limit`, if it is set, and answers complete requests. */
async function startServer(t: TestContext, limit: number | undefined): Promise<LimitedServer> {
  const server = createServer(
    limit === undefined ? {} : { settings: { maxHeaderListSize: limit } },
  );
  const sizes: number[] = [];
  const record = (raw: readonly string[]): void =>
    void sizes.push(raw.join('').length + 32 * (raw.length / 2));
  server.on('request', (request, response) => {
    record(request.rawHeaders);
    request.resume().on('end', () => {
      if (request.rawTrailers.length > 0) record(request.rawTrailers);
      response.end(String(request.headers['x-name']));
    });
  });
  const upstream = await startRawUpstream((socket) => void server.emit('connection', socket));
  t.after(() => upstream.close());
  return { origin: upstream.url, sockets: upstream.sockets, sizes };
}

/** Returns a request with cookies, a length, a byte outside ASCII, and `bytes` of padding. */
function padded(bytes: number, name = 'ann'): string {
  return (
    `POST /a?b=c HTTP/1.1\r\nHost: h\r\nCookie: a=1; b=2\r\nCookie: c=3\r\nX-Name: ${name}\r\n` +
    `X-Pad: \xe9${'x'.repeat(bytes)}\r\nContent-Length: 2\r\n\r\nhi`
  );
}

/** Returns a request whose trailers have a size of `bytes`. */
function withTrailers(bytes: number): string {
  const value = 'x'.repeat(bytes - 'x-sum'.length - 32);
  return (
    'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n' +
    `2\r\nhi\r\n0\r\nx-sum: ${value}\r\n\r\n`
  );
}

const upstream = { http2: true };

describe('the header limit of an HTTP/2 server', { concurrency: true }, () => {
  test('applies to the byte, and leaves the connection intact', async (t) => {
    const server = await startServer(t, LIMIT);
    const { port, event } = await startProxyOnly(t, { servers: [server.origin], upstream });
    await rawRequest(t, port, padded(0));
    const room = LIMIT - Number(server.sizes[0]);

    assert.equal((await rawRequest(t, port, padded(room))).status, 200);
    assert.equal(server.sizes[1], LIMIT);
    for (let i = 0; i < 2; i++)
      assert.equal((await rawRequest(t, port, padded(room + 1, 'bob'))).status, 431);

    // If the refused headers had entered the table of HPACK, this one would refer to them.
    assert.equal((await rawRequest(t, port, padded(0, 'bob'))).body, 'bob');
    assert.equal(server.sockets.size, 1);
    const { upstreamError } = await event(2);
    assert.equal(
      upstreamError?.cause,
      'request header of 8193 bytes, but the server accepts only 8192',
    );
    assert.match(String(upstreamError?.hint), /raise the header limit of the server/);
  });

  for (const [part, request] of [
    ['header', padded(LIMIT)],
    ['trailers', withTrailers(LIMIT + 1)],
  ] as const) {
    test(`applies to the ${part} of the first request, and ejects no server`, async (t) => {
      const servers = [await startServer(t, LIMIT), await startServer(t, LIMIT)];
      const reports: string[] = [];
      const { port } = await startProxyOnly(t, {
        servers: servers.map(({ origin }) => origin),
        upstream,
        telemetry: {
          upstreamRetry: () => void reports.push('retry'),
          upstreamEjected: () => void reports.push('ejection'),
        },
      });
      for (let i = 0; i < 20; i++) assert.equal((await rawRequest(t, port, request)).status, 431);
      assert.deepEqual(reports, []);
      assert.equal((await rawRequest(t, port, GET)).status, 200);
    });
  }

  test('lets a first request wait for the settings, and then pass', async (t) => {
    for (const [limit, request] of [
      [LIMIT, padded(LIMIT / 2)],
      [LIMIT, withTrailers(LIMIT)],
      [undefined, padded(LIMIT)],
    ] as const) {
      const server = await startServer(t, limit);
      const { port } = await startProxyOnly(t, { servers: [server.origin], upstream });
      assert.equal((await rawRequest(t, port, request)).status, 200);
      await eventually('the large fields', () => server.sizes.some((size) => size > LIMIT / 2));
    }
  });

  test('opens no more streams than allowed for the requests that have waited', async (t) => {
    const server = createServer({ settings: { maxConcurrentStreams: 2 } }, (request, response) => {
      request.resume().on('end', () => response.end());
    });
    const accepted: Socket[] = [];
    let isListening = false;
    await using backend = await startRawUpstream((socket) => {
      if (isListening) server.emit('connection', socket);
      else accepted.push(socket.pause());
    });
    let arrived = 0;
    const limits = limitSet(() => {
      arrived += 1;
      return UNLIMITED;
    });
    const { port } = await startProxyOnly(t, { servers: [backend.url], upstream, limits });

    const responses = Array.from({ length: 4 }, () => rawRequest(t, port, padded(LIMIT / 2)));
    await eventually(
      'all requests wait for the settings',
      () => arrived === 4 && accepted.length > 0,
    );
    isListening = true;
    for (const socket of accepted) server.emit('connection', socket);
    for (const { status } of await Promise.all(responses)) assert.equal(status, 200);
  });

  test('rejects the requests that have waited and exceed the streams of the server', async (t) => {
    const server = createServer({ settings: { maxConcurrentStreams: 2 } }, (_, response) =>
      response.end(),
    );
    await using upstream = await startRawUpstream((socket) => {
      server.emit('connection', socket);
    });
    const pool = openPool(t, upstream.url);

    const results = await Promise.all(Array.from({ length: 5 }, () => sendPadded(pool, LIMIT / 2)));
    // A request that the server itself refuses has another cause.
    const unsent = 'rejected: the server accepts no more streams on this connection';
    assert.deepEqual(results.sort(), [unsent, unsent, unsent, 'served', 'served']);
  });

  test('fails thousands of queued requests without overflowing the stack', async (t) => {
    const server = await startServer(t, LIMIT);
    const pool = openPool(t, server.origin);

    const results = await Promise.all(Array.from({ length: 5_000 }, () => sendPadded(pool, LIMIT)));
    for (const result of results) assert.match(result, /^too_large/);
    assert.equal(await sendPadded(pool, 0), 'served');
    assert.equal(server.sockets.size, 1);
  });

  test('sends a POST elsewhere if its connection closes before the settings', async (t) => {
    let hasClosed = false;
    await using closing = await startRawUpstream((socket) => {
      hasClosed = true;
      socket.once('data', () => socket.end());
    });
    const servers = [closing.url, (await startServer(t, LIMIT)).origin];
    const { port } = await startProxyOnly(t, { servers, upstream });

    while (!hasClosed) {
      assert.equal((await rawRequest(t, port, padded(LIMIT / 2))).status, 200);
    }
  });

  test('refunds a request only if nothing of it was sent', async (t) => {
    const server = await startServer(t, LIMIT);
    const wereSent: (boolean | undefined)[] = [];
    const settle = (wasSent?: boolean): void => void wereSent.push(wasSent);
    const limits = limitSet(() => ({ ...UNLIMITED, charges: { meter: undefined, settle } }));
    const { port, event } = await startProxyOnly(t, { servers: [server.origin], upstream, limits });
    await rawRequest(t, port, padded(LIMIT));
    await rawRequest(t, port, withTrailers(LIMIT + 1));
    await event(1);
    assert.deepEqual(wereSent, [false, true]);
  });

  test('does not make an idle server look silent', async (t) => {
    const servers = [await startServer(t, LIMIT), await startServer(t, LIMIT)];
    const { clock, skip } = manualMonotonicClock();
    const origins = servers.map(({ origin }) => origin);
    const { port } = await startProxyOnly(t, { servers: origins, upstream, clock });
    // Servers are used in round-robin order, so the first one gets both large headers.
    await rawRequest(t, port, padded(LIMIT));
    await rawRequest(t, port, GET);
    skip(31_000);
    await rawRequest(t, port, padded(LIMIT));
    for (let i = 0; i < 4; i++) await rawRequest(t, port, GET);
    assert.deepEqual(servers.map(({ sizes }) => sizes.length).sort(), [2, 3]);
  });

  test('ends a gRPC call with RESOURCE_EXHAUSTED', async (t) => {
    const server = await startServer(t, LIMIT);
    const { port } = await startProxyOnly(t, { servers: [server.origin], upstream });
    const call = openSession(t, `http://127.0.0.1:${port}`).request({
      ':method': 'POST',
      ':path': '/a.B/C',
      'content-type': 'application/grpc',
      'x-token': 'x'.repeat(LIMIT),
    });
    const [headers] = await once(call, 'response');
    assert.equal(headers['grpc-status'], '8');
  });
});
