/** Tests upgrades to WebSocket and other protocols through the proxy. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { WebSocket, WebSocketServer } from 'ws';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { Tunnel } from '../../../src/proxy/forwarding/tunnel.ts';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const UPGRADE = 'GET /chat HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: foo\r\n\r\n';
const SWITCHED =
  'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: foo\r\nX: 1\r\n\r\n';

/** Starts a timer that never runs. */
const NEVER = () => ({ cancel: () => {} });

function withLength(body: string): string {
  return `Content-Length: ${body.length}\r\n\r\n${body}`;
}

/** A real WebSocket server that echoes messages. */
async function startWebSockets(t: TestContext): Promise<string> {
  const upstream = await startUpstream();
  t.after(() => upstream.close());
  const sockets = new WebSocketServer({ server: upstream.server, maxPayload: 100_000_000 });
  sockets.on('connection', (socket, req) => {
    socket.send(`hello ${req.url} for ${req.headers['x-forwarded-for']}`);
    socket.on('message', (data, binary) => {
      if (!binary && String(data) === 'close') socket.close(1_000);
      else socket.send(data, { binary });
    });
  });
  return upstream.url;
}

function connect(port: number, path: string): Promise<{ socket: WebSocket; messages: Buffer[] }> {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`);
    const messages: Buffer[] = [];
    socket.on('message', (data) => messages.push(data as Buffer));
    socket.on('open', () => resolve({ socket, messages }));
    socket.on('error', reject);
  });
}

describe('upgrades', { concurrency: true }, () => {
  test('WebSocket messages of all sizes and the close frame pass both ways', async (t) => {
    const origin = await startWebSockets(t);
    const { port, event } = await startProxyOnly(t, { servers: [origin] });
    const { socket, messages } = await connect(port, '/chat?x=1');
    await eventually('the greeting', () => messages.length === 1);
    assert.equal(String(messages[0]), 'hello /chat?x=1 for 127.0.0.1');
    const sizes = [1, 1_000, 200_000, 5_000_000];
    for (const size of sizes) socket.send(Buffer.alloc(size, size % 251));
    await eventually('the echoes', () => messages.length === 1 + sizes.length);
    assert.deepEqual(
      messages.slice(1).map((message) => message.length),
      sizes,
    );
    socket.close(4_000, 'done');
    const { status, outcome, bytesIn, bytesOut, upstream } = await event(0);
    assert.deepEqual(
      { status, outcome, upstream },
      { status: 101, outcome: 'allowed', upstream: 'main' },
    );
    assert.ok(bytesIn > 5_201_001 && bytesOut > 5_201_001);
  });

  test('a WebSocket that either side closes is not an error', async (t) => {
    const origin = await startWebSockets(t);
    const { port, event } = await startProxyOnly(t, { servers: [origin] });
    const ends: ((socket: WebSocket) => void)[] = [
      (socket) => socket.close(),
      (socket) => socket.terminate(),
      (socket) => socket.send('close'),
    ];
    for (const [i, end] of ends.entries()) {
      const { socket, messages } = await connect(port, '/chat');
      await eventually('the greeting', () => messages.length === 1);
      end(socket);
      const { status, outcome, error } = await event(i);
      assert.deepEqual(
        { status, outcome, error },
        { status: 101, outcome: 'allowed', error: undefined },
      );
    }
  });

  test('the limiter decides before the upgrade', async (t) => {
    let connections = 0;
    await using upstream = await startRawUpstream(() => connections++);
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitSet(async () => DENIED),
    });
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    const response = parseResponse(await raw.closed());
    assert.equal(response.status, 429);
    assert.deepEqual(values(response.fields, 'ratelimit'), ['"test";a=0;w=60']);
    assert.equal(connections, 0);
    assert.equal((await event(0)).outcome, 'denied');
  });

  test('other protocols work too, with the fields of Sluice and early bytes', async (t) => {
    const heads: string[] = [];
    await using upstream = await startRawUpstream((socket) => {
      socket.once('data', (chunk) => {
        heads.push(chunk.toString());
        socket.write(`${SWITCHED}early from upstream;`);
        socket.on('data', (more) => socket.write(`echo ${more};`));
      });
    });
    const limits = limitSet(() => ({ ...UNLIMITED, headers: ['RateLimit', 'ours'] }));
    const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const raw = await RawClient.open(t, port);
    raw.send(`${UPGRADE}early from client`);
    const text = await raw.until((all) => all.includes('echo early from client;'));
    const response = parseResponse(text);
    assert.equal(response.status, 101);
    assert.deepEqual(values(response.fields, 'upgrade'), ['foo']);
    assert.deepEqual(values(response.fields, 'connection'), ['Upgrade']);
    assert.deepEqual(values(response.fields, 'ratelimit'), ['ours']);
    assert.deepEqual(values(response.fields, 'x'), ['1']);
    assert.match(response.body, /^early from upstream;/);
    assert.match(heads[0] ?? '', /\r\nUpgrade: foo\r\n/i);
    raw.socket.end();
    await eventually('the upstream connection to close', () => upstream.sockets.size === 0);
  });

  test('a tunnel that the upstream closes ends for the client after its last byte', async (t) => {
    const last = 'x'.repeat(300_000);
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.end(SWITCHED + last)),
    );
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    await raw.until((text) => text.endsWith('x') && text.length > 300_000);
    await raw.closed();
    assert.equal(parseResponse(raw.text).body, last);
    raw.socket.end();
    assert.equal((await event(0)).bytesOut, 300_000);
  });

  test('an upstream that ends its direction first receives the last byte', async (t) => {
    let received = '';
    let acceptWrite: (() => void) | undefined;
    // With a socket, the test could not decide when the buffer of the kernel is full.
    const upstream = new Duplex({
      read: () => {},
      write: (chunk, _encoding, done) => {
        acceptWrite = () => {
          received += chunk;
          done();
        };
      },
    });
    upstream.push(null);
    await using listener = await startRawUpstream(() => {});
    const raw = await RawClient.open(t, Number(new URL(listener.url).port));
    await eventually('the connection', () => listener.sockets.size === 1);
    const [client = assert.fail()] = listener.sockets;
    const context = { memory: { added: () => {} } } as never;
    let isClosed = false;
    const tunnel = new Tunnel(client, Buffer.alloc(0), '', context, () => (isClosed = true));
    tunnel.connect(upstream, Buffer.alloc(0));

    await raw.closed();
    raw.socket.end('last');
    await eventually('the end of the client', () => client.readableEnded);
    // Only an open connection is subject to timeouts and to the limit on memory.
    assert.deepEqual([client.destroyed, upstream.destroyed], [false, false]);

    acceptWrite?.();
    await eventually('the tunnel to close', () => isClosed && client.destroyed);
    assert.equal(received, 'last');
  });

  test('a client that disconnects closes the upstream side of the tunnel', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => socket.write(SWITCHED)),
    );
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    await raw.until((text) => text.includes('101'));
    raw.socket.resetAndDestroy();
    await eventually('the upstream connection to close', () => upstream.sockets.size === 0);
    assert.equal((await event(0)).status, 101);
  });

  test('a declined upgrade forwards the response and closes the connection', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      res.statusCode = 403;
      res.end(`no ${req.url}`);
    });
    upstream.server.on('upgrade', (_req, socket) =>
      socket.end('HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno'),
    );
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    const response = parseResponse(await raw.closed());
    assert.equal(response.status, 403);
    assert.equal(response.body, 'no');
    assert.equal((await event(0)).status, 403);
  });

  test('an upgrade to an upstream that is down gets a 502', async (t) => {
    const { port } = await startProxyOnly(t, {});
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    assert.equal(parseResponse(await raw.closed()).status, 502);
  });

  test('an upgrade to h2c or TLS, or with a body, is a normal request', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const h2c = await rawRequest(
      t,
      port,
      'GET /a HTTP/1.1\r\nHost: h\r\nConnection: Upgrade, HTTP2-Settings\r\n' +
        'Upgrade: h2c\r\nHTTP2-Settings: x\r\n\r\n',
    );
    const plain = JSON.parse(h2c.body) as Echoed;
    assert.deepEqual(values(plain.rawHeaders, 'upgrade'), []);
    assert.deepEqual(values(plain.rawHeaders, 'http2-settings'), []);
    // As Apache HttpClient 5.4 sends it.
    const tls = await rawRequest(
      t,
      port,
      'GET /a HTTP/1.1\r\nHost: h\r\nUpgrade: TLS/1.2\r\nConnection: Upgrade\r\n\r\n',
    );
    assert.deepEqual(values((JSON.parse(tls.body) as Echoed).rawHeaders, 'upgrade'), []);
    for (const body of [
      'Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n',
      withLength('x'),
      withLength('x'.repeat(65_537)),
    ]) {
      const text = `POST /a HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: foo\r\n${body}`;
      const posted = JSON.parse((await rawRequest(t, port, text)).body) as Echoed;
      assert.deepEqual(values(posted.rawHeaders, 'upgrade'), []);
      assert.ok(body.includes(posted.body) && posted.body !== '');
    }
  });

  test('a POST with Content-Length: 0 is upgraded, as that of kubectl exec', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.end(`${SWITCHED}done`)),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send(`${UPGRADE.replace('GET', 'POST').slice(0, -2)}${withLength('')}`);
    const { status, body } = parseResponse(await client.closed());
    assert.deepEqual({ status, body }, { status: 101, body: 'done' });
  });

  const refusals = {
    'a 200': { method: 'GET', response: `200 OK\r\n${withLength('no')}` },
    'a 500': { method: 'GET', response: `500 Error\r\n${withLength('no')}` },
    'a 403 for HEAD': { method: 'HEAD', response: '403 Forbidden\r\nContent-Length: 2\r\n\r\n' },
    'an NTLM challenge': {
      method: 'GET',
      response: `401 Unauthorized\r\nWWW-Authenticate: NTLM abc\r\n${withLength('no')}`,
    },
  };
  for (const [name, { method, response }] of Object.entries(refusals)) {
    test(`an upgrade refused with ${name} closes its upstream connection normally`, async (t) => {
      let ending: string | undefined;
      await using upstream = await startRawUpstream((socket) => {
        socket.once('data', () => socket.write(`HTTP/1.1 ${response}`));
        socket.on('end', () => (ending ??= 'close')).on('error', () => (ending ??= 'reset'));
      });
      // No timer runs, so the pool closes no idle connection.
      const clock = { ...manualMonotonicClock().clock, after: NEVER, every: NEVER };
      const { port } = await startProxyOnly(t, { servers: [upstream.url], clock });
      const client = await RawClient.open(t, port);
      client.send(UPGRADE.replace('GET', method));
      await eventually('the end of the upstream connection', () => ending !== undefined);
      assert.equal(ending, 'close');
    });
  }

  test('a 101 without an upgrade request becomes a 502', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => socket.write(SWITCHED)),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    assert.equal((await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n')).status, 502);
  });

  test('a slow reader on one side of a tunnel causes backpressure on the other', async (t) => {
    let written = 0;
    const block = Buffer.alloc(65_536);
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => {
        socket.write(SWITCHED);
        const push = (): void => {
          do written += block.length;
          while (socket.write(block));
        };
        socket.on('drain', push);
        push();
      }),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.socket.pause();
    raw.send(UPGRADE);
    let last = -1;
    await eventually(
      'the upstream to be held back',
      () => {
        const still = written > 0 && written === last;
        last = written;
        return still;
      },
      { every: 150 },
    );
    assert.ok(written < 40_000_000, `${written} bytes`);
  });

  for (const sender of ['client', 'upstream'] as const) {
    test(`what the ${sender} sends into a tunnel causes checks of the memory`, async (t) => {
      const flood = Buffer.alloc(32_000_000);
      await using upstream = await startRawUpstream((socket) =>
        socket.once('data', () => {
          socket.pause().write(SWITCHED);
          if (sender === 'upstream') socket.write(flood);
        }),
      );
      const closed: string[] = [];
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        // Without ticks, only received bytes cause a check.
        clock: { ...manualMonotonicClock().clock, every: NEVER },
        connectionBytes: 40_000,
        telemetry: { connectionClosed: (reason) => void closed.push(reason) },
      });
      const raw = await RawClient.open(t, port);
      raw.send(UPGRADE);

      if (sender === 'client') {
        await raw.until((text) => text.includes('101'));
        raw.socket.write(flood);
      } else raw.socket.pause();

      await eventually('the eviction', () => closed.includes('memory'));
    });
  }

  test('after an eviction, the other tunnels of its address wait for the next iteration', async (t) => {
    const servers: Socket[] = [];
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => {
        servers.push(socket);
        socket.pause().write(SWITCHED);
      }),
    );
    let heldTasks: (() => void)[] | undefined;
    const closed: string[] = [];
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      clock: {
        ...manualMonotonicClock().clock,
        endOfIteration: (task) => void (heldTasks?.push(task) ?? setImmediate(task)),
      },
      connectionBytes: 60_000,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const [neighbor, flooder] = [await RawClient.open(t, port), await RawClient.open(t, port)];
    for (const client of [neighbor, flooder]) {
      client.send(UPGRADE);
      await client.until((text) => text.includes('101'));
    }
    const server = servers[0] ?? assert.fail();

    heldTasks = [];
    flooder.socket.write(Buffer.alloc(32_000_000));
    await eventually('the eviction', () => {
      if (closed.includes('memory')) return true;
      // The kernel can take more of the flood than one iteration may transfer.
      for (const task of heldTasks?.splice(0) ?? []) task();
      return false;
    });
    neighbor.send('ping');
    server.write('pong');
    // The gateway has looked at all earlier input by the time that it answers a new connection.
    await rawRequest(t, port, 'invalid\r\n\r\n');
    assert.equal(server.readableLength, 0);
    assert.ok(!neighbor.text.endsWith('pong'));

    for (const task of heldTasks) task();
    heldTasks = undefined;
    await eventually(
      'the messages',
      () => server.readableLength > 0 && neighbor.text.endsWith('pong'),
    );
  });

  test('an idle tunnel is closed after the timeout', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => socket.write(SWITCHED)),
    );
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 150 },
    });
    const raw = await RawClient.open(t, port);
    raw.send(UPGRADE);
    await raw.closed();
    assert.equal((await event(0)).error, 'stream_idle');
  });
});
