import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { ServerResponse } from 'node:http';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  get,
  headers,
  POST,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { letTimePass } from '../../support/time/let-time-pass.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { repeatUntil } from '../../support/time/repeat-until.ts';

const NO_ERROR = 0;
const MIB = 1024 ** 2;
const SETTINGS_INITIAL_WINDOW_SIZE = '\0\x04';
/** The frames with which a client allows responses that never wait for flow control. */
const LARGE_WINDOWS =
  frame(FRAMES.settings, 0, 0, SETTINGS_INITIAL_WINDOW_SIZE + uint32(32 * MIB)) +
  frame(FRAMES.windowUpdate, 0, 0, uint32(32 * MIB));

async function start(
  t: TestContext,
  options: ProxyOptions,
): Promise<RunningProxy & { readonly client: RawHttp2Client; skip(ms: number): void }> {
  const { clock, skip } = manualMonotonicClock();
  const gateway = await startProxyOnly(t, { clock, ...options });
  return { ...gateway, client: await RawHttp2Client.connect(t, gateway.port), skip };
}

describe('the time limits of HTTP/2 are those of HTTP/1.1', () => {
  const incomplete = {
    'a header block': headers(3, POST).replace('\x05\0\0\0\x03', '\x01\0\0\0\x03'),
    'an empty header block': frame(FRAMES.headers, 0, 3),
    'a frame': get(3).slice(0, -1),
  };
  for (const [what, text] of Object.entries(incomplete)) {
    test(`${what} has to be complete in time, also during other requests`, async (t) => {
      await using upstream = await startRawUpstream((socket) => void socket.resume());
      const { client, gateway, events, skip } = await start(t, {
        servers: [upstream.url],
        server: { headersTimeoutMs: 100 },
      });
      client.send(get(1));
      await eventually('the request', () => gateway.inFlight === 1);
      client.send(text);
      await repeatUntil(
        'the end',
        () => client.ended,
        () => skip(10),
      );
      assert.deepEqual(events.map(({ error }) => error).sort(), [
        'client_aborted',
        'request_timeout',
      ]);
    });
  }

  test('a connection without a request is closed', async (t) => {
    const { client, events, skip } = await start(t, { server: { headersTimeoutMs: 100 } });
    await client.frame(FRAMES.settings);
    skip(1_000);
    assert.equal(await client.goawayError(), NO_ERROR);
    assert.equal(events.length, 0);
  });

  test('an idle connection is closed, even if the client does not react', async (t) => {
    const { client, gateway, skip } = await start(t, {
      routes: [],
      server: { keepAliveTimeoutMs: 100 },
    });
    client.send(get(1));
    assert.equal(await client.status(1), 404);
    skip(5_000);
    assert.equal(await client.goawayError(), NO_ERROR);
    await repeatUntil(
      'the end',
      () => gateway.connections === 0,
      () => skip(100),
    );
  });

  test('a body that is too late gets a 408, and the connection stays open', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const { client, gateway, event, skip } = await start(t, {
      servers: [upstream.url],
      server: { headersTimeoutMs: 100, requestTimeoutMs: 200 },
    });
    client.send(headers(1, POST, 0) + frame(FRAMES.data, 0, 1, 'half'));
    await eventually('the request', () => gateway.inFlight === 1);
    skip(1_000);
    assert.equal(await client.status(1), 408);
    assert.equal((await event(0)).error, 'request_timeout');
    client.send(get(3));
    await eventually('the next request', () => gateway.inFlight === 1);
  });

  test('the rest of a request that was answered may arrive for 30 seconds', async (t) => {
    const { client, port, skip } = await start(t, {
      routes: [],
      server: { headersTimeoutMs: 100, keepAliveTimeoutMs: 5_000 },
    });
    client.send(headers(1, POST, 0) + headers(3, POST, 0));
    assert.deepEqual([await client.status(1), await client.status(3)], [404, 404]);

    // The end of an unused connection shows that the timeouts were checked.
    const unused = await RawHttp2Client.connect(t, port);
    await unused.frame(FRAMES.settings);
    skip(29_000);
    await unused.goawayError();

    const part = frame(FRAMES.data, 0, 1, 'x'.repeat(16_384));
    // More than the initial windows of the stream and of the connection.
    for (let sent = 0; sent < 3_000_000; sent += 131_072) {
      const updates = client.ofType(FRAMES.windowUpdate, 1).length;
      client.send(part.repeat(8));
      await eventually(
        'a larger window',
        () => client.ofType(FRAMES.windowUpdate, 1).length > updates,
      );
    }
    client.send(frame(FRAMES.data, END_STREAM, 1) + frame(FRAMES.ping, 0, 0, '12345678'));
    await client.frame(FRAMES.ping);
    assert.equal(client.ofType(FRAMES.reset).length, 0);
    skip(1_000);
    assert.equal(await client.resetError(3), NO_ERROR);
    assert.equal(client.ofType(FRAMES.reset, 1).length, 0);
    assert.equal(await client.goawayError(), NO_ERROR);
  });

  test('a body that arrives slower than the minimum rate gets a 408', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const clock = new VirtualClock();
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { minBodyRate: 100, requestTimeoutMs: 0, streamIdleTimeoutMs: 0 },
      upstream: { timeoutMs: 0 },
      clock,
    });
    const client = await RawHttp2Client.connect(t, port);
    client.send(headers(1, POST, 0));
    await repeatUntil(
      'the request upstream',
      () => upstream.sockets.size === 1,
      () => clock.advance(50),
    );
    const begin = clock.monotonic();
    await repeatUntil(
      'the response',
      () => client.ofType(FRAMES.headers, 1).length > 0,
      () => {
        client.send(frame(FRAMES.data, 0, 1, 'x'));
        clock.advance(1_000);
      },
    );
    assert.equal(await client.status(1), 408);
    assert.ok(clock.monotonic() - begin >= 30_000);
  });

  test('a response without progress is aborted alone', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx')),
    );
    const { client, event, gateway, skip } = await start(t, {
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 100 },
    });
    client.send(get(1));
    await client.frame(FRAMES.data, 1);
    skip(1_000);
    await client.resetError(1);
    assert.equal((await event(0)).error, 'stream_idle');
    assert.equal(gateway.connections, 1);
  });

  test('a client that closes its window loses the stream and frees the upstream', async (t) => {
    await using upstream = await startUpstream((_, response) =>
      response.end(Buffer.alloc(4_000_000)),
    );
    const { client, event, skip } = await start(t, {
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 100 },
    });
    client.send(get(1));
    await eventually(
      'all',
      () =>
        client.ofType(FRAMES.data, 1).reduce((sum, { payload }) => sum + payload.length, 0) ===
        65_535,
    );
    skip(1_000);
    await client.resetError(1);
    assert.equal((await event(0)).error, 'stream_idle');
    await eventually('the end of the upstream connection', () => upstream.sockets.size === 0);
  });

  test('a response at the end of which the window is closed is aborted, too', async (t) => {
    await using upstream = await startUpstream((_, response) => response.end(Buffer.alloc(65_600)));
    const { client, event, skip } = await start(t, {
      servers: [upstream.url],
      server: { streamIdleTimeoutMs: 100 },
    });
    client.send(get(1));
    await eventually('the window', () => client.ofType(FRAMES.data, 1).length >= 4);
    await repeatUntil(
      'the reset',
      () => client.ofType(FRAMES.reset, 1).length === 1,
      () => skip(10),
    );
    assert.equal((await event(0)).error, 'stream_idle');
  });
});

