/**
 * Runs the examples for Next.js and Koa without these frameworks. The example for NestJS is not
 * run, because it only passes the same limiters and key to the Express adapter.
 */
import assert from 'node:assert/strict';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { stripTypeScriptTypes } from 'node:module';
import { json } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { compileFunction } from 'node:vm';
import { createLimiter } from '../../src/library/index.ts';
import type { LimiterOptions } from '../../src/library/types/index.d.ts';
import { readPage } from '../support/docs/markdown.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const GUIDE = readPage('docs/guides/nestjs-nextjs-koa.md');

type Send = (path: string, init: RequestInit) => Promise<Response>;

/**
 * Runs the examples with these file names as one script, and returns the value of an expression.
 * @param names what the examples import from other files
 */
function runExamples(t: TestContext, files: string[], expression: string, names: object = {}) {
  const examples = files.map((file) => {
    const block = GUIDE.blocks.find(({ text }) => text.startsWith(`// ${file}\n`));
    assert.ok(block, file);
    return stripTypeScriptTypes(block.text).replaceAll(/^import .*\n|^export /gm, '');
  });

  const ignore = (): void => {};
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const scope = {
    ...names,
    globalThis: {},
    process: { env: {} },
    checkPassword: async (_email: unknown, password: unknown) => password === 'right',
    createLimiter(options: LimiterOptions) {
      const limiter = createLimiter({ ...options, logger });
      t.after(() => limiter.close());
      return limiter;
    },
  };
  const script = `${examples.join('\n')}\nreturn ${expression};`;
  return compileFunction(script, Object.keys(scope))(...Object.values(scope));
}

/** Sends requests as a load balancer would, which appends the address to what a client forged. */
async function assertLimits(send: Send): Promise<void> {
  let requests = 0;
  async function statusOf(path: string, address: string, init: RequestInit = {}): Promise<number> {
    requests += 1;
    const headers = { 'X-Forwarded-For': `198.51.100.${requests}, ${address}` };
    const response = await send(path, { ...init, headers });
    await response.arrayBuffer();
    return response.status;
  }
  const logIn = (address: string, email: string, password: string): Promise<number> =>
    statusOf('/login', address, { method: 'POST', body: JSON.stringify({ email, password }) });

  for (let i = 0; i < 6; i++) assert.equal(await logIn('192.0.2.1', 'ada', 'right'), 200);
  for (const email of ['ada', 'Ada', 'ADA', ' ada', 'adA']) {
    assert.equal(await logIn('192.0.2.1', email, 'wrong'), 401);
  }
  assert.equal(await logIn('192.0.2.1', 'ada', 'right'), 429);
  assert.equal(await logIn('192.0.2.1', 'bob', 'right'), 200);
  assert.equal(await logIn('192.0.2.2', 'ada', 'right'), 200);

  // Some load balancers append the client's port, and an IPv6 client has a whole network.
  const addressesOfOneClient = [
    (i: number) => `2001:db8:1::${i}`,
    (i: number) => `192.0.2.3:${50_000 + i}`,
    (i: number) => `[2001:db8:2::${i}]:${50_000 + i}`,
  ];
  for (const addressOf of addressesOfOneClient) {
    for (let i = 1; i <= 6; i++) {
      assert.equal(await logIn(addressOf(i), 'ada', 'wrong'), i <= 5 ? 401 : 429, addressOf(i));
    }
  }

  for (let i = 0; i < 100; i++) assert.equal(await statusOf('/api/items', '192.0.2.1'), 200);
  assert.equal(await statusOf('/api/items', '192.0.2.1'), 429);
  assert.equal(await statusOf('/api/items', '192.0.2.2'), 200);
}

/** The part of Koa's context that the example uses. */
interface KoaContext {
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
  readonly ip: string | undefined;
  readonly request: { body?: unknown };
  status: number;
}

type KoaMiddleware = (context: KoaContext, next: () => Promise<void>) => Promise<void>;

/** Serves routes as Koa does with `proxy: true` and `maxIpsCount: 1`. */
function koaListener(routes: ReadonlyMap<string | undefined, KoaMiddleware[]>) {
  return async (req: IncomingMessage, res: ServerResponse): Promise<void> => {
    const ip = String(req.headers['x-forwarded-for']).split(', ').at(-1);
    const context = { req, res, ip, request: {}, status: 200 };
    const runFrom = async (index: number): Promise<void> =>
      routes.get(req.url)?.[index]?.(context, () => runFrom(index + 1));

    await runFrom(0);
    if (!res.writableEnded) res.writeHead(context.status).end();
  };
}

describe(GUIDE.path, () => {
  it('limits failed logins and the API in the route handlers of Next.js', async (t) => {
    const files = ['limits.ts', 'lib/limiters.ts', 'app/api/items/route.ts', 'app/login/route.ts'];
    const handlers = runExamples(t, files, "{ '/api/items': GET, '/login': POST }");

    await assertLimits((path, init) =>
      handlers[path](new Request(`http://localhost${path}`, init)),
    );
  });

  it('limits failed logins and the API in the middleware of Koa', async (t) => {
    const routes = new Map<string, KoaMiddleware[]>();
    const add = (path: string, ...middleware: KoaMiddleware[]) => routes.set(path, middleware);
    const bodyParser = (): KoaMiddleware => async (context, next) => {
      context.request.body = await json(context.req);
      await next();
    };
    class Router {
      get = add;
      post = add;
      routes(): void {}
    }
    class Koa {
      use(): void {}
      listen(): void {}
    }
    runExamples(t, ['limits.ts', 'app.mjs'], 'app', { bodyParser, Router, Koa });
    await using server = await startUpstream(koaListener(routes));

    await assertLimits((path, init) => fetch(new URL(path, server.url), init));
  });
});
