/** Tests how the defenses against floods tell expired gRPC deadlines from a Rapid Reset attack. */
import assert from 'node:assert/strict';
import type { ServerHttp2Stream } from 'node:http2';
import { constants, createServer } from 'node:http2';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Logger } from '../../../src/base/logger.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  headers,
  POST,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const { NGHTTP2_CANCEL, NGHTTP2_ENHANCE_YOUR_CALM, NGHTTP2_REFUSED_STREAM } = constants;
const CALL = [...POST, 'content-type', 'application/grpc'];
const PING = frame(FRAMES.ping, 0, 0, '12345678');
/** Keeps all requests in the gateway, as a method that hangs does. */
const HANGING: ProxyOptions = { limits: limitSet(() => new Promise(() => {})) };

const cancel = (id: number): string => frame(FRAMES.reset, 0, id, uint32(NGHTTP2_CANCEL));

/** Starts a gateway whose time passes only with `skip`, and connects a client to it. */
async function start(t: TestContext, options: ProxyOptions) {
  const { clock, skip } = manualMonotonicClock();
  const warnings: object[] = [];
  const logger: Logger = {
    ...silentLogger,
    warn: (fields, message) => void warnings.push({ ...fields, message }),
  };
  const running = await startProxyOnly(t, { upstream: { http2: true }, clock, logger, ...options });
  const client = await RawHttp2Client.connect(t, running.port);
  let nextId = -1;

  /** Sends frames, and waits until the gateway has read them or has closed the connection. */
  async function send(frames: string): Promise<void> {
    const replies = client.ofType(FRAMES.ping).length;
    client.send(frames + PING);
    await eventually(
      'the reply',
      () => client.ofType(FRAMES.ping).length > replies || client.ended,
    );
  }

  /** Opens streams, and returns their IDs. */
  async function open(count: number, framesOf = (id: number) => headers(id, CALL)) {
    const ids = Array.from({ length: count }, () => {
      nextId += 2;
      return nextId;
    });
    await send(ids.map(framesOf).join(''));
    return ids;
  }

  /** Opens 100 streams, and cancels them after `ms`. */
  async function cancelAfter(ms: number, fields = CALL): Promise<void> {
    const ids = await open(100, (id) => headers(id, fields));
    skip(ms);
    await send(ids.map(cancel).join(''));
  }

  return { ...running, client, warnings, skip, send, open, cancelAfter };
}

/** Starts a server that never responds. It collects the streams that are open. */
async function hangingServer(t: TestContext) {
  const streams = new Set<ServerHttp2Stream>();
  const server = createServer().on('stream', (stream: ServerHttp2Stream) => {
    streams.add(stream);
    stream.on('error', () => {}).on('close', () => streams.delete(stream));
  });
  const upstream = await startRawUpstream((socket) => void server.emit('connection', socket));
  t.after(() => upstream.close());
  return { ...upstream, streams };
}

