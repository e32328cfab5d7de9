/** A handler goes on after its client has left, so limits that need its response wait for it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2';
import { createRequire } from 'node:module';
import type { AddressInfo, Server } from 'node:net';
import { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { WebSocketServerLike } from '@hono/node-server';
import { createAdaptorServer } from '@hono/node-server';
import fastify from 'fastify';
import { Hono } from 'hono';
import { WebSocketServer } from 'ws';
import { createLimiter } from '../../src/library/index.ts';
import type { Limiter, LimiterOptions } from '../../src/library/types/index.d.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { eventually } from '../support/time/eventually.ts';
import { letTimePass } from '../support/time/let-time-pass.ts';

const express = createRequire(import.meta.url)('express');

interface ExpressResponse {
  status(code: number): { send(body: string): void };
  sendFile(path: string, options: object, onEnd: () => void): void;
}

const GET = 'GET / HTTP/1.1\r\nHost: a\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: a\r\n';
const KEY = 'a';
const BY_KEY = { key: () => KEY };
const PERMIT_LIMIT = { algorithm: 'concurrency', max: 1 } as const;
const ONE_PERMIT = { ...PERMIT_LIMIT, abandonTimeout: '10m' } as const;
const CAPACITY = { ...ONE_PERMIT, key: 'global' } as const;
const GUESS_LIMIT = { rate: '1/1h', charge: { status: [401] } } as const;
const GUESSES = { ...GUESS_LIMIT, abandonTimeout: '10m' } as const;

interface MiddlewareOptions {
  key(): string;
  readonly abandonTimeout?: string;
}

/** Creates a server whose handler responds with the status of `work`. */
type Serve = (
  limiter: Limiter,
  options: MiddlewareOptions,
  work: () => Promise<number>,
) => Promise<Server>;

function honoApp(...[limiter, options, work]: Parameters<Serve>): Hono {
  return new Hono()
    .use(limiter.hono(options))
    .all('/', async () => new Response('done', { status: await work() }));
}

const FRAMEWORKS: Record<string, Serve> = {
  async Express(limiter, options, work) {
    const app = express()
      .use(limiter.express(options))
      .use(async (_request: IncomingMessage, response: ExpressResponse) => {
        response.status(await work()).send('done');
      });
    return createServer(app);
  },
  async Fastify(limiter, options, work) {
    const app = fastify()
      .addHook('onRequest', limiter.fastify(options))
      .all('/', async (_request, reply) => {
        reply.code(await work());
        return 'done';
      });
    // Like the plugins for uploads, this parser leaves the body to the handler.
    app.addContentTypeParser('*', (_request, _body, done) => done(null));
    await app.ready();
    return app.server;
  },
  Hono: async (...parts) => createAdaptorServer(honoApp(...parts)),
};

/** Returns whether the key has a permit or a unit left, without using it. */
async function hasRoom(limiter: Limiter): Promise<boolean> {
  const call = await limiter.reserve(KEY);
  call.settle(0);
  return call.allowed;
}

