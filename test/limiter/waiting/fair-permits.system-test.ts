/** A limit with `fair` is held only while the upstream works, however slow a client is. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { ClientHttp2Stream } from 'node:http2';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import type { RequestOptions } from '../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const MEBIBYTE = 1_048_576;
/** More than the buffers of Sluice and of the operating system hold. */
const CONTENT = randomBytes(16 * MEBIBYTE);
const WAIT_MS = 20_000;
const CAPACITY = {
  key: 'global',
  algorithm: 'concurrency',
  max: 1,
  wait: `${WAIT_MS}ms`,
  fair: 'header:x-client',
};
const UPGRADE = { Connection: 'Upgrade', Upgrade: 'websocket' };

/**
 * Starts an instance with one permit, whose monotonic time passes only with `pass`. Its upstream
 * reads the request, and responds to `/N` with N bytes. With `/N?chunked`, it announces no length.
 */
async function start(t: TestContext, limits: object = {}, app?: object) {
  const paths: string[] = [];
  const upstream = await startUpstream((message, response) => {
    const { url = '' } = message;
    paths.push(url);
    message.resume().on('end', () => {
      if (url.endsWith('?chunked')) response.setHeader('Transfer-Encoding', 'chunked');
      response.end(CONTENT.subarray(0, Number.parseInt(url.slice(1), 10)));
    });
  });
  upstream.server.on('upgrade', (message, socket) => {
    paths.push(message.url ?? '');
    socket.write('HTTP/1.1 101 Switching Protocols\r\n');
    socket.write('Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    socket.on('error', () => {}).pipe(socket);
  });
  t.after(() => upstream.close());

  // The test also runs the periodic timers, so that it knows what each tick has seen.
  const { clock, skip } = manualMonotonicClock();
  const periodic = new Set<() => void>();
  const every = (_ms: number, run: () => void) => {
    periodic.add(run);
    return { cancel: () => void periodic.delete(run) };
  };
  function pass(ms: number): void {
    skip(ms);
    for (const run of [...periodic]) run();
  }

  const allLimits = { capacity: CAPACITY, ...limits };
  const config = {
    shutdownDelay: '0s',
    shutdownTimeout: '0s',
    server: { streamIdleTimeout: '1d', requestTimeout: '1d', headersTimeout: '1d' },
    upstreams: { app: app ?? { servers: [upstream.url], timeout: '1d' } },
    routes: [{ upstream: 'app', limits: Object.keys(allLimits) }],
    limits: allLimits,
  };
  const instance = await startInProcess(config, { ...clock, every });
  t.after(() => instance[Symbol.asyncDispose]());
  const { port } = instance;

  async function send(options: Omit<RequestOptions, 'port'>): Promise<HttpConnection> {
    const connection = await HttpConnection.open(port);
    t.after(() => connection.socket.destroy());
    connection.write(formatRequest({ port, ...options }));
    return connection;
  }

  /** Sends a request over HTTP/2, and leaves the window for its response at 0. */
  async function getWithoutWindow(path: string) {
    const settings = { initialWindowSize: 0 };
    const session = openSession(t, `http://127.0.0.1:${port}`, { settings });
    const stream = session.request({ ':path': path }).on('error', () => {});
    await once(stream, 'response');
    return { session, stream };
  }

  async function visit(): Promise<number> {
    const visitor = await send({ path: '/1', headers: { 'X-Client': 'visitor' } });
    return (await visitor.readReply()).status;
  }

  /** Returns a visitor whose request has been queued for most of `wait`, and is still queued. */
  async function keepVisitorWaiting(): Promise<HttpConnection> {
    const visitor = await send({ path: '/1', headers: { 'X-Client': 'visitor' } });
    const length = (): Promise<number> => metric(instance.adminUrl, /^sluice_queue_length\{/);
    await eventually('a request waits', async () => (await length()) === 1);
    for (let step = 0; step < 9; step++) pass(WAIT_MS / 10);

    assert.equal(await length(), 1);
    return visitor;
  }

  /** Begins an upload that is too large to be received before the decision. */
  async function beginUpload(): Promise<HttpConnection> {
    const headers = { 'Content-Length': String(CONTENT.length) };
    const body = CONTENT.subarray(0, MEBIBYTE + 1);
    const client = await send({ method: 'POST', path: '/2', headers, body });
    await eventually('the upload is forwarded', () => paths.includes('/2'));
    return client;
  }

  return { port, paths, send, getWithoutWindow, visit, keepVisitorWaiting, beginUpload };
}

async function assertContent(stream: ClientHttp2Stream, size: number): Promise<void> {
  assert.ok((await buffer(stream)).equals(CONTENT.subarray(0, size)));
}

describe('the request body under a limit with fair', () => {
  const announcements: Record<string, Record<string, string>> = {
    'a small length': { 'Content-Length': '9' },
    'a huge length': { 'Content-Length': '2000000000' },
    chunks: { 'Transfer-Encoding': 'chunked' },
    gRPC: { 'Content-Length': '9', 'Content-Type': 'application/grpc' },
    'an upgrade': { 'Content-Length': '9', ...UPGRADE },
  };
  for (const [name, announced] of Object.entries(announcements)) {
    it(`takes no permit while it is missing, with ${name}`, async (t) => {
      const { send, visit, paths } = await start(t);
      const headers = { ...announced, Expect: '100-continue' };
      const silent = await send({ method: 'POST', path: '/2', headers });
      assert.equal((await silent.readHead()).status, 100);

      assert.equal(await visit(), 200);
      assert.deepEqual(paths, ['/1']);
    });
  }

  it('takes no permit if a limit would read it, but not in this format', async (t) => {
    const tokens = { key: 'ip', rate: '1000/1m', cost: 'llm-tokens' };
    const { send, visit } = await start(t, { tokens });
    const headers = { 'Content-Length': '9', 'Content-Type': 'image/png', Expect: '100-continue' };
    const silent = await send({ method: 'POST', path: '/2', headers });
    assert.equal((await silent.readHead()).status, 100);

    assert.equal(await visit(), 200);
  });

  it('is forwarded, whether it is smaller or larger than the buffer', async (t) => {
    const { port } = await start(t);
    for (const size of [1, MEBIBYTE, MEBIBYTE + 1, 3 * MEBIBYTE]) {
      const body = CONTENT.subarray(0, size);
      assert.equal((await request({ port, method: 'POST', path: '/1', body })).status, 200);
    }
  });

  it('is not awaited in a stream in both directions', async (t) => {
    const echo = createServer((message, response) => message.pipe(response));
    await once(echo.listen(0, '127.0.0.1'), 'listening');
    t.after(() => void echo.close());
    const servers = [`http://127.0.0.1:${(echo.address() as AddressInfo).port}`];
    const { port } = await start(t, {}, { servers, http2: true });

    const session = openSession(t, `http://127.0.0.1:${port}`);
    const stream = session.request({ ':method': 'POST', 'content-type': 'application/grpc' });
    stream.on('error', () => {}).write('ping');
    assert.equal(String((await once(stream, 'data'))[0]), 'ping');
    await once(stream.end(), 'close');
  });
});

describe('the response under a limit with fair', () => {
  for (const size of [10, MEBIBYTE, CONTENT.length]) {
    it(`holds no permit while ${size} bytes wait for their client`, async (t) => {
      const { getWithoutWindow, visit } = await start(t);
      const { session, stream } = await getWithoutWindow(`/${size}`);
      assert.equal(await visit(), 200);

      session.settings({ initialWindowSize: 65_535 });
      await assertContent(stream, size);
    });
  }

  it('still holds the permits of a limit without fair', async (t) => {
    const own = { key: 'ip', algorithm: 'concurrency', max: 1 };
    const { getWithoutWindow, send } = await start(t, { own });
    await getWithoutWindow('/10');

    assert.equal((await (await send({ path: '/1' })).readReply()).status, 429);
  });

  it('arrives completely if it is larger than the buffer', async (t) => {
    const { getWithoutWindow, port } = await start(t);
    const { session, stream } = await getWithoutWindow(`/${3 * MEBIBYTE}`);
    session.settings({ initialWindowSize: 65_535 });
    await assertContent(stream, 3 * MEBIBYTE);

    const response = await fetch(`http://127.0.0.1:${port}/${CONTENT.length}`);
    assert.ok(CONTENT.equals(await response.bytes()));
  });
});

describe('a long transfer under a limit with fair', () => {
  it('keeps its permit and completes if it is an upload that pauses', async (t) => {
    const { beginUpload, keepVisitorWaiting } = await start(t);
    const uploader = await beginUpload();
    const visitor = await keepVisitorWaiting();

    uploader.write(CONTENT.subarray(MEBIBYTE + 1));
    assert.equal((await uploader.readReply()).status, 200);
    assert.equal((await visitor.readReply()).status, 200);
  });

  it('keeps its permit and completes if it is an unread response without a length', async (t) => {
    const { getWithoutWindow, keepVisitorWaiting } = await start(t);
    const { session, stream } = await getWithoutWindow(`/${3 * MEBIBYTE}?chunked`);
    const visitor = await keepVisitorWaiting();

    session.settings({ initialWindowSize: 65_535 });
    await assertContent(stream, 3 * MEBIBYTE);
    assert.equal((await visitor.readReply()).status, 200);
  });

  it('does not release a second permit when a download ends', async (t) => {
    const { getWithoutWindow, beginUpload, keepVisitorWaiting } = await start(t);
    const { session, stream } = await getWithoutWindow(`/${3 * MEBIBYTE}`);
    await beginUpload();
    session.settings({ initialWindowSize: 65_535 });
    await assertContent(stream, 3 * MEBIBYTE);

    await keepVisitorWaiting();
  });

  it('holds no permit and stays open if it is a WebSocket', async (t) => {
    const { send, visit } = await start(t);
    const tunnel = await send({ headers: UPGRADE });
    assert.equal((await tunnel.readHead()).status, 101);
    assert.equal(await visit(), 200);

    const echo = once(tunnel.socket, 'data');
    tunnel.write('ping');
    assert.equal(String((await echo)[0]), 'ping');
    tunnel.socket.destroy();
  });
});
