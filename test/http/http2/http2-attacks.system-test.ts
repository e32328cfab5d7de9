import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { ServerResponse } from 'node:http';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import type { ConnectionCloseReason } from '../../../src/base/vocabulary/telemetry.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  GET,
  get,
  headerBlock,
  headers,
  POST,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { repeatUntil } from '../../support/time/repeat-until.ts';

const ENHANCE_YOUR_CALM = 11;
const CANCEL = uint32(8);
const REFERENCES = '\xbe'.repeat(30);
/** A field of 3 KiB, and 30 references to it. */
const LARGE_BLOCK = `\x40\x01x\x7f\x81\x17${'x'.repeat(3_072)}${REFERENCES}`;
/** Lets the gateway send all responses. */
const WIDE_WINDOW = frame(FRAMES.windowUpdate, 0, 0, uint32(10_000_000));
const PING = frame(FRAMES.ping, 0, 0, '12345678');

interface Target extends RunningProxy {
  readonly client: RawHttp2Client;
  /** Why connections were closed. */
  readonly closed: readonly ConnectionCloseReason[];
}

/** Does not refill the allowance of clients, so that slow machines disconnect them, too. */
const FAST: Clock = { ...manualMonotonicClock().clock, every: () => ({ cancel: () => {} }) };

async function start(
  t: TestContext,
  options: ProxyOptions = { routes: [], clock: FAST },
  settings = '',
): Promise<Target> {
  const closed: ConnectionCloseReason[] = [];
  const telemetry = {
    connectionClosed: (reason: ConnectionCloseReason) => void closed.push(reason),
  };
  const gateway = await startProxyOnly(t, {
    telemetry,
    ...options,
  });
  return { ...gateway, client: await RawHttp2Client.connect(t, gateway.port, settings), closed };
}

/** An upstream that never responds. */
async function silentUpstream(t: TestContext): Promise<{ origin: string; requests(): number }> {
  let count = 0;
  const upstream = await startRawUpstream((socket) => socket.on('data', () => void count++));
  t.after(() => upstream.close());
  return { origin: upstream.url, requests: () => count };
}

function streams(count: number): number[] {
  return Array.from({ length: count }, (_, i) => 2 * i + 1);
}

