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
import { createAdaptorServer } from '@hono/node-server';
import fastify from 'fastify';
import { Hono } from 'hono';
import { createLimiter } from '../../src/library/index.ts';
import type { Limiter, LimiterOptions } from '../../src/library/types/index.d.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { eventually } from '../support/time/eventually.ts';

const express = createRequire(import.meta.url)('express');

interface ExpressResponse {
  status(code: number): { send(body: string): void };
  sendFile(path: string, options: object, onEnd: () => void): void;
}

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
      .get('/', async (_request, reply) => {
        reply.code(await work());
        return 'done';
      });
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

/** Lets a client leave while the handler works, and waits until the middleware has noticed. */
async function abandon(t: TestContext, serve: Serve, limit: LimiterOptions, more = {}) {
  const site = await start(t, serve, limit, more);
  const connected = once(site.server, 'connection');
  const client = await RawClient.open(t, site.port);
  client.send('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
  const [socket] = await connected;
  await site.started();

  client.socket.destroy();
  await once(socket, 'close');
  await nextIteration();
  return site;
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
    const upload = 'GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\npart';
    const { limiter, port, started } = await start(t, serve, CAPACITY);
    const client = await RawClient.open(t, port);
    client.send(upload);
    await started();

    client.socket.destroy();
    await eventually('the permit is free', () => hasRoom(limiter));
  });
}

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
