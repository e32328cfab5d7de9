/** Request bodies that limits read before they decide. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { STREAM_WINDOW } from '../../src/http/http2/http2-stream.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import { JsonFields } from '../../src/request/body/json-fields.ts';
import { MAX_READ_BYTES } from '../../src/request/body/request-fields.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { openSession } from '../support/clients/node-http2.ts';
import { parseResponse, RawClient, rawRequest, values } from '../support/clients/raw-http.ts';
import type { ProxyOptions, RunningProxy } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

interface Limited extends RunningProxy {
  /** The user of each decision; undefined: the body was not read. */
  readonly users: unknown[];
}

/** A gateway whose limits read `username`, and deny `mallory`. */
async function startLimited(
  t: TestContext,
  options: ProxyOptions = {},
  isRequired = true,
): Promise<Limited> {
  const users: unknown[] = [];
  const decide = ({ body }: LimitedRequest): RequestDecision => {
    const user = body?.field('username');
    users.push(user);
    return user === 'mallory' ? DENIED : UNLIMITED;
  };
  const upstream = await startUpstream(echo);
  t.after(() => upstream.close());
  const limits = {
    ...limitSet(decide),
    body: { isRequired, paths: ['username'], keyAndConditionPaths: ['username'] },
  };
  return { ...(await startProxyOnly(t, { servers: [upstream.url], limits, ...options })), users };
}

const HEAD = 'POST /login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n';

function post(body: string, fields = ''): string {
  return `${HEAD}${fields}Content-Length: ${Buffer.byteLength(body, 'latin1')}\r\n\r\n${body}`;
}

function chunked(...chunks: readonly string[]): string {
  const parts = chunks.map((chunk) => `${chunk.length.toString(16)}\r\n${chunk}\r\n`);
  return `${HEAD}Transfer-Encoding: chunked\r\n\r\n${parts.join('')}0\r\n`;
}

/** JSON with this many bytes. */
function ofSize(bytes: number, start = '{"username":"ann","x":"'): string {
  return `${start}${'x'.repeat(bytes - start.length - 2)}"}`;
}

test('forwards a body that a limit has read, byte for byte', async (t) => {
  const { port, users } = await startLimited(t);
  const body = ' { "username":\t"ann" ,\r\n"b":1.0}\n';
  for (const [request, sent] of [
    [post(body), body],
    [`${chunked(body.slice(0, 9), body.slice(9))}\r\n`, body],
    [post(ofSize(1_000_000)), ofSize(1_000_000)],
  ] as const) {
    const { status, body: text } = await rawRequest(t, port, request);
    assert.equal(status, 200);
    const echoed: Echoed = JSON.parse(text);
    assert.ok(echoed.body === sent);
    assert.deepEqual(values(echoed.rawHeaders, 'content-length'), [String(sent.length)]);
    assert.deepEqual(values(echoed.rawHeaders, 'transfer-encoding'), []);
  }
  assert.deepEqual(users, ['ann', 'ann', 'ann']);
});

test('reads a long JSON body in steps, so that other requests do not wait', async (t) => {
  const sizes: number[] = [];
  const { write } = JsonFields.prototype;
  t.mock.method(JsonFields.prototype, 'write', function (this: JsonFields, chunk: Buffer) {
    sizes.push(chunk.length);
    write.call(this, chunk);
  });
  const { port, users } = await startLimited(t);
  assert.equal((await rawRequest(t, port, post(ofSize(8_000_000)))).status, 200);
  assert.deepEqual(users, ['ann']);
  assert(Math.max(...sizes) < 100_000, `${Math.max(...sizes)} bytes at once`);
});

test('denies by a field of the body, and serves the next request on the connection', async (t) => {
  const { port, event } = await startLimited(t);
  const client = await RawClient.open(t, port);
  client.send(post('{"username":"mallory"}') + post('{"username":"ann"}'));
  await client.until((text) => text.includes('429') && text.includes('HTTP/1.1 200'));
  assert.equal((await event(0)).outcome, 'denied');
});

