/** Uploads that nobody reads must neither stop the other streams nor use unbounded memory. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { createServer } from 'node:http2';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { STREAM_WINDOW } from '../../../src/http/http2/http2-stream.ts';
import { CONNECTION_WINDOW } from '../../../src/http/http2/multiplexer.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { FRAMES, frame, headers, POST, RawHttp2Client } from '../../support/clients/raw-http2.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { eventually } from '../../support/time/eventually.ts';

const GRPC = 'application/grpc';
const FLOW_CONTROL_ERROR = 3;
const ENHANCE_YOUR_CALM = 11;
const NO_INITIAL_WINDOW = '\0\x04\0\0\0\0';
const FRAME_BYTES = 16_384;

/** Starts a gateway whose upstream reads and answers all requests except those for `/stalled`. */
async function startWithUpstream(t: TestContext): Promise<ClientHttp2Session> {
  const server = createServer();
  server.on('session', (session) => session.setLocalWindowSize(100_000_000));
  server.on('stream', (stream, fields) => {
    stream.on('error', () => {});
    if (fields[':path'] === '/stalled') return;
    stream.resume().on('end', () => stream.respond({ ':status': 200 }, { endStream: true }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  const address = server.address();
  assert.ok(address !== null && typeof address === 'object');

  const servers = [`http://127.0.0.1:${address.port}`];
  const { port } = await startProxyOnly(t, { servers, upstream: { http2: true } });
  return openSession(t, `http://127.0.0.1:${port}`, { maxSessionMemory: 1_000 });
}

function post(session: ClientHttp2Session, path: string, type: string): ClientHttp2Stream {
  const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': type });
  return stream.on('error', () => {});
}

describe('an upload of 2 MB completes on the same connection as', () => {
  const cases = [
    { count: 20, type: GRPC },
    { count: 3, type: 'application/json' },
  ];
  for (const { count, type } of cases) {
    test(`${count} stalled uploads of the type ${type}`, async (t) => {
      const session = await startWithUpstream(t);
      for (let i = 0; i < count; i++) post(session, '/stalled', type).write(Buffer.alloc(1 << 20));

      let status: number | undefined;
      const healthy = post(session, '/healthy', type).end(Buffer.alloc(2_000_000));
      healthy.on('response', (fields) => {
        status = fields[':status'];
      });
      await eventually('the response', () => status !== undefined);
      assert.equal(status, 200);
    });
  }
});

/** Starts a gateway that holds all content, because its limit never decides. */
function startHolding(t: TestContext, options: ProxyOptions = {}): Promise<RunningProxy> {
  const limits = limitSet(() => new Promise(() => {}));
  return startProxyOnly(t, { limits, upstream: { http2: true }, ...options });
}

/** Returns the frames of a gRPC call that sends `bytes` and stays open. */
function call(id: number, bytes: number): string {
  const data = frame(FRAMES.data, 0, id, 'x'.repeat(FRAME_BYTES));
  return headers(id, [...POST, 'content-type', GRPC], 0) + data.repeat(bytes / FRAME_BYTES);
}

/** Waits until the gateway has read all that the client has sent. */
async function awaitRead(client: RawHttp2Client): Promise<void> {
  client.send(frame(FRAMES.ping, 0, 0, '12345678'));
  await client.frame(FRAMES.ping);
}

describe('the memory of stalled gRPC uploads', () => {
  test('is at most one window for each stream of a client', async (t) => {
    const { port, gateway } = await startHolding(t);
    const client = await RawHttp2Client.connect(t, port);
    for (let id = 1; id < 20; id += 2) client.send(call(id, STREAM_WINDOW));
    await awaitRead(client);
    assert.equal(gateway.inFlight, 10);
    assert.ok(client.ofType(FRAMES.windowUpdate).every(({ stream }) => stream === 0));

    client.send(frame(FRAMES.data, 0, 1, 'x'));
    assert.equal(await client.resetError(1), FLOW_CONTROL_ERROR);
  });

  test('occupies the window of the connection for as long as memory is scarce', async (t) => {
    const { port } = await startHolding(t, { connectionBytes: 8 * CONNECTION_WINDOW });
    const fillWindow = async (): Promise<RawHttp2Client> => {
      const client = await RawHttp2Client.connect(t, port);
      for (let n = 0; n < CONNECTION_WINDOW / STREAM_WINDOW; n++)
        client.send(call(2 * n + 1, STREAM_WINDOW));
      await awaitRead(client);
      return client;
    };
    const others = [await fillWindow(), await fillWindow()];
    const client = await fillWindow();
    // The first update opens the window of a new connection.
    const isReopened = (): boolean => client.ofType(FRAMES.windowUpdate).length > 1;
    assert.equal(isReopened(), false);

    for (const other of others) other.socket.destroy();
    await eventually('the window to reopen', isReopened);
  });

  test('stays within the limit for all clients, which lose only their largest calls', async (t) => {
    const connectionBytes = 8 * STREAM_WINDOW;
    const { port, gateway, events } = await startHolding(t, { connectionBytes });
    const clients: RawHttp2Client[] = [];
    const uploadsPerClient = CONNECTION_WINDOW / STREAM_WINDOW;
    for (let i = 0; i < 3; i++) {
      const client = await RawHttp2Client.connect(t, port);
      clients.push(client);
      client.send(call(1, 0));
      for (let n = 1; n <= uploadsPerClient; n++) client.send(call(2 * n + 1, STREAM_WINDOW));
      await awaitRead(client);
    }

    // The memory is summed up whenever another eighth of the limit has arrived.
    const heldBytes = (gateway.inFlight - clients.length) * STREAM_WINDOW;
    assert.ok(heldBytes <= connectionBytes * (1 + 1 / 8), `${heldBytes} bytes`);
    assert.deepEqual(new Set(events.map(({ error }) => error)), new Set(['out_of_memory']));
    for (const client of clients) {
      assert.deepEqual(client.ofType(FRAMES.goaway), []);
      assert.ok(
        client.frames.every(({ stream }) => stream !== 1),
        'the small call stays open',
      );
    }
  });

  test('costs the connection if failing all of its calls does not free enough', async (t) => {
    const { port } = await startHolding(t, { connectionBytes: STREAM_WINDOW / 2 });
    // Without a window, the client never accepts the error response, so its request stays.
    const client = await RawHttp2Client.connect(t, port, NO_INITIAL_WINDOW);
    await client.frame(FRAMES.settings);
    const data = frame(FRAMES.data, 0, 1, 'x'.repeat(FRAME_BYTES));
    client.send(headers(1, POST, 0) + data.repeat(STREAM_WINDOW / 2 / FRAME_BYTES));
    assert.equal(await client.goawayError(), ENHANCE_YOUR_CALM);
  });
});

describe('the HTTP/2 connections of a trusted proxy', () => {
  const trustedProxies = ['127.0.0.1'];

  test('keep their small requests if ending the large ones frees enough', async (t) => {
    // An eviction frees an eighth of the limit, which is more than one connection holds.
    const connectionBytes = 16 * 4 * FRAME_BYTES;
    const { port, events } = await startHolding(t, { connectionBytes, trustedProxies });
    const proxies: RawHttp2Client[] = [];
    for (let i = 0; i < 20; i++) {
      const proxy = await RawHttp2Client.connect(t, port);
      proxies.push(proxy);
      proxy.send(call(1, 0) + call(3, 3 * FRAME_BYTES));
      await awaitRead(proxy);
    }

    assert.deepEqual(new Set(events.map(({ error }) => error)), new Set(['out_of_memory']));
    for (const proxy of proxies) {
      assert.deepEqual(proxy.ofType(FRAMES.goaway), []);
      assert.ok(proxy.frames.every(({ stream }) => stream !== 1));
    }
  });

  test('lose small requests if those fill the memory', async (t) => {
    const { port, event } = await startHolding(t, { connectionBytes: 100_000, trustedProxies });
    const proxy = await RawHttp2Client.connect(t, port);
    for (let id = 1; id < 100; id += 2) proxy.send(call(id, 0));
    assert.equal((await event(0)).error, 'out_of_memory');
  });
});
