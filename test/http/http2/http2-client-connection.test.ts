import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { Http2Server, ServerHttp2Session, ServerHttp2Stream, ServerOptions } from 'node:http2';
import { constants, createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { destroySession, openSession, resetStream } from '../../support/clients/node-http2.ts';
import { isWhole, parseResponse, RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  get as getHttp2,
  headerBlock,
  PREFACE,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const { NGHTTP2_INTERNAL_ERROR, NGHTTP2_REFUSED_STREAM } = constants;

type Listener = (
  stream: ServerHttp2Stream,
  headers: Record<string, string | string[] | undefined>,
) => void;

async function startServer(
  t: TestContext,
  listener: Listener,
  options: ServerOptions = {},
): Promise<{
  readonly origin: string;
  readonly sessions: Set<ServerHttp2Session>;
  readonly server: Http2Server;
}> {
  const server = createServer(options);
  const sessions = new Set<ServerHttp2Session>();
  server.on('session', (session) => {
    sessions.add(session);
    session.on('close', () => sessions.delete(session));
  });
  server.on('stream', (stream, headers) => {
    stream.on('error', () => {});
    listener(stream, headers);
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  t.after(() => {
    for (const session of sessions) session.destroy();
    server.close();
  });
  return { origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, sessions, server };
}

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`;
const http2 = { http2: true };

describe('an HTTP/2 connection to an upstream', { concurrency: true }, () => {
  test('carries the requests of many clients', async (t) => {
    const upstream = await startServer(t, (stream, headers) => {
      stream.respond({ ':status': 200, 'x-authority': headers[':authority'] });
      systemClock.after(20, () => stream.end(headers[':path']));
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const responses = await Promise.all(
      Array.from({ length: 40 }, (_, i) => rawRequest(t, port, get(`/${i}`))),
    );
    for (const [i, response] of responses.entries()) {
      assert.deepEqual([response.status, response.body], [200, `/${i}`]);
      assert.match(response.head, /x-authority: h/);
    }
    assert.equal(upstream.sessions.size, 1);
  });

  test('transfers large bodies in both directions, with backpressure', async (t) => {
    const upstream = await startServer(t, (stream) => {
      stream.respond();
      stream.pipe(stream);
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const body = randomBytes(3_000_000);
    const response = await fetch(`http://127.0.0.1:${port}/`, { method: 'POST', body });
    assert.ok(Buffer.from(await response.arrayBuffer()).equals(body));
  });

  test('serves others while clients do not read their responses', async (t) => {
    const large = Buffer.alloc(20_000_000);
    const upstream = await startServer(
      t,
      (stream, headers) => {
        stream.respond();
        stream.end(headers[':path'] === '/large' ? large : large.subarray(0, 100));
      },
      { maxSessionMemory: 1_000 },
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const http1 = await Promise.all(Array.from({ length: 5 }, () => RawClient.open(t, port)));
    for (const { socket } of http1) socket.pause().write(get('/large'));
    // Never enlarges the windows of its streams.
    const client = await RawHttp2Client.connect(t, port);
    const streams = Array.from({ length: 15 }, (_, i) => 2 * i + 1);
    client.send(
      frame(FRAMES.windowUpdate, 0, 0, uint32(1e9)) +
        streams.map((id) => getHttp2(id, '/large')).join(''),
    );
    const received = (id: number): number =>
      client.ofType(FRAMES.data, id).reduce((n, { payload }) => n + payload.length, 0);
    await eventually(
      () => `as much on each stream as its window allows; got ${streams.map(received)}`,
      () => streams.every((id) => received(id) === 65_535),
    );
    assert.equal((await rawRequest(t, port, get('/'))).body.length, 100);
    const other = await RawHttp2Client.connect(t, port);
    other.send(getHttp2(1));
    assert.equal((await other.frame(FRAMES.data, 1)).payload.length, 100);
    assert.equal(upstream.sessions.size, 1);
  });

  test('forwards request bodies while the server does not read others', async (t) => {
    const peers: RawHttp2Client[] = [];
    await using upstream = await startRawUpstream((socket) => {
      const peer = new RawHttp2Client(socket);
      peer.send(frame(FRAMES.settings, 0, 0));
      socket.on('data', function skipPreface() {
        if (!peer.text.startsWith(PREFACE)) return;

        socket.off('data', skipPreface);
        peer.text = peer.text.slice(PREFACE.length);
        peers.push(peer);
      });
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url], upstream: http2 });
    const upload = async (body: string): Promise<RawClient> => {
      const client = await RawClient.open(t, port);
      client.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
      client.send(`${body.length.toString(16)}\r\n${body}\r\n`);
      return client;
    };
    /** Waits until `count` copies of a letter have arrived. */
    const arrival = async (letter: string, count: number): Promise<void> => {
      const received = (): number =>
        peers
          .flatMap((peer) => peer.ofType(FRAMES.data))
          .reduce(
            (sum, { payload }) => sum + payload.toString('latin1').split(letter).length - 1,
            0,
          );
      await eventually(
        () => `${count} bytes; got ${received()}`,
        () => received() >= count,
      );
    };
    const begun = await upload('a'.repeat(1_000));
    await arrival('a', 1_000);
    // The server never enlarges its windows, so these fill three connections. Each upload takes
    // three quarters of the remaining window, and must do so before the next one gets a connection.
    for (const totalBytes of [48_000, 60_000, 109_000, 121_000, 171_000, 183_000]) {
      await upload('x'.repeat(200_000));
      await arrival('x', totalBytes);
    }
    begun.send(`3e8\r\n${'a'.repeat(1_000)}\r\n`);
    await arrival('a', 2_000);
    await upload('b'.repeat(10_000));
    await arrival('b', 10_000);
  });

  test('joins small parts of a response that arrive together', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      socket.write(frame(FRAMES.settings, 0, 0), 'latin1');
      const header = frame(FRAMES.headers, END_HEADERS, 1, headerBlock([':status', '200']));
      socket.once('data', () => socket.write(header + frame(FRAMES.data, 0, 1, 'first'), 'latin1'));
      socket.on('data', (chunk) => {
        if (chunk.includes('more'))
          socket.write(frame(FRAMES.data, 0, 1, 'x').repeat(900) + frame(0, 1, 1), 'latin1');
      });
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url], upstream: http2 });
    const client = await RawClient.open(t, port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    await client.until((text) => text.includes('first'));
    client.send('4\r\nmore\r\n0\r\n\r\n');
    const text = await client.until((received) => isWhole(received));
    assert.equal(parseResponse(text).body, `first${'x'.repeat(900)}`);
    const chunks = text.split('\r\n').filter((line) => /^x+$/.test(line)).length;
    assert.ok(chunks < 20, `${chunks} chunks`);
  });

  test('counts what it holds for clients that do not read as their memory', async (t) => {
    const upstream = await startServer(
      t,
      (stream) => {
        stream.respond();
        stream.end(Buffer.alloc(1_000_000));
      },
      { maxSessionMemory: 1_000 },
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.origin],
      upstream: http2,
      connectionBytes: 4_000_000,
    });
    const client = await RawHttp2Client.connect(t, port);
    client.send(Array.from({ length: 20 }, (_, i) => getHttp2(2 * i + 1)).join(''));
    assert.equal(await client.goawayError(), 11);
  });

  test('completes HTTP/1.1 responses at their last byte, before the stream ends', async (t) => {
    const streams: ServerHttp2Stream[] = [];
    const upstream = await startServer(t, (stream) => {
      stream.resume().on('end', () => {
        stream.respond({ 'content-length': '5' });
        stream.write('hello');
        streams.push(stream);
      });
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const client = await RawClient.open(t, port);
    for (let i = 1; i <= 3; i++) {
      client.text = '';
      client.send(
        `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 200000\r\n\r\n${'x'.repeat(200_000)}`,
      );
      assert.equal(parseResponse(await client.until((text) => isWhole(text))).body, 'hello');
    }
    assert.deepEqual([streams.length, streams.some((stream) => stream.destroyed)], [3, false]);
    for (const stream of streams) stream.end();
    await eventually('the end of the streams', () => streams.every((stream) => stream.closed));
    assert.deepEqual(
      streams.map((stream) => stream.rstCode),
      [0, 0, 0],
    );
  });

  test('forwards trailers behind a response of known length to HTTP/2 clients', async (t) => {
    const upstream = await startServer(t, (stream) => {
      stream.respond({ 'content-length': '5' }, { waitForTrailers: true });
      stream.on('wantTrailers', () => stream.sendTrailers({ 'x-checksum': '1' }));
      stream.write('hello');
      systemClock.after(20, () => stream.end());
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const session = openSession(t, `http://127.0.0.1:${port}`);
    const trailers = await new Promise<IncomingHttpHeaders>((resolve, reject) => {
      session.request().on('trailers', resolve).on('error', reject).resume();
    });
    assert.equal(trailers['x-checksum'], '1');
  });

  test('continues after the network was slower than the server allows', async (t) => {
    const upstream = await startServer(
      t,
      (stream) => {
        let bytes = 0;
        stream.on('data', (chunk: Buffer) => {
          bytes += chunk.length;
        });
        stream.on('end', () => {
          stream.respond();
          stream.end(String(bytes));
        });
      },
      { settings: { initialWindowSize: 100_000_000 } },
    );
    upstream.server.on('session', (session) => session.setLocalWindowSize(100_000_000));
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const response = await fetch(`http://127.0.0.1:${port}/`, {
      method: 'POST',
      body: Buffer.alloc(20_000_000),
    });
    assert.equal(await response.text(), '20000000');
  });

  test('repeats a request of any method that the server has not processed', async (t) => {
    let count = 0;
    const upstream = await startServer(t, (stream) => {
      if (++count === 1) resetStream(stream, NGHTTP2_REFUSED_STREAM);
      else {
        stream.respond();
        stream.end('ok');
      }
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\nx',
    );
    assert.deepEqual([response.status, response.body, count], [200, 'ok', 2]);
  });

  test('repeats a request if the server closes the connection after a failure', async (t) => {
    let count = 0;
    const upstream = await startServer(t, (stream) => {
      count++;
      if (count === 1) resetStream(stream, NGHTTP2_INTERNAL_ERROR);
      else if (count === 2) void destroySession(stream.session);
      else stream.respond({}, { endStream: true });
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    assert.equal((await rawRequest(t, port, get('/'))).status, 502);
    assert.equal((await rawRequest(t, port, get('/'))).status, 200);
  });

  test('sends the streamed part of a body again', async (t) => {
    let count = 0;
    const upstream = await startServer(t, (stream) => {
      if (++count === 1) stream.once('data', () => resetStream(stream, NGHTTP2_REFUSED_STREAM));
      else {
        stream.respond();
        stream.pipe(stream);
      }
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const client = await RawClient.open(t, port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n');
    await eventually('the second attempt', () => count === 2);
    client.send('5\r\n last\r\n0\r\n\r\n');
    assert.equal(parseResponse(await client.until((text) => isWhole(text))).body, 'first last');
  });

  test('is replaced after the server announces its end, without a failed request', async (t) => {
    const upstream = await startServer(t, (stream) => {
      stream.respond();
      systemClock.after(50, () => stream.end('ok'));
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.origin], upstream: http2 });
    const first = rawRequest(t, port, get('/'));
    await eventually('the connection', () => upstream.sessions.size === 1);
    // After `close()`, Node.js would reset a late stream inside its parser, and could crash.
    for (const session of upstream.sessions) session.goaway();
    const second = rawRequest(t, port, get('/'));
    assert.deepEqual([(await first).body, (await second).body], ['ok', 'ok']);
  });

  test('explains why a request failed', async (t) => {
    const upstream = await startServer(t, (stream) => resetStream(stream, NGHTTP2_INTERNAL_ERROR));
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.origin],
      upstream: http2,
    });
    assert.equal((await rawRequest(t, port, get('/'))).status, 502);
    assert.match(
      (await event(0)).upstreamError?.cause ?? '',
      /stream reset by the server \(INTERNAL\)/,
    );
  });

  test('rejects a response whose content begins before its header', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      socket.write(frame(FRAMES.settings, 0, 0), 'latin1');
      const header = frame(FRAMES.headers, END_HEADERS, 1, headerBlock([':status', '200']));
      const response =
        frame(FRAMES.data, 0, 1, 'first') + header + frame(FRAMES.data, END_STREAM, 1, 'last');
      socket.once('data', () => socket.write(response, 'latin1'));
    });
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: http2,
    });
    assert.equal((await rawRequest(t, port, get('/'))).status, 502);
    assert.match(
      (await event(0)).upstreamError?.cause ?? '',
      /invalid HTTP\/2 on the stream \(PROTOCOL\)/,
    );
  });

  test('reports a server that only speaks HTTP/1.1', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: http2,
    });
    assert.equal((await rawRequest(t, port, get('/'))).status, 502);
    const { upstreamError } = await event(0);
    assert.match(upstreamError?.cause ?? '', /the server does not support HTTP\/2/);
    assert.match(upstreamError?.hint ?? '', /remove upstreams\.main\.http2/);
  });

  test('gets no new requests after 10 s without data, but keeps earlier ones', async (t) => {
    let finish: (() => void) | undefined;
    const upstream = await startServer(t, (stream, headers) => {
      const respond = (): void => stream.respond({}, { endStream: true });
      if (headers[':path'] === '/report') finish = respond;
      else respond();
    });
    const { clock, skip } = manualMonotonicClock();
    const options = {
      servers: [upstream.origin],
      upstream: { ...http2, timeoutMs: 60_000 },
      clock,
    };
    const { port } = await startProxyOnly(t, options);
    await rawRequest(t, port, get('/first'));
    const report = rawRequest(t, port, get('/report'));
    await eventually('the request', () => finish !== undefined);
    skip(10_000);
    assert.equal((await rawRequest(t, port, get('/other'))).status, 200);
    assert.equal(upstream.sessions.size, 2);
    finish?.();
    assert.equal((await report).status, 200);
  });

  test('aborts only the stream of a client that disconnects', async (t) => {
    let closed = 0;
    const upstream = await startServer(t, (stream, headers) => {
      stream.on('close', () => closed++);
      if (headers[':path'] === '/other')
        systemClock.after(100, () => stream.respond({}, { endStream: true }));
    });
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.origin],
      upstream: http2,
    });
    const abort = new AbortController();
    const aborted = fetch(`http://127.0.0.1:${port}/`, { signal: abort.signal }).catch(
      () => 'aborted',
    );
    await eventually('the request', () => gateway.inFlight === 1);
    const other = rawRequest(t, port, get('/other'));
    abort.abort();
    assert.equal(await aborted, 'aborted');
    assert.equal((await other).status, 200);
    await eventually('the end of both streams', () => closed === 2);
    assert.equal(upstream.sessions.size, 1);
  });
});
