import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { seededRandom } from '../../../src/base/random.ts';
import { connectionExpiry } from '../../../src/http/connections/connection-age.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  get,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const MAX_AGE_MS = 1_000;
const ACK = 1;
const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi';

/** Starts a gateway whose upstream leaves its responses in `waiting`. */
async function start(t: TestContext, options: ProxyOptions = {}) {
  const waiting: ServerResponse[] = [];
  const upstream = await startUpstream((_, response) => void waiting.push(response));
  t.after(() => upstream.close());
  const { clock, skip } = manualMonotonicClock();
  const { gateway, port } = await startProxyOnly(t, {
    clock,
    servers: [upstream.url],
    server: { maxConnectionAgeMs: MAX_AGE_MS, streamIdleTimeoutMs: 0 },
    ...options,
  });

  /** Returns the response to the next request that reaches the upstream. */
  const next = async (): Promise<ServerResponse> => {
    await eventually('a request', () => waiting.length > 0);
    const response = waiting.shift();
    assert.ok(response);
    return response;
  };

  /** Makes all connections too old. The PING on a further one shows that the gateway knows it. */
  const expire = async (): Promise<void> => {
    const witness = await RawHttp2Client.connect(t, port);
    await witness.frame(FRAMES.settings);
    skip(2 * MAX_AGE_MS);
    await witness.frame(FRAMES.ping);
    witness.socket.destroy();
  };
  return { gateway, port, next, expire, skip };
}

/** Returns the value of Connection in each response. */
function connectionFields(text: string): string[] {
  return text.match(/(?<=\r\nConnection: )\S+/g) ?? [];
}

test('the ages of connections are spread over 10% around the maximum', () => {
  const random = seededRandom(1);
  const ages = Array.from({ length: 1_000 }, () => connectionExpiry(0, 1_000, random));
  assert.deepEqual([Math.min(...ages), Math.max(...ages)].map(Math.round), [900, 1_100]);
});

test('a maximum age of 0 is unlimited', () => {
  assert.equal(connectionExpiry(5, 0, seededRandom(1)), Number.POSITIVE_INFINITY);
});

