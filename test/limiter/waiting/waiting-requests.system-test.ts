/** What happens to a request in the proxy while it waits in the queue of a limit. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { renameSync, writeFileSync } from 'node:fs';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const MEGABYTE = 1_048_576;
const PERMIT = { key: 'global', algorithm: 'concurrency', max: 1, wait: '1m', fair: 'none' };
const UPGRADE = { Connection: 'Upgrade', Upgrade: 'websocket' };

type Instance = Pick<Gateway, 'port' | 'adminPort' | 'adminUrl' | 'configFile' | 'stdout'>;

/**
 * Starts an upstream that responds with the size of the request body, and echoes after an upgrade.
 * A request for `/hold` ends only after `release`.
 */
async function startHoldingUpstream(t: TestContext) {
  const released = Promise.withResolvers<void>();
  const paths: (string | undefined)[] = [];
  const upstream = await startUpstream(async (message, response) => {
    paths.push(message.url);
    const body = await buffer(message);
    if (message.url === '/hold') await released.promise;
    response.end(String(body.length));
  });
  upstream.server.on('upgrade', (message, socket) => {
    paths.push(message.url);
    socket.write('HTTP/1.1 101 Switching Protocols\r\n');
    socket.write('Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    socket.on('error', () => {}).pipe(socket);
  });
  t.after(() => upstream.close());
  return { url: upstream.url, paths, release: released.resolve };
}

/** Starts an instance whose only permit is taken until `release` is called. */
async function startBusy<I extends Instance & AsyncDisposable>(
  t: TestContext,
  start: (config: object) => Promise<I>,
  settings: (url: string) => object = () => ({}),
) {
  const { url, paths, release } = await startHoldingUpstream(t);
  const config = {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    shutdownTimeout: '1s',
    upstreams: { app: { servers: [url] } },
    routes: [{ upstream: 'app', limits: ['permit'] }],
    limits: { permit: PERMIT },
    ...settings(url),
  };
  const instance = await start(config);
  t.after(() => instance[Symbol.asyncDispose]());
  const { port } = instance;

  const holder = await HttpConnection.open(port);
  t.after(() => holder.socket.destroy());
  holder.write(formatRequest({ port, path: '/hold' }));
  await eventually('the permit is taken', () => paths.length === 1);

  async function queued(count: number): Promise<void> {
    const length = (): Promise<number> => metric(instance.adminUrl, /^sluice_queue_length\{/);
    await eventually(`${count} requests wait`, async () => (await length()) === count);
  }

  async function send(options: Omit<RequestOptions, 'port'> = {}): Promise<HttpConnection> {
    const connection = await HttpConnection.open(port);
    t.after(() => connection.socket.destroy());
    connection.write(formatRequest({ port, ...options }));
    return connection;
  }

  async function reload(changes: object): Promise<void> {
    assert.ok(instance.configFile);
    writeFileSync(`${instance.configFile}.new`, JSON.stringify({ ...config, ...changes }));
    renameSync(`${instance.configFile}.new`, instance.configFile);
    const reply = await request({ method: 'POST', port: instance.adminPort, path: '/v1/reload' });
    assert.equal(reply.status, 200, reply.text());
  }

  /** Asserts that no request but the first was forwarded, and that the permit is free again. */
  async function assertNothingLeaked(): Promise<void> {
    release();
    assert.equal((await request({ port, path: '/next' })).status, 200);
    assert.deepEqual(paths, ['/hold', '/next']);
  }

  return { instance, port, paths, release, queued, send, reload, assertNothingLeaked };
}

function connectHttp2(t: TestContext, port: number): ClientHttp2Session {
  return openSession(t, `http://127.0.0.1:${port}`);
}

function post(session: ClientHttp2Session, path = '/'): ClientHttp2Stream {
  return session.request({ ':method': 'POST', ':path': path }).on('error', () => {});
}

async function resultOf(stream: ClientHttp2Stream): Promise<string> {
  const [headers] = await once(stream, 'response');
  return `${headers[':status']} ${await buffer(stream)}`;
}

function summaryOf(reply: Reply): string {
  return `${reply.status} ${reply.text()}`;
}

describe('a waiting request whose client disconnects', () => {
  const requests: Record<string, Omit<RequestOptions, 'port'>> = {
    'without a body': {},
    'with a small body': { method: 'POST', body: 'small' },
    'with an incomplete body': { method: 'POST', headers: { 'Content-Length': '9' }, body: 'x' },
    'with a body of megabytes': { method: 'POST', body: Buffer.alloc(6 * MEGABYTE) },
    'with an upgrade': { headers: UPGRADE },
    'with an upgrade and a body': { method: 'POST', headers: UPGRADE, body: 'small' },
  };
  for (const [name, options] of Object.entries(requests)) {
    it(`leaves the queue ${name}`, async (t) => {
      const busy = await startBusy(t, startInProcess);
      const client = await busy.send(options);
      await busy.queued(1);

      client.halfClose();
      await busy.queued(0);
      await busy.assertNothingLeaked();
    });
  }

  it('leaves the queue when its HTTP/2 stream is reset', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const stream = post(connectHttp2(t, busy.port));
    stream.write('a part');
    await busy.queued(1);

    stream.close(constants.NGHTTP2_CANCEL);
    await busy.queued(0);
    await busy.assertNothingLeaked();
  });

  it('leaves the queue when its body turns out to be too large', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({ server: { maxBodyBytes: 4 } }));
    const client = await busy.send({ method: 'POST', headers: { 'Transfer-Encoding': 'chunked' } });
    await busy.queued(1);

    client.write('5\r\nlarge\r\n');
    assert.equal((await client.readReply()).status, 413);
    await busy.queued(0);
    await busy.assertNothingLeaked();
  });
});

