/** A request whose client has left goes on until its response header, if a limit needs that. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import { constants, createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { destroySession, openSession } from '../../support/clients/node-http2.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { eventually } from '../../support/time/eventually.ts';

const GET = 'GET /slow HTTP/1.1\r\nHost: h\r\n';
const ONE_PERMIT = { algorithm: 'concurrency', max: 1 };
const CAPACITY = { ...ONE_PERMIT, key: 'global' };
const GUESSES = { key: 'ip', rate: '1/1h', charge: { status: ['4xx'] } };

/** A request that the application holds. */
interface Held {
  readonly response: Pick<ServerResponse, 'end' | 'write' | 'destroy'> & {
    writeHead(status: number, fields?: Record<string, string>): unknown;
  };
  isComplete: boolean;
  isCanceled: boolean;
}

/**
 * Starts an application that holds requests for `/slow`, and an instance with these limits. Its
 * `abandonTimeout` is longer than any test.
 */
async function start(
  t: TestContext,
  limits: object,
  upstream: Record<string, unknown> = {},
  config: object = {},
) {
  const held: Held[] = [];
  const server = upstream['http2']
    ? createHttp2Server({ settings: { maxHeaderListSize: 4_096 } })
    : createServer();
  server.on('request', (message, response: ServerResponse) => {
    if (message.resume().url !== '/slow') return void response.end();
    const call: Held = { response, isComplete: false, isCanceled: false };
    message.on('end', () => {
      call.isComplete = true;
    });
    response.on('close', () => {
      call.isCanceled = true;
    });
    held.push(call);
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const app = await startInProcess({
    log: { access: 1 },
    upstreams: { app: { servers: [origin], abandonTimeout: '10m', timeout: '10m', ...upstream } },
    routes: [{ upstream: 'app', limits: Object.keys(limits) }],
    limits,
    ...config,
  });
  t.after(async () => {
    for (const { response } of held) response.destroy();
    await app[Symbol.asyncDispose]();
    server.close();
  });

  const nextHeld = (): Promise<Held> => {
    const index = held.length;
    return eventually('the application has the request', () => held[index]);
  };
  return {
    app,
    server,
    held,
    nextHeld,
    /** Sends a request, and leaves. Resolves when the instance has closed its side, too. */
    async leave(text = `${GET}\r\n`, beforeLeaving?: (call: Held, client: RawClient) => unknown) {
      const arrived = nextHeld();
      const client = await RawClient.open(t, app.port);
      client.send(text);
      const call = await arrived;
      await beforeLeaving?.(call, client);
      client.socket.end();
      await client.closed();
      return call;
    },
    nextStatus: async () => (await request({ port: app.port })).status,
    settled: (error = 'client_aborted') =>
      eventually('the request is logged', () =>
        logLines(app).find((line) => line['error'] === error),
      ),
  };
}

function canceled(call: Held): Promise<unknown> {
  return eventually('the call is canceled', () => call.isCanceled);
}

for (const http2 of [false, true]) {
  describe(`a shared permit, with an upstream that speaks HTTP/${http2 ? 2 : 1.1},`, () => {
    const ends: Record<string, (call: Held) => unknown> = {
      answers: ({ response }) => response.end('late'),
      'begins a stream': ({ response }) => response.write('first part'),
      fails: ({ response }) => response.destroy(),
    };
    for (const [name, end] of Object.entries(ends)) {
      it(`is held until the application ${name}`, async (t) => {
        const site = await start(t, { capacity: CAPACITY }, { http2 });
        const call = await site.leave();
        assert.equal(await site.nextStatus(), 429);
        assert.equal(call.isCanceled, false);

        end(call);
        assert.equal((await site.settled())['status'], 499);
        await canceled(call);
        assert.equal(await site.nextStatus(), 200);
        assert.equal(site.held.length, 1);
      });
    }
  });
}

describe('a request whose client has left keeps', () => {
  it('the permit of a limit with a queue', async (t) => {
    const site = await start(t, { tenant: { ...ONE_PERMIT, key: 'ip', wait: '50ms' } });
    await site.leave();
    assert.equal(await site.nextStatus(), 429);
  });

  it('the permit that clients without an API key share', async (t) => {
    const site = await start(t, { keys: { ...ONE_PERMIT, key: 'header:x-api-key|global' } });
    await site.leave();
    assert.equal(await site.nextStatus(), 429);
  });

  it('its own permit, too, if another limit needs the response', async (t) => {
    const site = await start(t, {
      own: { ...ONE_PERMIT, key: 'ip' },
      all: { ...CAPACITY, max: 9 },
    });
    await site.leave();
    assert.equal(await site.nextStatus(), 429);
  });

  it("its client's share of the connections", async (t) => {
    const upstream = { maxConnectionsPerClient: 1, connectTimeout: '1s' };
    const site = await start(t, { all: { ...CAPACITY, max: 9 } }, upstream);
    await site.leave();
    assert.equal(await site.nextStatus(), 503);
  });
});

describe('a request cannot release its permit early', () => {
  const HEAD = 'HEAD /slow HTTP/1.1\r\nHost: h\r\n';
  const POST = 'POST /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n';
  const GRPC = 'Content-Type: application/grpc\r\n';
  const claims = [
    { name: 'with Upgrade', text: `${GET}Connection: Upgrade\r\nUpgrade: x\r\n`, http2: false },
    { name: 'as a GET with chunks', text: `${GET}Transfer-Encoding: chunked\r\n`, http2: false },
    { name: 'as a GET with a length', text: `${GET}Content-Length: 5000000\r\n`, http2: true },
    { name: 'as a HEAD with a length', text: `${HEAD}Content-Length: 5000000\r\n`, http2: false },
    { name: 'as a GET of gRPC', text: GET + GRPC, http2: true },
    { name: 'as a POST of gRPC to HTTP/1.1', text: POST + GRPC, http2: false },
  ];
  for (const { name, text, http2 } of claims) {
    it(name, async (t) => {
      const site = await start(t, { capacity: CAPACITY }, { http2 });
      const call = await site.leave(`${text}\r\n`);
      assert.equal(await site.nextStatus(), 429);
      assert.equal(call.isCanceled, false);

      call.response.end();
      await site.settled();
      assert.equal(await site.nextStatus(), 200);
    });
  }

  it('as a GET with trailers that are too large for the server', async (t) => {
    const site = await start(t, { capacity: CAPACITY }, { http2: true });
    const call = await site.leave(`${GET}Transfer-Encoding: chunked\r\n\r\n`, (held, client) => {
      client.send(`0\r\nPadding: ${'x'.repeat(6_000)}\r\n\r\n`);
      return eventually('the request has ended', () => held.isComplete || held.isCanceled);
    });
    assert.equal(await site.nextStatus(), 429);
    assert.equal(call.isCanceled, false);
  });

  it('as a GET whose body pauses for too long', async (t) => {
    const server = { streamIdleTimeout: '1s', minBodyRate: 0 };
    const site = await start(t, { capacity: CAPACITY }, {}, { server });
    await site.leave(`${GET}Content-Length: 5000000\r\n\r\n`, (_call, client) =>
      client.until((text) => text.includes('stream_idle')),
    );
    assert.equal(await site.nextStatus(), 429);
  });

  it('with grpc-timeout', async (t) => {
    const site = await start(t, { capacity: CAPACITY }, { http2: true });
    // An open connection lets the request reach the application before its deadline.
    assert.equal(await site.nextStatus(), 200);
    const arrived = site.nextHeld();
    const headers = { 'grpc-timeout': '1m' };
    assert.equal((await request({ port: site.app.port, path: '/slow', headers })).status, 504);
    const call = await arrived;
    assert.equal(await site.nextStatus(), 429);

    call.response.end();
    await site.settled('deadline_exceeded');
    assert.equal(await site.nextStatus(), 200);
  });
});

it('an abandoned WebSocket handshake is closed when the application accepts it', async (t) => {
  const site = await start(t, { capacity: CAPACITY, guesses: GUESSES });
  const upgrading = once(site.server, 'upgrade');
  const client = await RawClient.open(t, site.app.port);
  client.send(`${GET}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
  const [, socket] = await upgrading;
  client.socket.end();
  await client.closed();

  socket.write('HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  await once(socket.resume(), 'end');
  socket.destroy();
  await site.settled();
  assert.equal(await site.nextStatus(), 200);
});

describe('a canceled login', () => {
  for (const [status, next] of [
    [200, 200],
    [401, 429],
  ] as const) {
    it(`is charged by its status ${status}`, async (t) => {
      const site = await start(t, { guesses: GUESSES });
      const { response } = await site.leave();
      response.writeHead(status);
      response.end();
      await site.settled();
      assert.equal(await site.nextStatus(), next);
    });
  }

  for (const [statuses, next] of [
    [['4xx', '5xx'], 429],
    [['4xx'], 200],
  ] as const) {
    it(`is a 502 for a charge of ${statuses} if the application closes the connection`, async (t) => {
      const site = await start(t, { guesses: { ...GUESSES, charge: { status: statuses } } });
      const { response } = await site.leave();
      response.destroy();
      await site.settled();
      assert.equal(await site.nextStatus(), next);
    });
  }

  for (const setting of ['abandonTimeout', 'timeout']) {
    it(`stays charged if it has no response within ${setting}`, async (t) => {
      const site = await start(t, { guesses: GUESSES }, { [setting]: '2s' });
      const startedAt = performance.now();
      await canceled(await site.leave());

      assert.ok(performance.now() - startedAt > 1_500, 'the call was canceled too early');
      assert.equal(await site.nextStatus(), 429);
    });
  }
});

it('the upstream owes its response header until the call ends', async (t) => {
  const site = await start(t, { capacity: CAPACITY });
  const endedWaits = () => metric(site.app.adminUrl, /^sluice_upstream_header_seconds_count/);
  const { response } = await site.leave();
  assert.equal(await endedWaits(), 0);

  response.end();
  await site.settled();
  assert.equal(await endedWaits(), 1);
});

it('a client that has left pays the cost in the response header', async (t) => {
  const points = { key: 'ip', rate: '500/1h', cost: { response: 'header:x-cost' } };
  const site = await start(t, { points });
  const { response } = await site.leave();
  response.writeHead(200, { 'x-cost': '500' });
  response.end();
  await site.settled();
  assert.equal(await site.nextStatus(), 429);
});

describe('a call is canceled immediately', () => {
  const limits: Record<string, object> = {
    'under a rate': { key: 'global', rate: '10/1m' },
    'under the permits of one client': { ...ONE_PERMIT, key: ['ip', 'path'] },
    'under a shared permit in shadow mode': { ...CAPACITY, mode: 'shadow' },
    'under a charge in shadow mode': { ...GUESSES, mode: 'shadow' },
  };
  for (const [name, limit] of Object.entries(limits)) {
    it(name, async (t) => {
      const site = await start(t, { limit });
      await canceled(await site.leave());
    });
  }

  it('with abandonTimeout: 0', async (t) => {
    const site = await start(t, { capacity: CAPACITY }, { abandonTimeout: 0 });
    await canceled(await site.leave());
  });

  it('if its response has begun', async (t) => {
    const site = await start(t, { capacity: CAPACITY });
    const call = await site.leave(undefined, ({ response }, client) => {
      response.write('first part');
      return client.until((text) => text.includes('first part'));
    });
    await canceled(call);
  });

  it('if its upload is incomplete', async (t) => {
    const site = await start(t, { capacity: CAPACITY });
    const upload = 'POST /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 5000000\r\n\r\npart';
    await canceled(await site.leave(upload));
  });

  for (const type of ['application/grpc', 'application/connect+proto']) {
    it(`if it is a POST of ${type} to an upstream with HTTP/2`, async (t) => {
      const site = await start(t, { capacity: CAPACITY }, { http2: true });
      const arrived = site.nextHeld();
      const session = openSession(t, site.app.url);
      const headers = { ':method': 'POST', ':path': '/slow', 'content-type': type };
      const stream = session.request(headers).end(Buffer.alloc(5));
      const call = await arrived;
      stream.close(constants.NGHTTP2_CANCEL);
      await canceled(call);
      await destroySession(session);
    });
  }

  it('when the instance stops', async (t) => {
    const site = await start(t, { capacity: CAPACITY });
    const call = await site.leave();
    const startedAt = performance.now();
    await site.app.stop();

    assert.ok(performance.now() - startedAt < 20_000, 'the shutdown has waited for its timeout');
    await canceled(call);
    await site.settled();
  });
});