describe('gRPC calls whose deadlines expire', () => {
  test('leave their connection and its other streams alone', async (t) => {
    const { url, streams, sockets } = await hangingServer(t);
    const { client, warnings, skip, send, open } = await start(t, { servers: [url] });

    // Each round leaves one long stream on the current connection to the server.
    const longIds: number[] = [];
    for (let round = 1; round <= 10; round++) {
      longIds.push(...(await open(1)));
      const ids = await open(80);
      await eventually('the calls', () => streams.size === round + 80);
      skip(100);
      await send(ids.map(cancel).join(''));
      await eventually('the end of the calls', () => streams.size === round);
    }
    assert.deepEqual([client.ended, client.ofType(FRAMES.reset), warnings], [false, [], []]);

    // A connection that was replaced because of its resets stays only for its long streams.
    assert.ok(sockets.size <= longIds.length, `${sockets.size} connections`);
    for (const stream of streams) stream.respond({ ':status': 200 }, { endStream: true });
    for (const id of longIds) assert.equal(await client.status(id), 200);
    await eventually('the end of the replaced connections', () => sockets.size <= 1);
  });

  test('may have waited in the client for most of their time', async (t) => {
    const { client, warnings, cancelAfter } = await start(t, HANGING);
    for (let round = 0; round < 10; round++) {
      await cancelAfter(100);
      await cancelAfter(1);
    }
    assert.deepEqual([client.ended, warnings], [false, []]);
  });

  test('may be reset by the server and by the client at the same time', async (t) => {
    const { url, streams } = await hangingServer(t);
    const { client, warnings, send, open } = await start(t, { servers: [url] });

    for (let round = 1; round <= 12; round++) {
      const ids = await open(100);
      await eventually('the calls', () => streams.size === 100);
      for (const stream of streams) stream.close(NGHTTP2_CANCEL);
      await eventually('the resets', () => client.ofType(FRAMES.reset).length === 100 * round);
      await send(ids.map(cancel).join(''));
    }
    assert.deepEqual([client.ended, warnings], [false, []]);
  });

  test('do not close the connection to a server that answers each with a PING', async (t) => {
    let server: Socket | undefined;
    await using upstream = await startRawUpstream((socket) => {
      server ??= socket;
      socket.resume().write(frame(FRAMES.settings, 0, 0), 'latin1');
    });
    // The gateway has the whole message by the time that the limits allow the call.
    const limits = limitSet(async () => UNLIMITED);
    const { gateway, events, open } = await start(t, { servers: [upstream.url], limits });
    const call = (id: number): string =>
      headers(id, [...CALL, 'content-length', '1'], 0) + frame(FRAMES.data, END_STREAM, id, 'x');

    for (let round = 0; round < 12; round++) {
      const ids = await open(100, call);
      await eventually('the connection', () => server !== undefined);
      server?.write(ids.map((id) => PING + cancel(id)).join(''), 'latin1');
      await eventually('the end of the calls', () => gateway.inFlight === 0);
    }
    assert.doesNotMatch(JSON.stringify(events), /invalid HTTP\/2/);
    assert.deepEqual([...upstream.sockets], [server]);
  });

  test('make the gateway refuse new calls for a moment if they are too many', async (t) => {
    const { client, gateway, warnings, skip, open, cancelAfter } = await start(t, HANGING);
    let rounds = 0;
    while (client.ofType(FRAMES.reset).length === 0 && rounds < 100) {
      await cancelAfter(50);
      rounds++;
    }
    // The allowance is 5,000 calls, and 500 more per second.
    assert.equal(rounds, 68);
    assert.equal(client.ofType(FRAMES.reset)[0]?.payload.readUInt32BE(), NGHTTP2_REFUSED_STREAM);
    assert.partialDeepStrictEqual(warnings, [
      { client: '127.0.0.1', message: 'too many canceled gRPC calls, refusing new streams' },
    ]);

    skip(200);
    await open(1);
    assert.deepEqual([gateway.inFlight, client.ended], [1, false]);
  });
});

describe('a client is disconnected, and the reason is logged,', () => {
  const attacks = [
    ['if it cancels gRPC calls at once', 10, CALL],
    ['if it cancels other requests late', 100, POST],
  ] as const;
  for (const [what, ms, fields] of attacks) {
    test(what, async (t) => {
      const { client, warnings, skip, cancelAfter } = await start(t, HANGING);
      // The age of a call must not count from the last tick of the gateway.
      skip(900);
      for (let round = 0; round < 6; round++) await cancelAfter(ms, fields);

      assert.equal(await client.goawayError(), NGHTTP2_ENHANCE_YOUR_CALM);
      assert.deepEqual(warnings, [
        {
          client: '127.0.0.1',
          reason: 'too many streams that were reset or refused',
          message: 'abusive HTTP/2 connection closed',
        },
      ]);
    });
  }

  test('if it repeats its reset of a stream that the gateway has reset', async (t) => {
    const { client, send, open } = await start(t, HANGING);
    await open(101);
    await send(cancel(201).repeat(1_100));
    assert.equal(await client.goawayError(), NGHTTP2_ENHANCE_YOUR_CALM);
  });
});