describe('a request that has waited', () => {
  it('may have a body as large as the maxBodyBytes of its route', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({
      server: { maxBodyBytes: 4 },
      routes: [{ upstream: 'app', maxBodyBytes: 5, limits: ['permit'] }],
    }));
    const chunked = { method: 'POST', headers: { 'Transfer-Encoding': 'chunked' } };
    const fitting = await busy.send({ ...chunked, body: '5\r\nlarge\r\n0\r\n\r\n' });
    const tooLarge = await busy.send(chunked);
    await busy.queued(2);

    tooLarge.write('6\r\nlarger\r\n');
    assert.equal((await tooLarge.readReply()).status, 413);
    busy.release();
    assert.equal((await fitting.readReply()).text(), '5');
  });

  it('is forwarded with its whole body, whatever part was read meanwhile', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const sizes = [1, 100_000, 10 * MEGABYTE];
    const clients: HttpConnection[] = [];
    for (const size of sizes) {
      clients.push(await busy.send({ method: 'POST', body: Buffer.alloc(size) }));
    }
    const chunked = await busy.send({
      method: 'POST',
      headers: { 'Transfer-Encoding': 'chunked' },
      body: '3\r\none\r\n',
    });
    await busy.queued(sizes.length + 1);

    busy.release();
    for (const [index, client] of clients.entries()) {
      assert.equal(summaryOf(await client.readReply()), `200 ${sizes[index]}`);
    }
    chunked.write('3\r\ntwo\r\n0\r\n\r\n');
    assert.equal(summaryOf(await chunked.readReply()), '200 6');
  });

  it('gets 100 Continue only when it is allowed', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const headers = { Expect: '100-continue', 'Content-Length': '4' };
    const client = await busy.send({ method: 'POST', headers });
    await busy.queued(1);
    assert.equal(client.socket.bytesRead, 0);

    busy.release();
    assert.equal((await client.readHead()).status, 100);
    client.write('body');
    assert.equal(summaryOf(await client.readReply()), '200 4');
  });

  it('is upgraded, and keeps the bytes that were sent early, in their order', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const client = await busy.send({ headers: UPGRADE });
    await busy.queued(1);
    for (const part of ['first,', 'second,']) {
      client.write(part);
      // Sluice reads the part before it answers this request for its metrics.
      await busy.queued(1);
    }

    busy.release();
    assert.equal((await client.readHead()).status, 101);
    client.write('late');
    client.halfClose();
    assert.equal(String(await client.readToEnd()), 'first,second,late');
  });

  it('has all time limits ahead of it, and the wait is not logged as latency', async (t) => {
    const limitMs = 1_500;
    const timeout = `${limitMs}ms`;
    const busy = await startBusy(t, startInProcess, (url) => ({
      server: { requestTimeout: timeout, keepAliveTimeout: timeout, streamIdleTimeout: timeout },
      upstreams: { app: { servers: [url] }, quick: { servers: [url], timeout } },
      routes: [
        { match: { path: '/hold' }, upstream: 'app', limits: ['permit'] },
        { upstream: 'quick', limits: ['permit'] },
      ],
    }));
    const headers = { Expect: '100-continue', 'Content-Length': '4' };
    const upload = await busy.send({ method: 'POST', headers });
    await busy.queued(1);
    const stream = post(connectHttp2(t, busy.port));
    const streamed = resultOf(stream);
    const plain = await busy.send({ path: '/plain' });
    await busy.queued(3);

    const waitMs = 2 * limitMs;
    await sleep(waitMs);
    stream.end('body');
    busy.release();
    assert.equal((await upload.readHead()).status, 100);
    upload.write('body');
    assert.equal(summaryOf(await upload.readReply()), '200 4');
    assert.equal(await streamed, '200 4');
    assert.equal(summaryOf(await plain.readReply()), '200 0');

    const line = await eventually('the request is logged', () =>
      logLines(busy.instance).find(({ path }) => path === '/plain'),
    );
    const latencyMs = Number(line['decisionMs']) + Number(line['upstreamMs']);
    assert.ok(latencyMs <= Number(line['durationMs']) - waitMs + 10, JSON.stringify(line));
  });

  it('still gets a 408 if it then sends nothing', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({ server: { requestTimeout: '1s' } }));
    const client = await busy.send({ method: 'POST', headers: { 'Content-Length': '4' } });
    await busy.queued(1);

    busy.release();
    assert.equal((await client.readReply()).status, 408);
  });
});

