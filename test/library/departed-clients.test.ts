/** Tests that middleware frees what a client holds, even if Node.js never ends its response. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, ServerResponse } from 'node:http';
import type { Http2Server } from 'node:http2';
import { connect as connectHttp2 } from 'node:http2';
import type { Server } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { FastifyInstance } from 'fastify';
import fastify from 'fastify';
import { createLimiter } from '../../src/library/index.ts';
import type { Limiter } from '../../src/library/types/index.d.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';
const CONNECT = 'CONNECT a:80 HTTP/1.1\r\nHost: a\r\n\r\n';
const KEY = 'a';
/** More than the ten listeners of one socket above which Node.js warns of a leak. */
const PIPELINED = 12;
const PERMITS = { algorithm: 'concurrency', max: PIPELINED } as const;
const ONE_PERMIT = { algorithm: 'concurrency', max: 1 } as const;

/**
 * If a connection closes, newer releases of Node.js destroy the responses that are queued behind
 * another response. This function undoes that until the test ends, to imitate 22.13 or 24.15.
 */
function keepQueuedResponsesOpen(t: TestContext): void {
  const { destroy } = ServerResponse.prototype;
  function destroyUnlessQueued(this: ServerResponse, error?: Error): ServerResponse {
    return this.socket === null ? this : destroy.call(this, error);
  }
  t.mock.method(ServerResponse.prototype, 'destroy', destroyUnlessQueued);
}

/** Returns whether the key has this number of permits or units left, without using them. */
async function hasLeft(limiter: Limiter, count: number): Promise<boolean> {
  const calls = await Promise.all(Array.from({ length: count }, () => limiter.reserve(KEY)));
  for (const call of calls) call.settle(0);
  return calls.every(({ allowed }) => allowed);
}

