/** Tests that WebSockets and event streams have their own limits, and leave room for requests. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { connect, createServer as createHttp2Server } from 'node:http2';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { StreamLimits } from '../../../src/proxy/upstreams/stream-limits.ts';
import { fitServerToOpenFiles } from '../../../src/runtime/max-open-files.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { SERVER, startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const UPGRADE = 'Connection: Upgrade\r\nUpgrade: websocket\r\n';
const SWITCHING = `HTTP/1.1 101 Switching Protocols\r\n${UPGRADE}\r\n`;
const EVENTS = { 'content-type': 'text/event-stream; charset=utf-8' };
const PAGE = { line: 'GET /', fields: '' };
const LLM_CALL = { line: 'POST /v1/chat/completions', fields: 'Content-Length: 0\r\n' };
const WEBSOCKET = { name: 'WebSockets', line: 'GET /socket', fields: UPGRADE, status: 101 };
const EVENT_STREAM = { name: 'event streams', line: 'GET /events', fields: '', status: 200 };

/** Starts a gateway whose clients are behind a trusted proxy, without `maxConnections`. */
async function startProxied(t: TestContext, origin: string, options: ProxyOptions) {
  const warnings: object[] = [];
  const settings = {
    ...options,
    servers: [origin],
    trustedProxies: ['127.0.0.1', ...(options.trustedProxies ?? [])],
    upstream: { connectTimeoutMs: 200, ...options.upstream },
    logger: { ...silentLogger, warn: (fields: object) => void warnings.push(fields) },
  };
  const running = await startProxyOnly(t, settings);

  /** Sends a request of the client with this number, and waits for the header of the response. */
  const ask = async ({ line, fields }: typeof PAGE, client: number) => {
    const raw = await RawClient.open(t, running.port);
    raw.send(`${line} HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 192.0.2.${client}\r\n${fields}\r\n`);
    const text = await raw.until((received) => received.includes('\r\n\r\n'));
    return { status: Number(text.split(' ')[1]), raw };
  };
  return { ...running, settings, warnings, ask };
}

/** Starts a gateway and an application with pages, WebSockets and event streams. */
async function start(t: TestContext, options: ProxyOptions) {
  const eventStreams: ServerResponse[] = [];
  const upstream = await startUpstream(({ url }, response) => {
    if (url === '/') response.end('ok');
    else if (url === '/download') response.write('start');
    else {
      response.writeHead(200, EVENTS).write(': open\n\n');
      eventStreams.push(response);
    }
  });
  t.after(() => upstream.close());
  upstream.server.on('upgrade', ({ url }, socket) => {
    socket.on('error', () => {}).on('end', () => socket.end());
    socket.resume().write(url === '/socket' ? SWITCHING : 'HTTP/1.1 200 OK\r\n\r\nstart');
  });
  return { ...(await startProxied(t, upstream.url, options)), upstream, eventStreams };
}

/** Starts an application that speaks HTTP/2 without TLS, and accepts WebSockets on that port. */
async function startHttp2Upstream(t: TestContext) {
  const http2 = createHttp2Server(({ url }, response) => {
    if (url === '/') response.end('ok');
    else response.writeHead(200, EVENTS).write(': open\n\n');
  });
  const upstream = await startRawUpstream((socket: Socket) =>
    socket.once('readable', () => {
      const first: Buffer = socket.read();
      if (first.includes('PRI *')) {
        socket.unshift(first);
        http2.emit('connection', socket);
      } else socket.resume().write(SWITCHING);
    }),
  );
  t.after(() => upstream.close());
  return upstream;
}

