/** Tests the adapters of the library with requests that upgrade to WebSocket. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingHttpHeaders, IncomingMessage, Server } from 'node:http';
import { createServer, ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo, Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import type { WebSocketServerLike } from '@hono/node-server';
import { createAdaptorServer, upgradeWebSocket } from '@hono/node-server';
import fastify from 'fastify';
import { Hono } from 'hono';
import { WebSocket, WebSocketServer } from 'ws';
import { createLimiter } from '../../src/library/index.ts';
import type { Limiter, LimiterOptions } from '../../src/library/types/index.d.ts';
import { eventually } from '../support/time/eventually.ts';

/** Express has no types. */
const express = createRequire(import.meta.url)('express');

interface Handshake {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly socket: WebSocket;
}

type Build = (limiter: Limiter) => Server | Promise<Server>;

/** Accepts WebSockets at `/chat`, and refuses them at `/private`. */
function serveHono(app: Hono): Server {
  const accept = upgradeWebSocket(() => ({}));
  app.get('/chat', accept).get('/private', (context) => context.text('', 401));
  // The types of `ws` and of Hono disagree about optional properties.
  const websocket = { server: new WebSocketServer({ noServer: true }) as WebSocketServerLike };
  return createAdaptorServer({ fetch: app.fetch, websocket }) as Server;
}

const withHono: Build = (limiter) => serveHono(new Hono().use(limiter.hono()));

/** Routes an upgrade as `@fastify/websocket` does: with a response that writes to the socket. */
const withFastify: Build = async (limiter) => {
  const webSockets = new WebSocketServer({ noServer: true });
  const app = fastify().addHook('onRequest', limiter.fastify());
  app.get('/chat', ({ raw }, reply) => {
    reply.hijack();
    webSockets.handleUpgrade(raw, raw.socket, Buffer.alloc(0), () => {});
  });
  await app.ready();

  return createServer().on('upgrade', (request: IncomingMessage) => {
    const response = new ServerResponse(request);
    response.assignSocket(request.socket.on('error', () => {}));
    app.routing(request, response);
  });
};