describe('waiting requests', () => {
  it('count in the connections of their client', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({
      server: { maxConnectionsPerClient: 2 },
    }));
    const waiting = await busy.send();
    await busy.queued(1);
    assert.equal((await request({ port: busy.port })).status, 503);

    busy.release();
    assert.equal((await waiting.readReply()).status, 200);
  });

  it('do not stall the other uploads of their HTTP/2 connection', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const session = connectHttp2(t, busy.port);
    const results = Array.from({ length: 6 }, () =>
      resultOf(post(session).end(Buffer.alloc(MEGABYTE))),
    );
    await busy.queued(results.length);

    busy.release();
    for (const result of results) assert.equal(await result, `200 ${MEGABYTE}`);
  });
});

describe('a reload while a request waits', () => {
  const servedAfter: Record<string, object> = {
    'a higher max': { limits: { permit: { ...PERMIT, max: 2 } } },
    'the removal of the limit': { limits: {}, routes: [{ upstream: 'app' }] },
    'a key from the body': { limits: { permit: { ...PERMIT, key: 'body:user' } } },
  };
  for (const [name, changes] of Object.entries(servedAfter)) {
    it(`serves it after ${name}`, async (t) => {
      const busy = await startBusy(t, startInProcess);
      const headers = { 'Content-Type': 'application/json' };
      const client = await busy.send({ method: 'POST', headers, body: '{"user":"a"}' });
      await busy.queued(1);

      await busy.reload(changes);
      assert.equal(summaryOf(await client.readReply()), '200 12');
      await busy.queued(0);
    });
  }

  it('keeps the order, and forwards to the new upstream', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const other = await startHoldingUpstream(t);
    const paths = ['/1', '/2', '/3'];
    const clients: HttpConnection[] = [];
    for (const path of paths) {
      clients.push(await busy.send({ path }));
      await busy.queued(clients.length);
    }

    await busy.reload({ upstreams: { app: { servers: [other.url] } } });
    await busy.queued(paths.length);
    busy.release();
    for (const client of clients) assert.equal((await client.readReply()).status, 200);
    assert.deepEqual(other.paths, paths);
  });

  it('denies it after the removal of wait', async (t) => {
    const busy = await startBusy(t, startInProcess);
    const client = await busy.send();
    await busy.queued(1);

    await busy.reload({ limits: { permit: { key: 'global', algorithm: 'concurrency', max: 1 } } });
    assert.equal((await client.readReply()).status, 429);
  });

  it('applies the new configuration to a request on an alternative route', async (t) => {
    const otherwise = { upstream: 'app', limits: ['permit'] };
    const configOf = (version: string, permit: object) => ({
      routes: [
        {
          upstream: 'app',
          responseHeaders: { set: { 'X-Version': version } },
          limits: [{ limit: 'closed', otherwise }],
        },
      ],
      limits: { closed: { deny: true, match: { method: 'GET' } }, permit },
    });
    const busy = await startBusy(t, startInProcess, () => configOf('old', PERMIT));
    const client = await busy.send();
    await busy.queued(1);

    await busy.reload(configOf('new', { key: 'global', algorithm: 'concurrency', max: 1 }));
    const denial = await client.readReply();
    assert.equal(denial.status, 429);
    assert.equal(denial.header('x-version'), 'new');
  });

  it('responds with 404 after the removal of its route', async (t) => {
    const responseHeaders = { set: { 'X-Route': 'removed' } };
    const busy = await startBusy(t, startInProcess, () => ({
      routes: [{ upstream: 'app', responseHeaders, limits: ['permit'] }],
    }));
    const client = await busy.send();
    await busy.queued(1);

    const route = { match: { path: '/next' }, upstream: 'app', limits: ['permit'] };
    await busy.reload({ routes: [route] });
    const reply = await client.readReply();
    assert.equal(reply.status, 404);
    assert.equal(reply.header('x-route'), undefined);
    await busy.queued(0);
    await busy.assertNothingLeaked();
  });

  it('gives a plain 404 to a request whose route is removed before its body arrives', async (t) => {
    const responseHeaders = { set: { 'X-Route': 'removed' } };
    const busy = await startBusy(t, startInProcess, () => ({
      routes: [{ upstream: 'app', responseHeaders, limits: ['permit', 'user'] }],
      limits: { permit: PERMIT, user: { key: 'body:user', rate: '9/1h' } },
    }));
    const headers = {
      Expect: '100-continue',
      'Content-Type': 'application/json',
      'Content-Length': '12',
    };
    const client = await busy.send({ method: 'POST', headers });
    assert.equal((await client.readHead()).status, 100);

    const route = { match: { path: '/next' }, upstream: 'app', limits: ['permit', 'user'] };
    await busy.reload({ routes: [route] });
    client.write('{"user":"a"}');
    const reply = await client.readReply();
    assert.equal(reply.status, 404);
    assert.equal(reply.header('x-route'), undefined);
  });
});

describe('a shutdown while a request waits', () => {
  it('serves the request if the limit has room in time', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({ shutdownTimeout: '1m' }));
    const client = await busy.send();
    await busy.queued(1);

    const stopped = busy.instance.stop();
    busy.release();
    assert.equal((await client.readReply()).status, 200);
    client.socket.destroy();
    await stopped;
  });

  it('responds even without a shutdownTimeout', async (t) => {
    const busy = await startBusy(t, startInProcess, () => ({ shutdownTimeout: 0 }));
    const client = await busy.send();
    await busy.queued(1);

    await busy.instance.stop();
    assert.equal((await client.readReply()).status, 503);
  });

  for (const workers of [1, 2]) {
    it(`denies the request if the limit has no room in time, with workers: ${workers}`, async (t) => {
      const start = (config: object) => startAsChildProcess({ config });
      const busy = await startBusy(t, start, () => ({ workers, shutdownTimeout: '4s' }));
      const clients = [await busy.send(), await busy.send()];
      await busy.queued(clients.length);

      busy.instance.signal('SIGTERM');
      for (const client of clients) {
        const reply = await client.readReply();
        assert.equal(reply.status, 429);
        assert.ok(reply.header('retry-after'));
      }
      busy.release();
    });
  }
});
