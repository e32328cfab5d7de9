/** Serves the same application with each framework. Its handler responds with `hello`. */
import { once } from 'node:events';
import type { RequestListener, ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { getRequestListener } from '@hono/node-server';
import fastify from 'fastify';
import { Hono } from 'hono';
import type { AdapterOptions, Denial, Limiter } from '../../../src/library/types/index.d.ts';

interface Options extends AdapterOptions<unknown> {
  /** Returns the body with which `onDenied` responds. */
  readonly textOf?: (denial: Denial) => string;
}

interface Application extends AsyncDisposable {
  readonly url: string;
  /** The number of requests that have reached the handler. */
  readonly handled: number;
  /** The number of requests whose response has ended, or whose client has left. */
  readonly ended: number;
  /** What the handler has last received as its request, or with Hono as its context. */
  readonly lastRequest: object;
}

type Build = (
  limiter: Limiter,
  options: Options,
  hello: (request: object) => string,
) => RequestListener | Promise<RequestListener>;

/** Express has no types. */
const express = createRequire(import.meta.url)('express');

const withExpress: Build = (limiter, { textOf, ...options }, hello) => {
  const middleware = limiter.express({
    ...options,
    ...(textOf && { onDenied: (_, response, denial) => response.end(textOf(denial)) }),
  });
  const handler = (request: object, response: ServerResponse) => response.end(hello(request));
  return express().set('env', 'test').use(middleware, handler);
};

const withFastify: Build = async (limiter, { textOf, ...options }, hello) => {
  const hook = limiter.fastify({
    ...options,
    ...(textOf && { onDenied: (_, reply, denial) => reply.send(textOf(denial)) }),
  });
  const app = fastify()
    .addHook('onRequest', hook)
    .get('/', async (request) => hello(request));
  app.setErrorHandler((_error, _request, reply) => reply.code(500).send());
  await app.ready();
  return app.routing;
};

const withHono: Build = (limiter, options, hello) => {
  const app = new Hono()
    .use(limiter.hono(returning(options)))
    .get('/', (context) => context.text(hello(context)))
    .onError((_, context) => context.text('', 500));
  return getRequestListener(app.fetch);
};

const withFetch: Build = (limiter, options, hello) => {
  const clientIp = () => '192.0.2.1';
  const handler = limiter.fetch((request) => new Response(hello(request)), {
    clientIp,
    ...returning(options),
  });
  return getRequestListener((request) => handler(request));
};

function returning({ textOf, ...options }: Options) {
  const onDenied = (_: unknown, denial: Denial) =>
    textOf && new Response(textOf(denial), { status: denial.status });
  return { ...options, onDenied };
}

function serving(build: Build) {
  return async (limiter: Limiter, options: Options = {}): Promise<Application> => {
    const counts = { handled: 0, ended: 0, lastRequest: {} };
    const listener = await build(limiter, options, (request) => {
      counts.handled += 1;
      counts.lastRequest = request;
      return 'hello';
    });

    const server = createServer(listener).listen(0, '127.0.0.1');
    server.on('request', (_, response) => response.on('close', () => counts.ended++));
    await once(server, 'listening');

    return Object.assign(counts, {
      url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
      async [Symbol.asyncDispose]() {
        server.close().closeAllConnections();
        await limiter.close();
      },
    });
  };
}

export const MIDDLEWARE_FRAMEWORKS = {
  Express: serving(withExpress),
  Fastify: serving(withFastify),
  Hono: serving(withHono),
  fetch: serving(withFetch),
};