async function listen(t: TestContext, server: Server): Promise<number> {
  t.after(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = server.address();
  assert.ok(typeof address === 'object' && address !== null);
  return address.port;
}

async function connectTo(t: TestContext, app: FastifyInstance<Http2Server>) {
  const session = connectHttp2(await app.listen({ host: '127.0.0.1', port: 0 }));
  t.after(() => {
    session.destroy();
    return app.close();
  });
  return session;
}

for (const name of ['Express', 'Fastify', 'Hono'] as const) {
  describe(`pipelined requests in the adapter for ${name}`, () => {
    /** Pipelines requests behind a first request, whose key function waits for `proceed`. */
    async function pipeline(t: TestContext, limiter: Limiter) {
      keepQueuedResponsesOpen(t);
      const first = Promise.withResolvers<undefined>();
      let arrived = 0;
      const app = await MIDDLEWARE_FRAMEWORKS[name](limiter, {
        key: () => (++arrived === 1 ? first.promise : KEY),
      });
      t.after(() => app[Symbol.asyncDispose]());

      const client = await RawClient.open(t, Number(new URL(app.url).port));
      client.send(GET.repeat(1 + PIPELINED));
      await eventually('all requests have arrived', () => arrived === 1 + PIPELINED);
      await nextIteration();
      return { app, client, proceed: () => first.resolve(undefined) };
    }

    it('hold their permits until their responses are sent', async (t) => {
      const emitWarning = t.mock.method(process, 'emitWarning');
      const limiter = createLimiter(PERMITS);
      const { client, proceed } = await pipeline(t, limiter);
      assert.equal(await hasLeft(limiter, 1), false);

      proceed();
      await client.until((text) => text.match(/hello/g)?.length === 1 + PIPELINED);
      await eventually('all permits are free', () => hasLeft(limiter, PIPELINED));
      assert.equal(emitWarning.mock.callCount(), 0);
    });

    it('release their permits if the client leaves', async (t) => {
      const limiter = createLimiter(PERMITS);
      const { client } = await pipeline(t, limiter);

      client.socket.destroy();
      await eventually('all permits are free', () => hasLeft(limiter, PIPELINED));
    });

    // After CONNECT, even the newest Node.js no longer follows the requests of a connection.
    it('release their permits if CONNECT ends the connection', async (t) => {
      const limiter = createLimiter(PERMITS);
      const { client } = await pipeline(t, limiter);
      t.mock.restoreAll();

      client.send(CONNECT);
      await eventually('all permits are free', () => hasLeft(limiter, PIPELINED));
    });

    it('get their refunds if the client leaves', async (t) => {
      const limiter = createLimiter({ rate: `${PIPELINED}/1h`, charge: { status: [401] } });
      const { app, client } = await pipeline(t, limiter);
      await eventually('the handlers have responded', () => app.handled === PIPELINED);

      client.socket.destroy();
      await eventually('all units are back', () => hasLeft(limiter, PIPELINED));
    });

    it('leave the queue if the client leaves', async (t) => {
      const limiter = createLimiter({ ...ONE_PERMIT, wait: '10m' });
      const permit = await limiter.reserve(KEY);
      const { app, client } = await pipeline(t, limiter);

      client.socket.destroy();
      await eventually('the server has seen the disconnect', () => app.ended > 0);
      permit.settle();
      await nextIteration();
      assert.equal(app.handled, 0);
      assert.equal(await hasLeft(limiter, 1), true);
    });
  });
}

describe('a request whose client leaves while earlier middleware waits', () => {
  const options = { key: () => KEY, clientIp: () => '192.0.2.1' };

  it('releases its permit if it was pipelined', async (t) => {
    keepQueuedResponsesOpen(t);
    const limiter = createLimiter(PERMITS);
    t.after(() => limiter.close());
    const middleware = limiter.express(options);
    let handled = 0;
    const server = createServer((request, response) => {
      request.socket.once('close', () => middleware(request, response, () => handled++));
    });

    const client = await RawClient.open(t, await listen(t, server));
    client.socket.end(GET.repeat(2));
    await eventually('the handlers run', () => handled === 2);
    await eventually('all permits are free', () => hasLeft(limiter, PIPELINED));
  });

  it('releases its permit over HTTP/2', async (t) => {
    const limiter = createLimiter(ONE_PERMIT);
    t.after(() => limiter.close());
    const arrived = Promise.withResolvers<void>();
    const handled = Promise.withResolvers<void>();
    const app = fastify({ http2: true })
      .addHook('onRequest', (_request, reply, done) => {
        reply.raw.once('close', () => setImmediate(done));
        arrived.resolve();
      })
      .addHook('onRequest', limiter.fastify(options))
      .get('/', async () => handled.resolve());

    const stream = (await connectTo(t, app)).request();
    await arrived.promise;
    stream.destroy();
    await handled.promise;
    await eventually('the permit is free', () => hasLeft(limiter, 1));
  });
});

it('a canceled HEAD request over HTTP/2 releases its permit', async (t) => {
  const limiter = createLimiter(ONE_PERMIT);
  t.after(() => limiter.close());
  const handled = Promise.withResolvers<void>();
  // Node.js reports the end of such a response only if the handler ends it.
  const app = fastify({ http2: true })
    .addHook('onRequest', limiter.fastify({ key: () => KEY }))
    .head('/', () => handled.resolve());

  const stream = (await connectTo(t, app)).request({ ':method': 'HEAD' });
  await handled.promise;
  assert.equal(await hasLeft(limiter, 1), false);

  stream.destroy();
  await eventually('the permit is free', () => hasLeft(limiter, 1));
});

it('a request holds its permit if the application has given it a property stream', async (t) => {
  const limiter = createLimiter(ONE_PERMIT);
  t.after(() => limiter.close());
  const middleware = limiter.express({ key: () => KEY });
  const handled = Promise.withResolvers<void>();
  const server = createServer((request, response) => {
    middleware(Object.assign(request, { stream: 'news' }), response, () => handled.resolve());
  });

  const client = await RawClient.open(t, await listen(t, server));
  client.send(GET);
  await handled.promise;
  await nextIteration();
  assert.equal(await hasLeft(limiter, 1), false);
});
