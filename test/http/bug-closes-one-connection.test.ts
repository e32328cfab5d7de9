/** A bug closes the connection in which it happens, and no other connection. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Http2ServerResponse } from 'node:http2';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../src/base/logger.ts';
import { runGuarded } from '../../src/http/guard.ts';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: example.com\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: example.com\r\nContent-Length: 0\r\n\r\n';

/** Starts a gateway, and collects the bugs that it logs and counts. */
async function startObserved(t: TestContext, options: ProxyOptions) {
  const bugs = { logged: [] as string[], counted: 0 };
  const error = (fields: object) => bugs.logged.push(JSON.stringify(fields));
  const errors = new ErrorLog(systemClock, { ...silentLogger, error }, () => bugs.counted++);
  const running = await startProxyOnly(t, { ...options, errors });
  return { ...running, bugs };
}

/** Makes a method throw on the sockets that are connected to `remotePort`, at most `times` times. */
function plantBug(
  t: TestContext,
  method: 'write' | 'uncork',
  remotePort: number | undefined,
  times = 1,
): void {
  const original = Socket.prototype[method];
  let left = times;
  t.mock.method(Socket.prototype, method, function (this: Socket, ...args: unknown[]) {
    if (this.remotePort === remotePort && left-- > 0) throw new TypeError('planted');
    return Reflect.apply(original, this, args);
  });
}

/** Starts an HTTP/2 upstream whose responses begin immediately, and stay open. */
async function startStreamingUpstream(t: TestContext) {
  const responses: Http2ServerResponse[] = [];
  const server = createServer((_request, response) => {
    responses.push(response);
    response.write('first');
  });
  server.on('session', (session) => t.after(() => session.destroy()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return { origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, responses };
}

async function openStream(t: TestContext, port: number, request = GET): Promise<RawClient> {
  const client = await RawClient.open(t, port);
  client.send(request);
  await eventually('the start of the stream', () => client.text.includes('first'));
  return client;
}

test('runGuarded passes the exception of a step to the guard, and nothing else', () => {
  const bugs: unknown[] = [];
  const guard = { onBug: (error: unknown) => bugs.push(error) };
  const planted = new TypeError('planted');

  runGuarded(guard, () => {});
  runGuarded(guard, () => {
    throw planted;
  });

  assert.deepEqual(bugs, [planted]);
});

test('a bug in the write to one client spares the other streams of an HTTP/2 upstream', async (t) => {
  const { origin, responses } = await startStreamingUpstream(t);
  const { port, bugs, event } = await startObserved(t, {
    servers: [origin],
    upstream: { http2: true },
  });
  const victim = await openStream(t, port);
  const bystander = await openStream(t, port);

  plantBug(t, 'write', victim.socket.localPort);
  responses[0]?.write('second');
  await victim.closed();
  responses[1]?.end('last');
  await eventually('the end of the other stream', () =>
    bystander.text.endsWith('last\r\n0\r\n\r\n'),
  );

  assert.equal((await event(0)).error, 'internal');
  assert.equal(bugs.counted, 1);
  assert.match(bugs.logged.join(), /"stack":"[^"]*http1-response\.ts/);
});

test('a response without a length does not look complete after a bug', async (t) => {
  const { origin, responses } = await startStreamingUpstream(t);
  const { port } = await startObserved(t, { servers: [origin], upstream: { http2: true } });
  const client = await openStream(t, port, 'GET / HTTP/1.0\r\nHost: example.com\r\n\r\n');

  plantBug(t, 'write', client.socket.localPort);
  responses[0]?.write('second');
  await client.closed();

  assert.equal(client.failed, true);
});

for (const method of ['write', 'uncork'] as const) {
  test(`a bug in ${method} to an upstream frees the connection, and ejects no server`, async (t) => {
    await using first = await startUpstream((_request, response) => response.end('first'));
    await using second = await startUpstream((_request, response) => response.end('second'));
    const { gateway, port, bugs } = await startObserved(t, {
      servers: [first.url, second.url],
      upstream: { maxConnections: 1, ejectAfter: 1 },
    });
    const sendTwice = async (request: string): Promise<string[]> => {
      const responses = [await rawRequest(t, port, request), await rawRequest(t, port, request)];
      return responses.map(({ status, body }) => (status === 200 ? body : `${status}`)).sort();
    };

    plantBug(t, method, Number(new URL(first.url).port), 2);
    assert.deepEqual(await sendTwice(POST), ['502', 'second'], 'a POST is not repeated');
    assert.deepEqual(await sendTwice(GET), ['second', 'second'], 'a GET is repeated');
    assert.deepEqual(await sendTwice(GET), ['first', 'second']);

    assert.equal(bugs.counted, 2);
    assert.equal(bugs.logged.length, 1, 'the same bug is logged once');
    await eventually('the end of all requests', () => gateway.inFlight === 0);
  });
}