/** Starts a server, whose handler waits until the test calls `respond`. */
async function start(t: TestContext, serve: Serve, limit: LimiterOptions, more = {}) {
  const limiter = createLimiter(limit);
  let hasStarted = false;
  const status = Promise.withResolvers<number>();
  const server = await serve(limiter, { ...BY_KEY, ...more }, () => {
    hasStarted = true;
    return status.promise;
  });
  t.after(() => {
    status.resolve(200);
    server.close();
    return limiter.close();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const started = () => eventually('the handler has started', () => hasStarted);
  return { limiter, server, port, started, respond: status.resolve };
}

type Site = Awaited<ReturnType<typeof start>>;

/** Lets a client leave once `started` resolves, and waits until the middleware has noticed. */
async function leave(t: TestContext, { server, port, started }: Site, text: string) {
  const connected = once(server, 'connection');
  const client = await RawClient.open(t, port);
  client.send(text);
  const [socket] = await connected;
  await started();

  const closed = new Promise((resolve) => socket.on('error', () => {}).once('close', resolve));
  client.socket.resetAndDestroy();
  await closed;
  await nextIteration();
}

/** Starts a server, and lets the client of a GET leave while the handler works. */
async function abandon(t: TestContext, serve: Serve, limit: LimiterOptions, more = {}) {
  const site = await start(t, serve, limit, more);
  await leave(t, site, `${GET}\r\n`);
  return site;
}

/** Asserts that the request of a client that has left holds the permit until it is answered. */
async function assertHeldUntilResponse({ limiter, respond }: Site): Promise<void> {
  // The limiter looks at abandoned requests every 20 ms.
  await letTimePass(50);
  assert.equal(await hasRoom(limiter), false);

  respond(200);
  await eventually('the permit is free', () => hasRoom(limiter));
}

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  describe(`in ${name}, a request whose client has left`, () => {
    it('keeps a shared permit until its handler responds', async (t) => {
      const { limiter, respond } = await abandon(t, serve, CAPACITY);
      assert.equal(await hasRoom(limiter), false);

      respond(200);
      await eventually('the permit is free', () => hasRoom(limiter));
    });

    it("releases its client's own permit immediately", async (t) => {
      const { limiter } = await abandon(t, serve, ONE_PERMIT);
      assert.equal(await hasRoom(limiter), true);
    });

    it('releases a shared permit immediately with abandonTimeout: 0', async (t) => {
      const { limiter } = await abandon(t, serve, { ...CAPACITY, abandonTimeout: 0 });
      assert.equal(await hasRoom(limiter), true);
    });

    it("releases a shared permit after the middleware's abandonTimeout", async (t) => {
      const { limiter } = await abandon(t, serve, CAPACITY, { abandonTimeout: '100ms' });
      await eventually('the permit is free', () => hasRoom(limiter));
    });

    it('is refunded if its password was right', async (t) => {
      const { limiter, respond } = await abandon(t, serve, GUESSES);
      assert.equal(await hasRoom(limiter), false);

      respond(200);
      await eventually('the guess is refunded', () => hasRoom(limiter));
    });

    for (const status of [401, 500]) {
      it(`stays charged if its handler responds with ${status}`, async (t) => {
        const limits = { guesses: GUESS_LIMIT, own: PERMIT_LIMIT };
        const keys = { guesses: KEY, own: KEY };
        const options = { key: () => keys, abandonTimeout: '10m' };
        const { limiter, respond } = await abandon(t, serve, { limits }, options);
        respond(status);

        await eventually('only the guess is missing', async () => {
          const { denied } = await limiter.reserve(keys);
          return denied.join() === 'guesses';
        });
      });
    }
  });
}

/** Handlers that never call `end` after a disconnect. */
const STREAMING: Record<string, Serve> = {
  async 'sends a file in Express'(limiter, options, work) {
    const app = express()
      .use(limiter.express(options))
      .use(async (_request: IncomingMessage, response: ExpressResponse) => {
        await work();
        response.sendFile(import.meta.filename, { dotfiles: 'allow' }, () => {});
      });
    return createServer(app);
  },
  async 'returns a stream in Fastify'(limiter, options, work) {
    const app = fastify()
      .addHook('onRequest', limiter.fastify(options))
      .get('/', () => work().then(() => Readable.from(['done'])));
    await app.ready();
    return app.server;
  },
};

for (const [name, serve] of Object.entries(STREAMING)) {
  it(`a shared permit is released when the handler ${name}`, async (t) => {
    const { limiter, respond } = await abandon(t, serve, CAPACITY);
    assert.equal(await hasRoom(limiter), false);

    respond(200);
    await eventually('the permit is free', () => hasRoom(limiter));
  });
}

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  it(`in ${name}, an incomplete upload releases a shared permit immediately`, async (t) => {
    const upload = 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\npart';
    const { limiter, port, started } = await start(t, serve, CAPACITY);
    const client = await RawClient.open(t, port);
    client.send(upload);
    await started();

    client.socket.destroy();
    await eventually('the permit is free', () => hasRoom(limiter));
  });
}

const REQUESTS_THAT_RUN = {
  'a GET without its chunks': `${GET}Transfer-Encoding: chunked\r\n\r\n`,
  'a GET with a part of its body': `${GET}Content-Length: 9\r\n\r\npart`,
  'a GET with a body that nobody reads': `${GET}Content-Length: 1\r\n\r\nx`,
  'a GET with Upgrade': `${GET}Connection: upgrade\r\nUpgrade: x\r\n\r\n`,
  'a POST without a body': `${POST}\r\n`,
  'a POST with a body that nobody reads': `${POST}Content-Length: 1\r\n\r\nx`,
  'a POST with JSON': `${POST}Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}`,
};

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  for (const [kind, text] of Object.entries(REQUESTS_THAT_RUN)) {
    it(`in ${name}, ${kind} keeps a shared permit after its client has left`, async (t) => {
      const site = await start(t, serve, CAPACITY);
      await leave(t, site, text);
      await assertHeldUntilResponse(site);
    });
  }
}

it('in Hono with WebSockets, an ordinary route keeps its permit despite Upgrade', async (t) => {
  const websocket = { server: new WebSocketServer({ noServer: true }) as WebSocketServerLike };
  const serve: Serve = async (...parts) =>
    createAdaptorServer({ fetch: honoApp(...parts).fetch, websocket });
  const site = await start(t, serve, CAPACITY);
  await leave(t, site, `${GET}Connection: upgrade\r\nUpgrade: websocket\r\n\r\n`);
  await assertHeldUntilResponse(site);
});

