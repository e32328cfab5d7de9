/** If a server fails on a request that it may have processed, `charge` sees a 502. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { constants, createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

const QUOTA = 10;
const CHARGED_STATUSES = { errors: ['5xx'], successes: ['2xx'] };
const FREE = { status: 502, errors: 0, successes: 0 };
const CHARGED_AS_502 = { status: 502, errors: 1, successes: 0 };

/** Sends one request, and returns its status and the units that each limit has charged. */
async function chargesOf(upstream: object, method = 'POST') {
  const limits = Object.entries(CHARGED_STATUSES).map(([name, status]) => [
    name,
    { key: 'global', rate: `${QUOTA}/1h`, charge: { status } },
  ]);
  await using app = await startInProcess({
    upstreams: { app: upstream },
    routes: [{ upstream: 'app', limits: Object.keys(CHARGED_STATUSES) }],
    limits: Object.fromEntries(limits),
  });
  const used = async (limit: string): Promise<number> => {
    const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/keys/global` });
    const { counters } = reply.json() as { counters: [{ remaining: number }] };
    return QUOTA - counters[0].remaining;
  };

  const { status } = await request({ port: app.port, method });
  return { status, errors: await used('errors'), successes: await used('successes') };
}

function closeOnRequest(socket: Socket): void {
  socket.on('data', () => socket.destroy());
}

const FAILURES = {
  'closes the connection': closeOnRequest,
  'sends a control character': respondWith('HTTP/1.1 302 Found\r\nLocation: /\x01\r\n\r\n'),
  'sends too large a header': respondWith(`HTTP/1.1 302 Found\r\nA: ${'a'.repeat(70_000)}\r\n\r\n`),
};

for (const [name, fail] of Object.entries(FAILURES)) {
  test(`a request is charged as a 502 if the server ${name}`, async () => {
    await using server = await startRawUpstream(fail);
    assert.deepEqual(await chargesOf({ servers: [server.url] }), CHARGED_AS_502);
  });
}

test('a request that was never sent is free', async () => {
  assert.deepEqual(await chargesOf({ servers: [`http://127.0.0.1:${await freePort()}`] }), FREE);
});

for (const [code, expected] of [
  ['NGHTTP2_REFUSED_STREAM', FREE],
  ['NGHTTP2_INTERNAL_ERROR', CHARGED_AS_502],
] as const) {
  test(`a stream that is reset with ${code} costs ${expected.errors}`, async (t) => {
    const server = createHttp2Server().on('stream', (stream) => {
      stream.on('error', () => {}).close(constants[code]);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());

    const servers = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
    assert.deepEqual(await chargesOf({ servers, http2: true }), expected);
  });
}

test('a request that is repeated successfully is charged once, by its last response', async () => {
  let connections = 0;
  const succeed = respondWith('HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n');
  const failFirst = (socket: Socket) => (++connections === 1 ? closeOnRequest : succeed)(socket);
  await using first = await startRawUpstream(failFirst);
  await using second = await startRawUpstream(failFirst);

  const charges = await chargesOf({ servers: [first.url, second.url] }, 'GET');
  assert.deepEqual(charges, { status: 200, errors: 0, successes: 1 });
});

test('a request stays a 502 if its repetition reaches no server', async () => {
  const crashAll = (socket: Socket): void => {
    for (const server of servers) void server.close();
    socket.destroy();
  };
  const crashOnRequest = (socket: Socket) => void socket.on('data', () => crashAll(socket));
  const servers = [await startRawUpstream(crashOnRequest), await startRawUpstream(crashOnRequest)];

  const charges = await chargesOf({ servers: servers.map(({ url }) => url) }, 'GET');
  assert.deepEqual(charges, CHARGED_AS_502);
});