for (const kind of [WEBSOCKET, EVENT_STREAM]) {
  describe(kind.name, () => {
    test('give their connection back to the bound for ordinary requests', async (t) => {
      const { port, ask, warnings } = await start(t, { server: { maxConnections: 10_000 } });
      const clients: RawClient[] = [];
      for (let i = 0; i < 1_100; i++) {
        const client = await RawClient.open(t, port);
        const forwarded = `X-Forwarded-For: 10.0.${i >> 8}.${i & 255}`;
        client.send(`${kind.line} HTTP/1.1\r\nHost: h\r\n${forwarded}\r\n${kind.fields}\r\n`);
        await once(client.socket, 'data');
        clients.push(client);
      }

      assert.ok(clients.every(({ text }) => text.startsWith(`HTTP/1.1 ${kind.status}`)));
      assert.equal((await ask(PAGE, 1)).status, 200);
      assert.deepEqual(warnings, []);
    });

    test('have a limit in all, which outlasts a reload and frees what ends', async (t) => {
      const { ask, gateway, snapshot, settings, event, upstream } = await start(t, {
        server: { maxStreams: 2 },
      });
      const first = await ask(kind, 1);
      await ask(kind, 2);
      gateway.apply(snapshot({ ...settings, upstream: { ...settings.upstream, ejectAfter: 1 } }));

      assert.equal((await ask(kind, 3)).status, 503);
      const { error, upstreamError } = await event(0);
      assert.equal(error, 'too_many_streams');
      assert.match(upstreamError?.hint ?? '', /server\.maxStreams /);
      await eventually('the refused stream to close', () => upstream.sockets.size === 2);
      assert.equal((await ask(PAGE, 3)).status, 200);

      first.raw.socket.destroy();
      await event(2);
      await eventually('the first stream to close', () => upstream.sockets.size <= 2);
      assert.equal((await ask(kind, 3)).status, kind.status);
    });

    test('have a limit for each client behind a proxy', async (t) => {
      const { ask } = await start(t, { server: { maxStreamsPerClient: 1 } });
      assert.equal((await ask(kind, 1)).status, kind.status);
      assert.equal((await ask(kind, 1)).status, 503);
      assert.equal((await ask(PAGE, 1)).status, 200);
      assert.equal((await ask(kind, 2)).status, kind.status);
    });

    test('count toward a maxConnections that is set, which warns once', async (t) => {
      const { ask, warnings } = await start(t, { upstream: { maxConnections: 2 } });
      for (const client of [1, 2]) assert.equal((await ask(kind, client)).status, kind.status);
      assert.equal((await ask(kind, 3)).status, 503);
      assert.equal((await ask(PAGE, 4)).status, 503);
      assert.equal(warnings.length, 1);
      assert.match(JSON.stringify(warnings), /upstreams\.main\.maxConnections/);
    });

    test('count toward a maxConnectionsPerClient that is set', async (t) => {
      const { ask } = await start(t, { upstream: { maxConnectionsPerClient: 1 } });
      assert.equal((await ask(kind, 1)).status, kind.status);
      assert.equal((await ask(PAGE, 1)).status, 503);
      assert.equal((await ask(PAGE, 2)).status, 200);
    });

    test('have their limits with an HTTP/2 upstream', async (t) => {
      const { url } = await startHttp2Upstream(t);
      const options = { server: { maxStreams: 1 }, upstream: { http2: true } };
      const { ask } = await startProxied(t, url, options);
      assert.equal((await ask(kind, 1)).status, kind.status);
      assert.equal((await ask(kind, 2)).status, 503);
      assert.equal((await ask(PAGE, 2)).status, 200);
    });

    describe('when one client has most of them, and all are in use', () => {
      const server = { maxStreams: 20, maxStreamsPerClient: 18 };

      /** Opens 18 streams of the client with this number, and then 2 of another client. */
      async function fill(t: TestContext, largest: number, trustedProxies: string[] = []) {
        const closed: string[] = [];
        const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
        const running = await start(t, { server, telemetry, trustedProxies });
        const held: RawClient[] = [];
        for (let i = 0; i < 20; i++) held.push((await running.ask(kind, i < 18 ? largest : 2)).raw);
        return { ...running, closed, held };
      }

      test('that client makes room until it has 16', async (t) => {
        const { ask, held, closed, warnings, event, upstream } = await fill(t, 1);
        assert.equal((await ask(kind, 3)).status, kind.status);
        assert.equal((await ask(kind, 3)).status, kind.status);

        for (const index of [0, 1]) {
          const { error, clientIp, status } = await event(index);
          assert.deepEqual([error, clientIp, status], ['evicted', '192.0.2.1', kind.status]);
        }
        await eventually('two ends', () => held.filter(({ ended }) => ended).length === 2);
        await eventually('their upstream connections to close', () => upstream.sockets.size === 20);
        assert.ok(held.every(({ text }) => !text.endsWith('0\r\n\r\n')));
        assert.equal((await ask(kind, 4)).status, 503);
        assert.deepEqual(closed, ['largest_client', 'largest_client']);
        assert.equal(warnings.length, 1);
        assert.match(JSON.stringify(warnings), /"client":"192\.0\.2\.1"/);
      });

      test('a trusted proxy that names no client keeps its streams', async (t) => {
        const { ask, closed } = await fill(t, 1, ['192.0.2.1']);
        assert.equal((await ask(kind, 3)).status, 503);
        assert.deepEqual(closed, []);
      });

      test('no stream ends for a request that does not become a stream', async (t) => {
        const { ask, closed } = await fill(t, 1);
        assert.equal((await ask({ line: 'GET /download', fields: UPGRADE }, 3)).status, 200);
        assert.equal((await ask(LLM_CALL, 3)).status, 200);
        assert.deepEqual(closed, []);
      });
    });
  });
}

test('the answers of an LLM are never ended to make room', async (t) => {
  const { ask, events } = await start(t, { server: { maxStreams: 18, maxStreamsPerClient: 18 } });
  for (let i = 0; i < 18; i++) await ask(LLM_CALL, 1);
  assert.equal((await ask(EVENT_STREAM, 2)).status, 503);
  assert.ok(events.every(({ error }) => error !== 'evicted'));
});