/** Starts a server, and stops it and its connections at the end of the test. */
async function start(t: TestContext, build: Build, options: LimiterOptions) {
  const limiter = createLimiter(options);
  const server = await build(limiter);
  const connections: Socket[] = [];
  server.on('connection', (socket) => connections.push(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(async () => {
    server.close();
    for (const connection of connections) connection.destroy();
    await limiter.close();
  });

  const { port } = server.address() as AddressInfo;
  const open = (path = '/chat') =>
    new WebSocket(`ws://127.0.0.1:${port}${path}`).on('error', () => {});

  function connect(path?: string): Promise<Handshake> {
    const socket = open(path);
    return new Promise((resolve, reject) => {
      const onResponse = ({ statusCode, headers }: IncomingMessage): void =>
        resolve({ status: statusCode, headers, socket });
      socket.on('upgrade', onResponse).on('error', reject);
      socket.on('unexpected-response', (_request, response) => onResponse(response));
    });
  }

  async function statuses(...paths: readonly string[]) {
    const seen: (number | undefined)[] = [];
    for (const path of paths) seen.push((await connect(path)).status);
    return seen;
  }

  return { connections, open, connect, statuses };
}

for (const [name, build] of Object.entries({ Hono: withHono, Fastify: withFastify })) {
  describe(`a WebSocket with ${name}`, () => {
    it('gets a 429 with Retry-After above the limit', async (t) => {
      const app = await start(t, build, { rate: '2/1h' });
      assert.deepEqual(await app.statuses('/chat', '/chat'), [101, 101]);

      for (const path of ['/chat', '/unknown']) {
        const { status, headers } = await app.connect(path);
        assert.equal(status, 429);
        assert.ok(Number(headers['retry-after']) > 0);
        assert.match(String(headers['ratelimit']), /^"default";a=0;/);
      }
    });

    it('is accepted above a limit in shadow mode', async (t) => {
      const app = await start(t, build, { rate: '1/1h', mode: 'shadow' });
      assert.deepEqual(await app.statuses('/chat', '/chat'), [101, 101]);
    });

    it('holds a permit until it closes', async (t) => {
      const app = await start(t, build, { algorithm: 'concurrency', max: 1 });
      const first = await app.connect();
      assert.deepEqual([first.status, ...(await app.statuses('/chat'))], [101, 429]);

      first.socket.terminate();
      await eventually('the permit is free', async () => (await app.connect()).status === 101);
    });

    it('leaves the queue with its client', async (t) => {
      let arrived = 0;
      let passed = 0;
      const observed: Build = (limiter) => {
        const plan = (): undefined => void arrived++;
        return build({
          ...limiter,
          hono: () => (context, next) =>
            limiter.hono({ plan })(context, () => {
              passed += 1;
              return next();
            }),
          fastify: () => (request, reply, done) =>
            limiter.fastify({ plan })(request, reply, () => {
              passed += 1;
              done();
            }),
        });
      };
      const app = await start(t, observed, { algorithm: 'concurrency', max: 1, wait: '1m' });
      const first = await app.connect();

      const leaving = app.open();
      await eventually('the second upgrade waits', () => arrived === 2);
      leaving.terminate();
      await eventually('the server sees the end', () => app.connections[1]?.readable === false);

      first.socket.terminate();
      assert.deepEqual([await app.statuses('/chat'), passed], [[101], 2]);
    });
  });
}

describe('an upgrade with Hono', () => {
  it('has the headers of all limiters, whether it is accepted or denied', async (t) => {
    const inner = createLimiter({ name: 'inner', rate: '1/1h' });
    t.after(() => inner.close());
    const build: Build = (outer) => serveHono(new Hono().use(outer.hono(), inner.hono()));
    const app = await start(t, build, { name: 'outer', rate: '9/1h' });

    for (const expected of [101, 429]) {
      const { status, headers } = await app.connect();
      assert.equal(status, expected);
      assert.match(String(headers['ratelimit']), /"inner".*"outer"/);
    }
  });

  it('gets the response of onDenied, with Retry-After', async (t) => {
    const onDenied = () => new Response(null, { status: 503 });
    const build: Build = (limiter) => serveHono(new Hono().use(limiter.hono({ onDenied })));
    const app = await start(t, build, { rate: '1/1h' });
    await app.connect();

    const { status, headers } = await app.connect();
    assert.equal(status, 503);
    assert.ok(Number(headers['retry-after']) > 0);
  });

  it('is charged by the status with which the application refuses it', async (t) => {
    const app = await start(t, withHono, { rate: '1/1h', charge: { status: [401] } });
    for (const [i, expected] of [404, 404, 401, 429].entries()) {
      const { status } = await app.connect(expected === 404 ? '/unknown' : '/private');
      assert.equal(status, expected);
      await eventually('the connection has closed', () => app.connections[i]?.closed === true);
    }
  });
});

describe('a WebSocket with Express', () => {
  it('holds a permit until it closes, although its response never ends', async (t) => {
    let accepted = 0;
    const errors: unknown[] = [];

    // Like `express-ws`, this server runs the middleware after the handshake, with a response that
    // has no socket, and whose `writeHead` returns nothing.
    const build: Build = (limiter) => {
      const app = express().use(limiter.express(), () => accepted++);
      const server = createServer();
      new WebSocketServer({ server }).on('connection', (socket, request) => {
        const writeHead = (): void => socket.close();
        const response = Object.assign(new ServerResponse(request), { writeHead });
        app.handle(request, response, (error: unknown) => errors.push(error));
      });
      return server;
    };
    const app = await start(t, build, { algorithm: 'concurrency', max: 1 });

    const first = await app.connect();
    await eventually('the first socket is accepted', () => accepted === 1);
    await once(app.open(), 'close');
    assert.equal(accepted, 1);

    first.socket.terminate();
    await eventually('the connection has closed', () => app.connections[0]?.closed === true);
    await app.connect();
    await eventually('another socket is accepted', () => accepted === 2);
    assert.deepEqual(errors, []);
  });
});