describe('a graceful shutdown', () => {
  /** Shuts down after a response, and waits until the gateway has ended its direction. */
  async function shutDownAfter(t: TestContext, responseBytes: number): ReturnType<typeof start> {
    const upstream = await startUpstream((_, res) => res.end(Buffer.alloc(responseBytes)));
    t.after(() => upstream.close());
    const running = await start(t, {
      servers: [upstream.url],
      server: { headersTimeoutMs: 100 },
    });
    running.client.send(LARGE_WINDOWS + get(1));
    await running.event(0);
    void running.gateway.drain(400_000);
    running.skip(2_000);
    await running.client.closed();
    return running;
  }

  test('waits for a client that may still be reading, but not indefinitely', async (t) => {
    const { client, gateway, skip } = await shutDownAfter(t, 600_000);
    skip(2_000);
    // A closed socket would answer with a TCP reset, which discards the rest of the response.
    for (let i = 0; i < 30; i++) {
      client.send(frame(FRAMES.windowUpdate, 0, 0, uint32(1)));
      await letTimePass(10);
    }
    assert.deepEqual([client.failed, gateway.connections], [false, 1]);

    skip(30_000);
    await eventually('the end', () => gateway.connections === 0);
  });

  test('announces the end, serves requests in transit, and names the last one', async (t) => {
    const waiting: ServerResponse[] = [];
    await using upstream = await startUpstream((_, response) => void waiting.push(response));
    const gateway = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { headersTimeoutMs: 100 },
    });
    const client = await RawHttp2Client.connect(t, gateway.port);
    client.send(get(1));
    await eventually('the first request', () => waiting.length === 1);
    const drained = gateway.gateway.drain(2_000);
    const first = await client.frame(FRAMES.goaway);
    assert.deepEqual(
      [first.payload.readUInt32BE(0), first.payload.readUInt32BE(4)],
      [2 ** 31 - 1, NO_ERROR],
    );
    client.send(get(3));
    await eventually('the second request', () => waiting.length === 2);
    for (const response of waiting) response.end('done');
    assert.equal(await client.goawayError(), NO_ERROR);
    assert.deepEqual([await client.status(1), await client.status(3)], [200, 200]);
    assert.equal(
      client.ofType(FRAMES.goaway)[1]?.payload.subarray(0, 4).toString('latin1'),
      uint32(3),
    );
    client.socket.destroy();
    assert.equal(await drained, true);
  });
});