describe('in Fastify, a client that leaves during an asynchronous hook', () => {
  /** Lets the client leave during the hook, which then ends. The handler waits for `respond`. */
  async function leaveDuringHook(t: TestContext, text: string): Promise<Site> {
    const hookStarted = Promise.withResolvers<void>();
    const hookEnded = Promise.withResolvers<void>();
    const serve: Serve = async (limiter, options, work) => {
      const app = fastify()
        .addHook('onRequest', limiter.fastify(options))
        .addHook('onRequest', () => {
          hookStarted.resolve();
          return hookEnded.promise;
        })
        .all('/', () => work());
      await app.ready();
      return app.server;
    };
    const site = await start(t, serve, CAPACITY);
    await leave(t, { ...site, started: () => hookStarted.promise.then(() => true) }, text);
    hookEnded.resolve();
    return site;
  }

  const unparsed = {
    'a body': 'Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}',
    'an empty body': 'Content-Type: text/plain\r\nContent-Length: 0\r\n\r\n',
  };
  for (const [name, rest] of Object.entries(unparsed)) {
    it(`releases the permit of a POST with ${name}, whose handler never runs`, async (t) => {
      const { limiter } = await leaveDuringHook(t, POST + rest);
      await eventually('the permit is free', () => hasRoom(limiter));
    });
  }

  for (const kind of ['a GET with a body that nobody reads', 'a POST without a body'] as const) {
    it(`keeps the permit of ${kind}, whose handler runs`, async (t) => {
      const site = await leaveDuringHook(t, REQUESTS_THAT_RUN[kind]);
      await site.started();
      await assertHeldUntilResponse(site);
    });
  }
});

/** Applications with two limiters, whose handler is never reached. */
const CHAINS: Record<string, (first: Limiter, second: Limiter) => Promise<Server>> = {
  Express: async (first, second) =>
    createServer(express().use(first.express(BY_KEY), second.express(BY_KEY))),
  async Fastify(first, second) {
    const app = fastify()
      .addHook('onRequest', first.fastify(BY_KEY))
      .addHook('onRequest', second.fastify(BY_KEY));
    await app.ready();
    return app.server;
  },
  Hono: async (first, second) =>
    createAdaptorServer(new Hono().use(first.hono(BY_KEY), second.hono(BY_KEY))),
};

for (const [name, chain] of Object.entries(CHAINS)) {
  it(`in ${name}, leaving the queue of a second limiter releases the first permit`, async (t) => {
    const queue = createLimiter({ ...PERMIT_LIMIT, wait: '10m' });
    t.after(() => queue.close());
    await queue.reserve(KEY);
    const { limiter, port } = await start(t, (first) => chain(first, queue), CAPACITY);
    const client = await RawClient.open(t, port);
    client.send('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    await eventually('the permit is taken', async () => !(await hasRoom(limiter)));

    client.socket.destroy();
    await eventually('the permit is free', () => hasRoom(limiter));
  });
}

it('Hono waits for its handler over HTTP/2, too', async (t) => {
  const serve: Serve = async (...parts) =>
    createAdaptorServer({ fetch: honoApp(...parts).fetch, createServer: createHttp2Server });
  const { limiter, server, port, started, respond } = await start(t, serve, CAPACITY);
  const session = connectHttp2(`http://127.0.0.1:${port}`);
  t.after(() => session.destroy());
  const received = once(server, 'stream');
  const stream = session.request();
  const [serverStream] = await received;
  await started();

  stream.destroy();
  await once(serverStream, 'close');
  await nextIteration();
  assert.equal(await hasRoom(limiter), false);

  respond(200);
  await eventually('the permit is free', () => hasRoom(limiter));
});

it('Fastify releases a shared permit immediately over HTTP/2', async (t) => {
  const serve: Serve = async (limiter, options, work) => {
    const app = fastify({ http2: true })
      .addHook('onRequest', limiter.fastify(options))
      .get('/', () => work());
    await app.ready();
    return app.server;
  };
  const { limiter, port, started } = await start(t, serve, CAPACITY);
  const session = connectHttp2(`http://127.0.0.1:${port}`);
  t.after(() => session.destroy());
  const stream = session.request();
  await started();
  assert.equal(await hasRoom(limiter), false);

  stream.destroy();
  await eventually('the permit is free', () => hasRoom(limiter));
});

it('closing the limiter settles the requests whose clients have left', async (t) => {
  const { limiter } = await abandon(t, FRAMEWORKS['Express'] ?? assert.fail(), CAPACITY);
  t.mock.method(process, 'emitWarning', () => {});
  await limiter.close();
  assert.equal(await hasRoom(limiter), true);
});

it('an invalid abandonTimeout is an error', () => {
  const message = /^abandonTimeout: must be a duration/;
  assert.throws(() => createLimiter({ rate: '1/1m', abandonTimeout: 'long' }), { message });
  assert.throws(() => createLimiter({ rate: '1/1m' }).express({ abandonTimeout: -1 }), { message });
});