describe('a client that floods its HTTP/2 connection is disconnected', () => {
  const SETTING = '\0\x04\0\0\xff\xff';
  const post = headers(1, POST, 0);
  const floods: Record<string, (i: number) => string> = {
    'PING frames': () => PING,
    'replies to PING frames': () => frame(FRAMES.ping, 1, 0, '12345678'),
    'SETTINGS frames': () => frame(FRAMES.settings, 0, 0, SETTING),
    'replies to SETTINGS frames': () => frame(FRAMES.settings, 1, 0),
    'PRIORITY frames': (i) => frame(FRAMES.priority, 0, 2 * i + 3, `${uint32(0)}\x10`),
    'GOAWAY frames': () => frame(FRAMES.goaway, 0, 0, uint32(0) + uint32(0)),
    'unknown frames': () => frame(99, 0, 0, 'x'),
    'empty DATA frames': (i) => (i === 0 ? post : '') + frame(FRAMES.data, 0, 1),
    'DATA frames of padding': (i) => (i === 0 ? post : '') + frame(FRAMES.data, 8, 1, '\x01\0'),
    'DATA frames on closed streams': (i) =>
      (i === 0 ? WIDE_WINDOW : '') +
      (i < 1_050 ? get(2 * i + 1) : frame(FRAMES.data, 0, 2 * i - 2_099, 'x')),
    'empty CONTINUATION frames': (i) =>
      i === 0 ? frame(FRAMES.headers, 0, 1) : frame(FRAMES.continuation, 0, 1),
    'a header that never ends': (i) =>
      frame(
        i === 0 ? FRAMES.headers : FRAMES.continuation,
        0,
        1,
        `\0\x01x\x7f\x81\x7f${'x'.repeat(16_384)}`.slice(0, 16_384),
      ),
  };
  /** Trusted proxies forward them for their clients. */
  const forwarded: Record<string, (i: number) => string> = {
    'small WINDOW_UPDATE frames': () => frame(FRAMES.windowUpdate, 0, 0, uint32(1)),
    'resets of closed streams': (i) => (i === 0 ? get(1) : '') + frame(FRAMES.reset, 0, 1, CANCEL),
    'headers that are too large': (i) =>
      (i === 0 ? WIDE_WINDOW : '') +
      frame(
        FRAMES.headers,
        END_STREAM | END_HEADERS,
        2 * i + 1,
        i === 0 ? LARGE_BLOCK : REFERENCES,
      ),
  };
  const senders = [
    ['a client', { routes: [], clock: FAST }, { ...floods, ...forwarded }],
    ['a trusted proxy', { routes: [], clock: FAST, trustedProxies: ['127.0.0.1'] }, floods],
  ] as const;
  for (const [sender, options, kinds] of senders) {
    for (const [what, flood] of Object.entries(kinds)) {
      test(`by ${what}, from ${sender}`, async (t) => {
        const { client, closed, port } = await start(t, options);
        for (let i = 0; i < 2_100 && closed.length === 0; i += 100) {
          client.send(Array.from({ length: 100 }, (_, k) => flood(i + k)).join(''));
          await new Promise((resolve) => setImmediate(resolve));
        }
        assert.equal(await client.goawayError(), ENHANCE_YOUR_CALM);
        assert.deepEqual(closed, ['flood']);
        assert.equal(
          (await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n')).status,
          404,
          'others are served',
        );
      });
    }
  }

  const reset = (id: number): string => frame(FRAMES.reset, 0, id, CANCEL);
  const resets: Record<string, (id: number) => string> = {
    // CVE-2023-44487
    'resets them': (id) => get(id) + reset(id),
    'resets them after padded content': (id) =>
      headers(id, POST, 0) +
      frame(FRAMES.data, 8, id, `\xff${'x'.repeat(600)}`).repeat(2) +
      reset(id),
    // CVE-2025-8671: the gateway resets the stream.
    'sends an empty WINDOW_UPDATE frame': (id) =>
      get(id) + frame(FRAMES.windowUpdate, 0, id, uint32(0)),
    'opens the window too far': (id) =>
      get(id) + frame(FRAMES.windowUpdate, 0, id, uint32(2 ** 31 - 1)),
    'sends DATA after the end': (id) => get(id) + frame(FRAMES.data, 0, id, 'x'),
    'sends a header after the end': (id) => get(id) + headers(id, ['x', 'y']),
  };
  for (const [what, cancel] of Object.entries(resets)) {
    test(`if it opens streams and ${what}`, async (t) => {
      const upstream = await silentUpstream(t);
      const { client, closed, gateway, events } = await start(t, {
        servers: [upstream.origin],
        clock: manualMonotonicClock().clock,
      });
      let most = 0;
      for (const id of streams(3_000)) {
        client.send(cancel(id));
        if (id % 100 === 1) await new Promise((resolve) => setImmediate(resolve));
        most = Math.max(most, gateway.inFlight);
      }
      assert.equal(await client.goawayError(), ENHANCE_YOUR_CALM);
      assert.deepEqual(closed, ['flood']);
      assert.ok(events.length < 1_000, `${events.length} requests`);
      assert.ok(most <= 100);
      await eventually('the end of all requests', () => gateway.inFlight === 0);
    });
  }

  test('if it opens its windows byte by byte', async (t) => {
    await using upstream = await startUpstream((_, response) => response.end(Buffer.alloc(50_000)));
    const { client, closed } = await start(t, { servers: [upstream.url] }, '\0\x04\0\0\0\0');
    client.send(get(1));
    assert.equal(await client.status(1), 200);
    client.send(frame(FRAMES.windowUpdate, 0, 1, uint32(1)).repeat(3_000));
    assert.equal(await client.goawayError(), ENHANCE_YOUR_CALM);
    assert.deepEqual(closed, ['flood']);
  });
});

test('a client that sends thousands of requests at once does not delay others', async (t) => {
  const { client, events, port } = await start(t);
  client.send(WIDE_WINDOW);
  client.send(
    streams(5_000)
      .map((id) => get(id))
      .join(''),
  );
  await client.status(1);
  assert.equal((await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n')).status, 404);
  assert.ok(events.length < 2_500, `waited for ${events.length} requests`);
  await eventually('the other responses', () => events.length === 5_001);
});

describe('a client that sends much work at once does not delay others', () => {
  const insertions = '\x40\x01x\0'.repeat(4_000);
  const floods = {
    'content in single bytes': headers(1, POST, 0) + frame(FRAMES.data, 0, 1, 'x').repeat(60_000),
    'headers that are too large': streams(200)
      .map((id) => frame(FRAMES.headers, END_STREAM | END_HEADERS, id, insertions))
      .join(''),
  };
  for (const [what, flood] of Object.entries(floods)) {
    test(what, async (t) => {
      const { client } = await start(t, { limits: limitSet(() => new Promise(() => {})) });
      client.send(flood + PING);
      let iterations = 0;
      while (!client.text.endsWith('12345678')) {
        await new Promise((resolve) => setImmediate(resolve));
        iterations++;
      }
      assert.ok(iterations >= 50, `${iterations} iterations of the event loop`);
    });
  }
});

describe('an HTTP/2 client cannot occupy much memory', () => {
  test('by opening more than 100 streams', async (t) => {
    const upstream = await silentUpstream(t);
    const { client, gateway } = await start(t, { servers: [upstream.origin] });
    client.send(
      streams(150)
        .map((id) => headers(id, POST, 0) + frame(FRAMES.data, 0, id, 'x'))
        .join(''),
    );
    const REFUSED_STREAM = 7;
    for (const id of streams(150).slice(100))
      assert.equal(await client.resetError(id), REFUSED_STREAM);
    assert.equal(gateway.inFlight, 100);
    // The connection stays usable, also if further frames of refused streams were on their way.
    client.send(headers(201, ['x', 'y']) + frame(FRAMES.reset, 0, 1, CANCEL) + get(301));
    await eventually(
      'the next request',
      () => gateway.inFlight === 100 && client.ofType(FRAMES.reset, 301).length === 0,
    );
    assert.equal(client.ended, false);
  });

  test('by not reading responses without a body', async (t) => {
    const decision = { ...DENIED, headers: ['X', 'x'.repeat(10_000)] };
    const { client, events } = await start(t, {
      routes: [route({ limits: limitSet(() => decision) })],
    });
    client.socket.pause();
    const head = [':method', 'HEAD', ...GET.slice(2)];
    client.send(
      streams(2_000)
        .map((id) => headers(id, head))
        .join(''),
    );
    let answered = -1;
    while (events.length !== answered) {
      answered = events.length;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    assert.ok(answered < 1_500, `waits for the client after ${answered} responses`);
    client.socket.resume();
    await eventually('the other responses', () => events.length === 2_000);
  });

  test('by not reading replies', async (t) => {
    await using upstream = await startUpstream((_, response) =>
      response.end(Buffer.alloc(30_000_000)),
    );
    const { client, closed } = await start(
      t,
      { servers: [upstream.url] },
      '\0\x04\x7f\xff\xff\xff',
    );
    client.send(frame(FRAMES.windowUpdate, 0, 0, uint32(2 ** 30)) + get(1));
    await client.status(1);
    client.socket.pause();
    // The content of a request that was answered refills the allowance.
    client.send(headers(3, [':method', 'unknown', ...GET.slice(2)], 0));
    const content = (frame(FRAMES.data, 0, 3, 'x'.repeat(256)) + PING).repeat(500);
    for (let sent = 0; sent < 40; sent++) client.send(content);
    await eventually('the end', () => closed.length > 0);
    assert.deepEqual(closed, ['flood']);
  });

  test('by sending a body that the upstream does not accept', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.pause());
    const { client, gateway } = await start(t, { servers: [upstream.url] });
    client.send(headers(1, POST, 0));
    await eventually('the request', () => gateway.inFlight === 1);
    const piece = frame(FRAMES.data, 0, 1, 'x'.repeat(16_384));
    const FLOW_CONTROL_ERROR = 3;
    // What the kernel accepts, and the window.
    let sent = 0;
    await repeatUntil(
      'the reset',
      () => client.ofType(FRAMES.reset, 1).length > 0,
      () => {
        for (let i = 0; i < 16; i++) client.send(piece);
        sent += 16 * 16_384;
      },
    );
    assert.equal(await client.resetError(1), FLOW_CONTROL_ERROR);
    assert.ok(sent < 60_000_000);
  });
});

test('when memory is full, a trusted proxy loses only its largest requests', async (t) => {
  const limits = limitSet(() => new Promise(() => {}));
  const { client, gateway } = await start(t, {
    limits,
    connectionBytes: 250_000,
    trustedProxies: ['127.0.0.1/32'],
  });
  client.send(
    streams(3)
      .map((id) => headers(id, POST, 0) + frame(FRAMES.data, 0, id, 'x'.repeat(10_000)))
      .join(''),
  );
  await eventually('the requests', () => gateway.inFlight === 3);
  client.send(frame(FRAMES.data, 0, 3, 'x'.repeat(16_000)).repeat(15));
  assert.equal(await client.status(3), 503);
  client.send(PING);
  await client.frame(FRAMES.ping);
  assert.equal(gateway.inFlight, 2);
  assert.equal(client.ofType(FRAMES.goaway, 0).length, 0);
});

describe('an HTTP/2 client is not disconnected', () => {
  test('if it aborts a hundred requests at once, several times', async (t) => {
    const upstream = await silentUpstream(t);
    const { client, gateway, events, closed } = await start(t, { servers: [upstream.origin] });
    for (let page = 0; page < 4; page++) {
      const ids = streams(400).slice(page * 100, page * 100 + 100);
      client.send(ids.map((id) => get(id)).join(''));
      await eventually('the requests', () => gateway.inFlight === 100);
      client.send(ids.map((id) => frame(FRAMES.reset, 0, id, CANCEL)).join(''));
      await eventually('their end', () => gateway.inFlight === 0);
    }
    assert.ok(events.every(({ error }) => error === 'client_aborted'));
    assert.deepEqual([closed, client.ended], [[], false]);
  });

  test('if it is a trusted proxy, and its clients abort many requests', async (t) => {
    const { client, closed } = await start(t, { trustedProxies: ['127.0.0.1'], routes: [] });
    const end = headerBlock(['x', 'y']);
    const aborted = (id: number): string =>
      frame(FRAMES.headers, END_STREAM, id, headerBlock(GET)) +
      frame(FRAMES.continuation, END_HEADERS, id, end) +
      frame(FRAMES.reset, 0, id, CANCEL);
    client.send(streams(3_000).map(aborted).join('') + get(6_001));
    assert.equal(await client.status(6_001), 404);
    assert.deepEqual([closed, client.ended], [[], false]);
  });

  test('if it is a trusted proxy, and one of its clients sends a huge header', async (t) => {
    const { client, closed } = await start(t, { trustedProxies: ['127.0.0.1'], routes: [] });
    const block = headerBlock(GET) + LARGE_BLOCK;
    const rest = frame(FRAMES.continuation, 0, 1, headerBlock(['x', 'y'.repeat(16_000)]));
    client.send(
      frame(FRAMES.headers, END_STREAM, 1, block) +
        rest.repeat(10) +
        frame(FRAMES.continuation, END_HEADERS, 1),
    );
    client.send(get(3));
    assert.deepEqual([await client.status(1), await client.status(3)], [431, 404]);
    assert.deepEqual([closed, client.ended], [[], false]);
  });

  test('if it uploads single bytes, and measures the connection with PING frames', async (t) => {
    await using upstream = await startUpstream(echo);
    const { client, closed } = await start(t, { servers: [upstream.url] });
    client.send(headers(1, POST, 0));
    const message =
      frame(FRAMES.data, 0, 1, 'x').repeat(500) + frame(FRAMES.data, 0, 1, 'y'.repeat(1_000));
    client.send(`${message}${PING}`.repeat(40) + frame(FRAMES.data, END_STREAM, 1));
    assert.equal(await client.status(1), 200);
    assert.deepEqual([closed, client.ended], [[], false]);
  });

  test('if it answers each message of a stream with WINDOW_UPDATE and PING', async (t) => {
    let stream: ServerResponse | undefined;
    await using upstream = await startUpstream((_, response) => {
      stream = response;
    });
    const { client, closed } = await start(t, { servers: [upstream.url], clock: FAST });
    client.send(get(1) + PING.repeat(950));
    await eventually('the request', () => stream !== undefined);
    for (let i = 0; i < 120; i++) {
      stream?.write('x');
      await eventually(
        'the message',
        () => client.ofType(FRAMES.data, 1).length > i || client.ended,
      );
      client.send(frame(FRAMES.windowUpdate, 0, 0, uint32(1)) + PING);
    }
    assert.deepEqual([closed, client.ended], [[], false]);
  });
});