test('decides on requests without a body at once', async (t) => {
  const { port, users } = await startLimited(t);
  for (const request of ['GET / HTTP/1.1\r\nHost: a\r\n\r\n', post(''), `${chunked()}\r\n`]) {
    assert.equal((await rawRequest(t, port, request)).status, 200);
  }
  assert.deepEqual(users, [undefined, undefined, undefined]);
});

const UNREADABLE: readonly (readonly [status: number, code: string, request: string])[] = [
  [400, 'bad_body', post('{"username":')],
  [415, 'unsupported_media_type', post('{}', 'Content-Encoding: gzip\r\n')],
  [413, 'body_too_large', post(ofSize(8_388_609))],
  [413, 'body_too_large', `${chunked(ofSize(8_388_609))}\r\n`],
];

test('rejects a body that a limit cannot read if it has to', async (t) => {
  const { port, users, event } = await startLimited(t);
  for (const [i, [status, code, request]] of UNREADABLE.entries()) {
    const client = await RawClient.open(t, port);
    client.send(request);
    const text = await client.until((received) => received.includes(code));
    assert.equal(parseResponse(text).status, status);
    assert.deepEqual([(await event(i)).error, (await event(i)).outcome], [code, 'error']);
  }
  assert.deepEqual(users, []);
});

test('forwards a body that a limit cannot read if it does not have to', async (t) => {
  const { port, users } = await startLimited(t, {}, false);
  for (const [, , request] of UNREADABLE) {
    const { status, body } = await rawRequest(t, port, request);
    assert.equal(status, 200);
    const echoed: Echoed = JSON.parse(body);
    assert.ok(request.includes(echoed.body) && echoed.body.length > 1);
    if (echoed.body.length > 1_000) assert.equal(echoed.body.length, 8_388_609);
  }
  assert.deepEqual(users, [undefined, undefined, undefined, undefined]);
});

test('sends 100 Continue only if the body can be read', async (t) => {
  const { port } = await startLimited(t);
  const client = await RawClient.open(t, port);
  client.send(`${HEAD}Expect: 100-continue\r\nContent-Length: 18\r\n\r\n`);
  await client.until((text) => text === 'HTTP/1.1 100 Continue\r\n\r\n');
  client.send('{"username":"ann"}');
  await client.until((text) => text.includes('HTTP/1.1 200'));
  assert.equal(client.text.match(/100 Continue/g)?.length, 1);
  const { status } = await rawRequest(
    t,
    port,
    `${HEAD}Expect: 100-continue\r\nContent-Length: 9000000\r\n\r\n`,
  );
  assert.equal(status, 413);
});

test('forwards trailers', async (t) => {
  const { port } = await startLimited(t);
  const { body } = await rawRequest(
    t,
    port,
    `${chunked('{"username":"ann"}')}X-Checksum: 7\r\n\r\n`,
  );
  const echoed: Echoed = JSON.parse(body);
  assert.deepEqual([echoed.body, echoed.rawTrailers], ['{"username":"ann"}', ['X-Checksum', '7']]);
});

test('sends the whole body again in a retry', async (t) => {
  const bodies: number[] = [];
  await using broken = await startRawUpstream((socket) => {
    let bytes = 0;
    socket.on('data', (chunk) => {
      bytes += chunk.length;
      if (bytes < 1_000_000) return;
      bodies.push(bytes);
      socket.destroy();
    });
  });
  await using upstream = await startUpstream(echo);
  const { port } = await startLimited(t, {
    servers: [broken.url, upstream.url],
    upstream: { retries: 1 },
  });
  const body = ofSize(1_000_000);
  for (let i = 0; i < 2; i++) {
    const response = await rawRequest(t, port, post(body).replace('POST', 'PUT'));
    assert.equal(response.status, 200);
    assert.ok((JSON.parse(response.body) as Echoed).body === body);
  }
  assert.equal(bodies.length, 1);
});