describe('a shutdown after downloads', () => {
  /** A client that reads its socket only in `readUpTo`, and never closes it by itself. */
  async function startDownloader(t: TestContext, responseBytes: number) {
    const upstream = await startUpstream((_, res) => res.end(Buffer.alloc(responseBytes)));
    t.after(() => upstream.close());
    const clock = new VirtualClock();
    const { gateway, port } = await startProxyOnly(t, {
      clock,
      servers: [upstream.url],
      server: { keepAliveTimeoutMs: 0 },
    });
    const client = await RawHttp2Client.connect(t, port);
    client.socket.pause();
    client.send(LARGE_WINDOWS);

    /** Reads until the client has `totalBytes`, or the connection ends. No virtual time passes. */
    function readUpTo(totalBytes: number): Promise<void> {
      const isDone = () => client.text.length >= totalBytes || client.ended || client.failed;
      return repeatUntil('more of the response', isDone, () => {
        clock.advance(0);
        if (!isDone()) client.socket.read();
      });
    }

    /** Fails unless a shutdown that starts now ends within `ms` of virtual time. */
    async function assertShutdownWithin(ms: number): Promise<void> {
      const drained = gateway.drain(25_000);
      clock.advance(ms);
      try {
        await eventually('the end of the connection', () => gateway.connections === 0);
      } finally {
        clock.advance(30_000);
      }
      assert.equal(await drained, true);
    }

    return { gateway, client, clock, readUpTo, assertShutdownWithin };
  }

  test('does not wait for an idle client that has received many responses', async (t) => {
    const { client, clock, readUpTo, assertShutdownWithin } = await startDownloader(t, 50_000);
    for (let i = 0; i < 40; i++) {
      clock.advance(1_000);
      client.send(get(2 * i + 1));
      await readUpTo(client.text.length + 50_000);
    }
    await assertShutdownWithin(5_000);
  });

  test('does not wait for an idle client a minute after its large download', async (t) => {
    const { client, clock, readUpTo, assertShutdownWithin } = await startDownloader(t, 12 * MIB);
    client.send(get(1));
    await readUpTo(12 * MIB);
    clock.advance(60_000);
    await assertShutdownWithin(5_000);
  });

  const slowReaders = [
    { bytesPerSecond: 300_000, shutdownSecond: 1 },
    { bytesPerSecond: 110_000, shutdownSecond: 20 },
  ];
  for (const { bytesPerSecond, shutdownSecond } of slowReaders) {
    test(`lets a silent client read 4 MiB at ${bytesPerSecond / 1_000} kB/s`, async (t) => {
      const { gateway, client, clock, readUpTo } = await startDownloader(t, 4 * MIB);
      client.send(get(1));
      for (let second = 1; !client.ended && !client.failed; second++) {
        await readUpTo(second * bytesPerSecond);
        if (second === shutdownSecond) void gateway.drain(25_000);
        clock.advance(1_000);
        // A browser is silent until it has read half of its window of 6 MiB. A closed socket
        // answers this frame with a TCP reset, which discards the rest of the response.
        if (client.text.length > 3 * MIB) client.send(frame(FRAMES.windowUpdate, 0, 0, uint32(1)));
      }
      clock.advance(30_000);

      const received = client.ofType(FRAMES.data, 1).map(({ payload }) => payload);
      assert.equal(Buffer.concat(received).length, 4 * MIB);
    });
  }
});