test('headers of a request do not make it a stream', async (t) => {
  const { ask } = await start(t, { server: { maxStreams: 1 } });
  for (const fields of [UPGRADE, 'Accept: text/event-stream\r\n'])
    assert.equal((await ask({ line: 'GET /download', fields }, 1)).status, 200);
  assert.equal((await ask(WEBSOCKET, 1)).status, 101);
});

test('the connection of an event stream that has ended is reused', async (t) => {
  const { ask, eventStreams, event, upstream } = await start(t, { server: { maxStreams: 1 } });
  await ask(EVENT_STREAM, 1);
  eventStreams[0]?.end();
  await event(0);
  assert.equal((await ask(EVENT_STREAM, 2)).status, 200);
  assert.equal(upstream.sockets.size, 1);
});

test('the answer of an LLM is not thrown away at the limit', async (t) => {
  const { ask } = await start(t, { server: { maxStreams: 1 } });
  await ask(EVENT_STREAM, 1);
  assert.equal((await ask(LLM_CALL, 2)).status, 200);
});

test('the event streams on one HTTP/2 connection count for their client', async (t) => {
  const { port } = await start(t, { server: { maxStreamsPerClient: 2 } });
  const session = connect(`http://127.0.0.1:${port}`).on('error', () => {});
  t.after(() => session.destroy());

  const statuses: unknown[] = [];
  for (const path of ['/events', '/events', '/events', '/']) {
    const request = session.request({ ':path': path }).on('error', () => {});
    const [headers] = await once(request, 'response');
    statuses.push(headers[':status']);
  }
  assert.deepEqual(statuses, [200, 200, 503, 200]);
});

test('WebSockets share maxConnections with the HTTP/2 connections to a server', async (t) => {
  const { url, sockets } = await startHttp2Upstream(t);
  const { ask } = await startProxied(t, url, { upstream: { http2: true, maxConnections: 2 } });
  assert.equal((await ask(PAGE, 1)).status, 200);
  for (const client of [1, 2]) assert.equal((await ask(WEBSOCKET, client)).status, 101);
  assert.equal((await ask(PAGE, 3)).status, 503);
  await eventually('the idle HTTP/2 connection to close', () => sockets.size === 2);
});

test('a WebSocket skips an HTTP/2 server that has free streams, but no connection', async (t) => {
  const [first, second] = [await startHttp2Upstream(t), await startHttp2Upstream(t)];
  const { ask, gateway, snapshot, settings } = await startProxied(t, first.url, {
    upstream: { http2: true, maxConnections: 1 },
  });
  gateway.apply(snapshot({ ...settings, servers: [first.url, second.url] }));
  assert.equal((await ask(EVENT_STREAM, 1)).status, 200);
  assert.equal((await ask(PAGE, 2)).status, 200);
  await eventually('the end of the page', () => gateway.inFlight === 1);

  // The server with the event stream is next.
  assert.equal((await ask(WEBSOCKET, 3)).status, 101);
});

describe('the default limits', () => {
  const settings = { ...SERVER, maxConnections: 10_000 };

  const openStream = () => ({ kind: 'client', evict: () => {} }) as const;

  /** Adds streams until one is refused, and returns their number and the reason. */
  function fill(limits: StreamLimits, clientOf: (index: number) => string) {
    for (let count = 0; ; count++) {
      const refusal = limits.add(clientOf(count), openStream());
      if (refusal !== undefined) return { count, code: refusal.code };
    }
  }

  test('leave client connections and open files to ordinary requests', () => {
    const withManyFiles = fill(new StreamLimits(fitServerToOpenFiles(settings, 1_048_576)), String);
    assert.deepEqual(withManyFiles, { count: 7_500, code: 'stream_limit' });
    const withFewFiles = fill(new StreamLimits(fitServerToOpenFiles(settings, 4_096)), String);
    assert.deepEqual(withFewFiles, { count: 1_488, code: 'stream_limit' });
  });

  for (const clients of [24, 27, 50]) {
    test(`give a visitor six streams while ${clients} clients take all that they get`, () => {
      const limits = new StreamLimits({ ...settings, maxStreams: 1_000 });
      for (let client = 0; client < clients; client++) fill(limits, () => `${client}`);
      for (let i = 0; i < 6; i++) assert.equal(limits.add('visitor', openStream()), undefined);
    });
  }

  test('leave streams to others while ten clients take all that they get', () => {
    const limits = new StreamLimits(settings);
    const counts = Array.from({ length: 10 }, (_, client) => fill(limits, () => `${client}`).count);
    assert.equal(counts[0], 1_500);
    assert.equal(limits.add('other', openStream()), undefined);
  });
});