test('asks for no decision if the client disconnects first', async (t) => {
  const { port, users, event, gateway } = await startLimited(t);
  const client = await RawClient.open(t, port);
  client.send(post('{"username":"ann"}').slice(0, -1));
  await eventually('the request', () => gateway.inFlight === 1);
  client.socket.destroy();
  assert.equal((await event(0)).error, 'client_aborted');
  assert.deepEqual(users, []);
});

test('ends an upload that pauses for too long', async (t) => {
  const { clock, skip } = manualMonotonicClock();
  const server = { streamIdleTimeoutMs: 5_000, minBodyRate: 0, requestTimeoutMs: 0 };
  const { port, users, gateway } = await startLimited(t, { clock, server });
  const client = await RawClient.open(t, port);
  client.send(post('{"username":"ann"}').slice(0, -1));
  await eventually('the request', () => gateway.inFlight === 1);
  skip(20_000);
  await client.until((text) => text.startsWith('HTTP/1.1 408'));
  assert.deepEqual(users, []);
});

test('frees the memory of bodies that wait for their end', async (t) => {
  const closed: string[] = [];
  const { port } = await startLimited(t, {
    connectionBytes: 4_000_000,
    telemetry: { connectionClosed: (reason) => void closed.push(reason) },
  });
  const client = await RawClient.open(t, port);
  client.send(post(ofSize(7_000_000)).slice(0, -1));
  await client.until((text) => text.startsWith('HTTP/1.1 503'));
  assert.deepEqual(closed, ['memory']);
});

test('reads bodies of HTTP/2 requests', async (t) => {
  const { port, users } = await startLimited(t);
  const session = openSession(t, `http://127.0.0.1:${port}`);
  const send = async (body: string): Promise<unknown> => {
    const stream = session.request({
      ':method': 'POST',
      ':path': '/',
      'content-type': 'application/json',
    });
    const status = new Promise((resolve) =>
      stream.on('response', (fields) => resolve(fields[':status'])),
    );
    stream.on('error', () => {});
    stream.resume();
    stream.write(body.slice(0, 5));
    stream.end(body.slice(5));
    return status;
  };
  const statuses = [
    await send('{"username":"ann"}'),
    await send('{"username":"mallory"}'),
    await send(ofSize(900_000)),
  ];
  assert.deepEqual(statuses, [200, 429, 200]);
  assert.equal(await send('{'), 400);
  assert.equal(await send(ofSize(8_388_609)), 413);
  assert.deepEqual(users, ['ann', 'mallory', 'ann']);
});

test('stops collecting the body of a denied client that does not read its 429', async (t) => {
  const limits = {
    ...limitSet(() => UNLIMITED),
    body: { isRequired: true, paths: ['username'], keyAndConditionPaths: ['username'] },
    deniesWithoutBody: async () => DENIED,
  };
  const { port } = await startLimited(t, { limits });
  // With a window of 0, the body of the 429 cannot be sent, so the request does not end.
  const session = openSession(t, `http://127.0.0.1:${port}`, {
    settings: { initialWindowSize: 0 },
  });
  const stream = session.request({ ':method': 'POST', 'content-type': 'application/json' });
  stream.on('error', () => {});
  const [fields] = await once(stream, 'response');
  assert.equal(fields[':status'], 429);

  let sentBytes = 0;
  const part = Buffer.alloc(65_536, ' ');
  const sendPart = (): void => {
    stream.write(part, (error) => {
      if (error) return;
      sentBytes += part.length;
      if (sentBytes < 2 * MAX_READ_BYTES) sendPart();
    });
  };
  sendPart();
  await eventually('as much as limits may read', () => sentBytes >= MAX_READ_BYTES);

  // The upload has stopped when several round trips bring no permission to send more.
  let earlierBytes: number;
  do {
    earlierBytes = sentBytes;
    for (let trip = 0; trip < 5; trip++) await new Promise((resolve) => session.ping(resolve));
  } while (sentBytes > earlierBytes);
  assert.ok(sentBytes <= MAX_READ_BYTES + 2 * STREAM_WINDOW, `${sentBytes} bytes`);
});