describe('an old HTTP/1.1 connection', { concurrency: true }, () => {
  test('stays open while it is idle, and ends with its next response', async (t) => {
    const { port, next, expire } = await start(t);
    const client = await RawClient.open(t, port);
    client.send(GET);
    (await next()).end('young');
    await client.until((text) => text.endsWith('young'));

    await expire();
    client.send(POST);
    (await next()).end('old');
    assert.deepEqual(connectionFields(await client.closed()), ['keep-alive', 'close']);
    assert.match(client.text, /old$/);
  });

  test('serves all pipelined requests first', async (t) => {
    const { port, next, expire } = await start(t);
    const client = await RawClient.open(t, port);
    await expire();
    client.send(GET + POST + GET);
    for (let i = 0; i < 3; i++) (await next()).end();
    const fields = connectionFields(await client.closed());
    assert.deepEqual(fields, ['keep-alive', 'keep-alive', 'close']);
  });

  test('does not mistake an unread body for a pipelined request', async (t) => {
    const { port, expire } = await start(t, { routes: [] });
    const client = await RawClient.open(t, port);
    await expire();
    client.send(POST + POST);
    assert.deepEqual(connectionFields(await client.closed()), ['keep-alive', 'close']);
  });

  test('delivers its last response to a slow client that sends another request', async (t) => {
    const { gateway, port, next, expire } = await start(t);
    const client = await RawClient.open(t, port);
    await expire();
    client.socket.pause();
    client.send(GET);
    (await next()).end(`${'x'.repeat(300_000)}end`);
    await eventually('the end of the response', () => gateway.inFlight === 0);

    client.send(GET);
    client.socket.resume();
    assert.equal((await client.closed()).slice(-3), 'end');
    assert.equal(client.failed, false);
  });

  test('stays open for the answer to a challenge', async (t) => {
    const { port, next, expire } = await start(t);
    const client = await RawClient.open(t, port);
    await expire();
    client.send(GET);
    (await next()).writeHead(401, { 'WWW-Authenticate': 'NTLM abc' }).end('challenge');
    await client.until((text) => text.includes('challenge'));
    client.send(GET);
    (await next()).end();
    assert.deepEqual(connectionFields(await client.closed()), ['keep-alive', 'close']);
  });

  test('finishes a stream, and serves the request after it', async (t) => {
    const { port, next, expire } = await start(t);
    const client = await RawClient.open(t, port);
    client.send(GET);
    const stream = await next();
    stream.write('first');
    await client.until((text) => text.includes('first'));

    await expire();
    stream.end('last');
    await client.until((text) => text.endsWith('last\r\n0\r\n\r\n'));
    client.send(GET);
    (await next()).end();
    assert.deepEqual(connectionFields(await client.closed()), ['keep-alive', 'close']);
  });

  test('carries a WebSocket', async (t) => {
    const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n';
    await using upstream = await startRawUpstream((socket) => {
      socket.once('data', () => {
        socket.write(`HTTP/1.1 101 Switching Protocols\r\n${upgrade}`);
        socket.pipe(socket);
      });
    });
    const { port, expire } = await start(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    await expire();
    client.send(`GET / HTTP/1.1\r\nHost: h\r\n${upgrade}`);
    await client.until((text) => text.endsWith('\r\n\r\n'));
    assert.doesNotMatch(client.text, /close/);

    await expire();
    client.send('message');
    await client.until((text) => text.endsWith('message'));
  });
});

describe('an old HTTP/2 connection', { concurrency: true }, () => {
  test('gets one GOAWAY, and serves open streams and requests in transit', async (t) => {
    const { port, next, expire } = await start(t);
    const client = await RawHttp2Client.connect(t, port);
    client.send(get(1));
    const stream = await next();
    stream.write('first');
    await client.frame(FRAMES.data, 1);
    assert.deepEqual(client.ofType(FRAMES.goaway), []);

    await expire();
    await client.frame(FRAMES.goaway);
    stream.end('last');
    const isEnd = ({ flags }: { flags: number }): boolean => flags === END_STREAM;
    await eventually('the end of the stream', () => client.ofType(FRAMES.data, 1).some(isEnd));

    await expire();
    client.send(get(3));
    (await next()).end();
    assert.equal(await client.status(3), 200);
    assert.deepEqual(
      client.ofType(FRAMES.goaway).map(({ payload }) => payload.toString('latin1')),
      [uint32(2 ** 31 - 1) + uint32(0)],
    );
  });

  test('gets GOAWAY after a round trip, ahead of the responses of that time', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const withoutTimeouts = { ...clock, after: () => ({ cancel: () => {} }) };
    const { gateway, port, next } = await start(t, { clock: withoutTimeouts });
    const client = await RawHttp2Client.connect(t, port);
    client.send(get(1));
    const response = await next();

    skip(2 * MAX_AGE_MS);
    const ping = await client.frame(FRAMES.ping);
    response.end();
    await eventually('the end of the response', () => gateway.inFlight === 0);
    assert.equal(client.frames.at(-1), ping);

    client.send(frame(FRAMES.ping, ACK, 0, ping.payload.toString('latin1')));
    assert.equal(await client.status(1), 200);
    assert.equal(client.frames[client.frames.indexOf(ping) + 1]?.type, FRAMES.goaway);
  });

  test('ends by the idle timeout if its client does not close it', async (t) => {
    const { port, next, expire, skip } = await start(t);
    const client = await RawHttp2Client.connect(t, port);
    client.send(get(1));
    (await next()).end();
    await client.status(1);
    await expire();
    await client.frame(FRAMES.goaway);

    skip(60_000);
    assert.equal(await client.goawayError(), 0);
  });
});

test('the connections of a service have the same maximum age', async (t) => {
  const { gateway, expire } = await start(t);
  const { port } = await gateway.serveAt(
    { host: '127.0.0.1', port: 0 },
    (_request, _client, respond) => respond(200, [], 'ok'),
    'forwardAuth.listen',
  );
  const http1 = await RawClient.open(t, port);
  const http2 = await RawHttp2Client.connect(t, port);
  await http2.frame(FRAMES.settings);

  await expire();
  http1.send(GET);
  assert.deepEqual(connectionFields(await http1.closed()), ['close']);
  await http2.frame(FRAMES.goaway);
});
