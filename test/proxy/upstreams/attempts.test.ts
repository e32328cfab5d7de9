/** Tests what clients get when an upstream fails, and which requests are sent again. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { describe, test } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi';
/** Start of a request for a WebSocket. */
const UPGRADE = 'GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n';
/** Start of a response after which an idle connection stays open for the whole test. */
const KEPT = 'HTTP/1.1 200 OK\r\nKeep-Alive: timeout=60\r\n';
/** The discard port is privileged and unused, so connections are refused. */
const DEAD = 'http://127.0.0.1:9';

describe('upstream failures', () => {
  test('an upstream that is down causes a 502, as problem+json without internals', async (t) => {
    const { port, event } = await startProxyOnly(t, { servers: [DEAD] });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 502);
    assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
    assert.ok(!response.body.includes('127.0.0.1'));
    const { outcome, error, upstream } = await event(0);
    assert.deepEqual(
      { outcome, error, upstream },
      { outcome: 'error', error: 'upstream_unreachable', upstream: 'main' },
    );
  });

  test('an upstream that is too slow causes a 504, and its connection is closed', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { timeoutMs: 100 },
    });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 504);
    assert.equal((await event(0)).error, 'upstream_timeout');
    await eventually('the upstream connection to close', () => upstream.sockets.size === 0);
  });

  test('a slow upload does not count as a slow upstream', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      req.resume();
      req.on('end', () => res.end('done'));
    });
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { timeoutMs: 600 },
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    for (let i = 0; i < 15; i++) {
      raw.send('2\r\nab\r\n');
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    raw.send('0\r\n\r\n');
    assert.equal(parseResponse(await raw.until((text) => text.includes('done'))).status, 200);
  });

  for (const [name, answer, end] of [
    ['with a length', 'HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf', 'destroy'],
    ['in chunks', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n', 'destroy'],
    // Here, closing the connection would complete the body.
    ['without either', 'HTTP/1.1 200 OK\r\n\r\nhalf', 'resetAndDestroy'],
  ] as const) {
    test(`a crash in the middle of a body ${name} truncates the message`, async (t) => {
      await using upstream = await startRawUpstream((socket) =>
        socket.once('data', () => socket.write(answer)),
      );
      const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
      const raw = await RawClient.open(t, port);
      raw.send(GET);
      await raw.until((text) => text.includes('half'));
      for (const socket of upstream.sockets) socket[end]();
      const text = await raw.closed();
      assert.ok(!text.includes('\r\n0\r\n'), 'no clean end');
      const { outcome, error, status } = await event(0);
      assert.deepEqual(
        { outcome, error, status },
        { outcome: 'error', error: 'upstream_truncated', status: 200 },
      );
    });
  }

  test('an HTTP/1.0 client gets a reset, because a close looks like a full body', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () =>
        socket.write('HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n'),
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send('GET / HTTP/1.0\r\n\r\n');
    await raw.until((text) => text.includes('half'));
    for (const socket of upstream.sockets) socket.destroy();
    await raw.closed();
    assert.equal(raw.failed, true);
    assert.equal(raw.ended, false);
  });

  test('a body that stalls is aborted after the body timeout', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf')),
    );
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { bodyTimeoutMs: 100 },
    });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await raw.closed();
    assert.equal((await event(0)).error, 'upstream_truncated');
  });

  test('if the first server is down, requests with any method go to another one', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('alive'));
    let retries = 0;
    const { port } = await startProxyOnly(t, {
      servers: [DEAD, upstream.url],
      telemetry: { upstreamRetry: () => void retries++ },
    });
    for (const request of [GET, GET, POST, POST])
      assert.equal((await rawRequest(t, port, request)).body, 'alive');
    assert.equal(retries, 2);
  });

  test('a refused connection is tried again at the only address, with any method', async (t) => {
    const serverPort = await freePort();
    const origin = `http://127.0.0.1:${serverPort}`;
    const server = createServer((_req, res) => res.end('alive'));
    t.after(() => server.close().closeAllConnections());
    // As with a Kubernetes Service, the second connection reaches a server and the first does not.
    const upstreamRetry = (): void => void server.listen(serverPort, '127.0.0.1');
    const { port } = await startProxyOnly(t, { servers: [origin], telemetry: { upstreamRetry } });
    assert.equal((await rawRequest(t, port, POST)).body, 'alive');
  });

  test('the only address is tried as often as `retries` allows, unless TLS fails', async (t) => {
    await using plain = await startUpstream((_req, res) => res.end());
    for (const [server, upstream, expected] of [
      [DEAD, { retries: 0 }, 0],
      [DEAD, { retries: 3 }, 3],
      [DEAD, { retries: 3, http2: true }, 3],
      [plain.url.replace('http:', 'https:'), { retries: 3 }, 0],
    ] as const) {
      let retries = 0;
      const telemetry = { upstreamRetry: () => void retries++ };
      const { port } = await startProxyOnly(t, { servers: [server], upstream, telemetry });
      assert.equal((await rawRequest(t, port, POST)).status, 502);
      assert.equal(retries, expected);
    }
  });

  test('a streamed body that has not been read yet goes to another server, too', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      let size = 0;
      req.on('data', (chunk: Buffer) => {
        size += chunk.length;
      });
      req.on('end', () => res.end(String(size)));
    });
    const { port } = await startProxyOnly(t, { servers: [DEAD, upstream.url] });
    const bigHead = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n';
    const big = bigHead + 'x'.repeat(100_000);
    for (let i = 0; i < 2; i++) assert.equal((await rawRequest(t, port, big)).body, '100000');
  });

  test('after a connection breaks, a GET is retried, a POST or PATCH never', async (t) => {
    let seen = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.destroy();
      }),
    );
    await using other = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.destroy();
      }),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url, other.url] });
    assert.equal((await rawRequest(t, port, POST)).status, 502);
    assert.equal(seen, 1, 'the POST was sent once');
    assert.equal((await rawRequest(t, port, POST.replace('POST', 'PATCH'))).status, 502);
    assert.equal(seen, 2, 'the PATCH was sent once');
    assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.ok(seen >= 4, 'the GET was sent twice');
  });

  test('after the keep-alive race, a GET is retried, a POST or PATCH is not', async (t) => {
    for (const [method, request, status] of [
      ['GET', GET, 200],
      ['POST', POST, 502],
      ['PATCH', POST.replace('POST', 'PATCH'), 502],
    ] as const) {
      // Responds to the first request of each connection, and closes it on the second.
      const seen: string[] = [];
      const upstream = await startRawUpstream((socket: Socket) => {
        let count = 0;
        socket.on('data', (chunk) => {
          seen.push(chunk.toString('latin1').split(' ')[0] ?? '');
          if (++count === 1) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
          else socket.destroy();
        });
      });
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        upstream: { retries: 0 },
      });
      assert.equal((await rawRequest(t, port, GET)).status, 200);
      assert.equal((await rawRequest(t, port, request)).status, status);
      assert.equal(seen.filter((each) => each === method).length, method === 'GET' ? 3 : 1);
    }
  });

  test('an idle connection is closed before gunicorn closes it, after 2 s', async (t) => {
    // The timer of the pool starts last. Here, timers run only when the test calls them.
    let timer: { readonly ms: number; readonly run: () => void } | undefined;
    const every: Clock['every'] = (ms, run) => {
      timer = { ms, run };
      return { cancel: () => {} };
    };
    let isClosed = false;
    await using upstream = await startRawUpstream((socket: Socket) => {
      socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'));
      socket.on('close', () => {
        isClosed = true;
      });
    });
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      clock: { ...manualMonotonicClock().clock, every },
    });
    assert.equal((await rawRequest(t, port, POST)).status, 200);
    assert.ok(timer);
    for (let elapsedMs = timer.ms; elapsedMs < 2_000; elapsedMs += timer.ms) timer.run();
    await eventually('the end of the idle connection', () => isClosed);
  });

  test('a request is not retried once its response has begun', async (t) => {
    let seen = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.end('HTTP/1.1 200 OK\r\nContent-Le');
      }),
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url, DEAD],
      upstream: { retries: 3 },
    });
    for (let i = 0; i < 2; i++) assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.equal(seen, 2);
  });

  test('a failing server is ejected, tried again later, and returned to rotation', async (t) => {
    const ejected: string[] = [];
    let healthy = false;
    let requests = 0;
    await using flaky = await startRawUpstream((socket) =>
      socket.on('data', () => {
        requests++;
        if (healthy) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nflaky');
        else socket.end('nonsense\r\n\r\n');
      }),
    );
    await using steady = await startUpstream((_req, res) => res.end('steady'));
    let skippedMs = 0;
    const clock = systemClockWith({
      monotonic: () => systemClock.monotonic() + skippedMs,
    });
    const { port } = await startProxyOnly(t, {
      clock,
      // Otherwise, connections that are opened right after the clock has skipped an hour count as
      // idle for that long.
      server: { headersTimeoutMs: 0, requestTimeoutMs: 0, keepAliveTimeoutMs: 0 },
      servers: [flaky.url, steady.url],
      upstream: { ejectAfter: 2, ejectForMs: 3_600_000, retries: 0 },
      telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
    });
    for (let i = 0; i < 4; i++) await rawRequest(t, port, GET);
    assert.deepEqual(ejected, [flaky.url]);
    assert.equal(requests, 2);
    for (let i = 0; i < 4; i++) assert.equal((await rawRequest(t, port, GET)).body, 'steady');
    assert.equal(requests, 2, 'no requests while ejected');
    healthy = true;
    skippedMs = 3_600_000;
    const bodies = new Set<string>();
    for (let i = 0; i < 4; i++) bodies.add((await rawRequest(t, port, GET)).body);
    assert.deepEqual([...bodies].sort(), ['flaky', 'steady']);
  });

  for (const [how, status, timeoutMs, refuse] of [
    ['by closing', 502, 0, (socket: Socket) => socket.end()],
    ['in another protocol', 502, 0, (socket: Socket) => socket.end('nonsense\r\n\r\n')],
    ['by silence', 504, 50, () => {}],
  ] as const) {
    test(`a server that refuses an upgrade ${how} is not ejected`, async (t) => {
      const listener = (socket: Socket): void => void socket.once('data', () => refuse(socket));
      await using a = await startRawUpstream(listener);
      await using b = await startRawUpstream(listener);
      const ejected: string[] = [];
      const { port } = await startProxyOnly(t, {
        servers: [a.url, b.url],
        upstream: { ejectAfter: 1, timeoutMs },
        telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
      });
      for (const rest of ['\r\n', 'Content-Length: 0\r\n\r\n'])
        assert.equal((await rawRequest(t, port, UPGRADE + rest)).status, status);
      assert.deepEqual(ejected, []);

      await rawRequest(t, port, GET);
      assert.equal(ejected.length, 1, 'the same failure counts for an ordinary request');
    });
  }

  test('a server to which an upgrade cannot connect is ejected', async (t) => {
    await using steady = await startUpstream((_req, res) => res.end('steady'));
    const ejected: string[] = [];
    const { port } = await startProxyOnly(t, {
      servers: [DEAD, steady.url],
      upstream: { ejectAfter: 1 },
      telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
    });
    for (let i = 0; i < 2; i++) await rawRequest(t, port, `${UPGRADE}\r\n`);
    assert.deepEqual(ejected, [DEAD]);
  });

  test('the last server is never ejected', async (t) => {
    let requests = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        requests++;
        socket.end('nonsense\r\n\r\n');
      }),
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { ejectAfter: 1 },
    });
    for (let i = 0; i < 3; i++) assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.equal(requests, 3);
  });

  test('the response of a server that rejects an upload and closes gets through', async (t) => {
    const heads = ['Content-Length: 2', 'Connection: close'];
    for (const [i, head] of heads.entries()) {
      const upstream = await startRawUpstream((socket) => {
        socket.once('data', () => {
          socket.pause();
          // Closing with unread data resets the connection.
          socket.write(`HTTP/1.1 401 Unauthorized\r\n${head}\r\n\r\nno`, () => socket.destroy());
        });
      });
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      const upload = async (): Promise<string> => {
        const raw = await RawClient.open(t, port);
        raw.send(
          `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n${'x'.repeat(1_000_000)}`,
        );
        return await raw.closed();
      };
      for (const text of await Promise.all(Array.from({ length: 20 }, upload))) {
        assert.match(text, /^HTTP\/1.1 401 /);
        // A body without length that ends with a reset may be incomplete, so its last chunk is
        // missing.
        assert.match(text, i === 0 ? /no$/ : /no\r\n$/);
      }
    }
  });

  test('a response before the end of the request is forwarded', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () =>
        socket.write('HTTP/1.1 413 Too Large\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig'),
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n${'x'.repeat(50_000)}`);
    const response = parseResponse(await raw.until((text) => text.endsWith('big')));
    assert.equal(response.status, 413);
    assert.deepEqual(values(response.fields, 'connection'), ['close']);
    await raw.closed();
  });

  test('extra bytes close the connection and do not become the next response', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(`${KEPT}Content-Length: 2\r\n\r\nok${KEPT}Content-Length: 6\r\n\r\npoison`),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (let i = 0; i < 3; i++) {
      assert.equal((await rawRequest(t, port, GET)).body, 'ok');
      await eventually('the connection to be closed', () => upstream.sockets.size === 0);
    }
  });

  test('a response with a body that its status forbids closes the connection', async (t) => {
    for (const head of [
      '204 No Content\r\nContent-Length: 6',
      '204 No Content\r\nTransfer-Encoding: chunked',
      '304 Not Modified\r\nTransfer-Encoding: chunked',
    ]) {
      const upstream = await startRawUpstream(respondWith(`${KEPT.replace('200 OK', head)}\r\n`));
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      assert.equal((await rawRequest(t, port, GET)).status, Number(head.slice(0, 3)));
      await eventually(
        `the connection to be closed after ${head}`,
        () => upstream.sockets.size === 0,
      );
    }
  });

  test('data on an idle connection does not become the next response', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(`${KEPT}Content-Length: 2\r\n\r\nok`),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    await rawRequest(t, port, GET);
    for (const socket of upstream.sockets) socket.write(`${KEPT}Content-Length: 6\r\n\r\npoison`);
    await eventually('the connection to be dropped', () => upstream.sockets.size === 0);
    assert.equal((await rawRequest(t, port, GET)).body, 'ok');
  });

  test('connections are kept and reused', async (t) => {
    const ports = new Set<number | undefined>();
    await using upstream = await startUpstream((req, res) => {
      ports.add(req.socket.remotePort);
      req.resume();
      res.end('ok');
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (let i = 0; i < 5; i++) await rawRequest(t, port, i % 2 === 0 ? GET : POST);
    assert.equal(ports.size, 1);
  });

  test('a server gets no more connections than allowed', async (t) => {
    let open = 0;
    let most = 0;
    await using upstream = await startUpstream((_req, res) => {
      most = Math.max(most, ++open);
      setTimeout(() => {
        open--;
        res.end('ok');
      }, 20);
    });
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { maxConnections: 2 },
    });
    const all = await Promise.all(Array.from({ length: 8 }, () => rawRequest(t, port, GET)));
    assert.ok(all.every((response) => response.status === 200));
    assert.equal(most, 2);
  });
});
