/** A client cannot hide a cost in the response body by asking for another form of the response. */
import assert from 'node:assert/strict';
import type {
  IncomingHttpHeaders,
  IncomingMessage,
  RequestListener,
  ServerResponse,
} from 'node:http';
import { createRequire } from 'node:module';
import { describe, it } from 'node:test';
import { deflateRawSync, deflateSync, gzipSync } from 'node:zlib';
import type { RequestOptions } from '../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import { destroySession, openSession } from '../../support/clients/node-http2.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

interface ExpressRequest extends IncomingMessage {
  method: string;
  get(name: string): string | undefined;
  range(size: number): ({ start: number; end: number }[] & { type: string }) | number | undefined;
  acceptsEncodings(...codings: string[]): string | false;
}

interface ExpressResponse extends ServerResponse {
  type(type: string): this;
  status(status: number): this;
  set(name: string, value: string): this;
  send(body: unknown): this;
}

type Middleware = (request: ExpressRequest, response: ExpressResponse, next: () => void) => unknown;

const express = createRequire(import.meta.url)('express') as () => RequestListener & {
  use(middleware: Middleware): void;
  get(path: string, handler: Middleware): void;
};

const COST = 700;
const ANSWER = JSON.stringify({
  result: 'secret',
  usage: { credits: COST, prompt_tokens: 0, completion_tokens: COST },
});
const IN_BODY = { cost: { response: 'body:usage.credits' } };

/** The codings of the application, beginning with the one that it prefers. */
const ENCODERS: Record<string, (text: string) => Buffer> = {
  lz4: (text) => Buffer.from(text).reverse(),
  gzip: gzipSync,
  deflate: deflateSync,
};

/** Starts an Express application that honors HEAD, Range, If-None-Match and Accept-Encoding. */
async function start(limit: object) {
  const received: { method: string; headers: IncomingHttpHeaders }[] = [];
  const application = express();
  application.use((message, _response, next) => {
    message.method = message.get('x-http-method-override') ?? message.method;
    received.push({ method: message.method, headers: message.headers });
    next();
  });
  application.get('/raw-deflate', (_message, response) => {
    response.type('json').set('content-encoding', 'deflate').send(deflateRawSync(ANSWER));
  });
  application.get('/parts', async (_message, response) => {
    response.type('json').write(ANSWER.slice(0, 10));
    await request({ port: app.adminPort, path: '/healthz' });
    response.end(ANSWER.slice(10));
  });
  application.get('/events', (_message, response) => {
    response.type('text/event-stream').write(': open\n\n');
  });
  application.use((message, response) => {
    const ranges = message.range(ANSWER.length);
    const range = typeof ranges === 'object' && ranges.type === 'bytes' ? ranges[0] : undefined;
    const coding = message.acceptsEncodings(...Object.keys(ENCODERS));
    response.type('json');
    if (range !== undefined) response.status(206).send(ANSWER.slice(range.start, range.end + 1));
    else if (coding === false) response.send(ANSWER);
    else response.set('content-encoding', coding).send(ENCODERS[coding]?.(ANSWER));
  });

  const upstream = await startUpstream(application);
  const app = await startInProcess({
    log: { access: 1 },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['credits'] }],
    limits: { credits: { key: 'global', rate: '1000000/1mo', calendar: MID_MONTH, ...limit } },
  });

  const logged = () =>
    eventually('the request is logged', () => logLines(app).find((line) => 'usage' in line));
  return {
    app,
    received,
    logged,
    async [Symbol.asyncDispose]() {
      await upstream.close();
      await app[Symbol.asyncDispose]();
    },
    send: (options: Omit<RequestOptions, 'port'>) => request({ port: app.port, ...options }),
    charged: async () =>
      ((await logged())['usage'] as { credits: { units: number } }).credits.units,
  };
}

describe('a cost in the body is charged', () => {
  const cases: Record<string, Omit<RequestOptions, 'port'>> = {
    HEAD: { method: 'HEAD' },
    'a header that turns the method into HEAD': { headers: { 'X-HTTP-Method-Override': 'HEAD' } },
    Range: { headers: { Range: 'bytes=0-18' } },
    'If-None-Match': { headers: { 'If-None-Match': '*' } },
    'an unknown compression': { headers: { 'Accept-Encoding': 'lz4, identity;q=0' } },
    'any compression': { headers: { 'Accept-Encoding': '*' } },
    'deflate with the header of zlib': { headers: { 'Accept-Encoding': 'deflate' } },
    'deflate without the header of zlib': { path: '/raw-deflate' },
  };
  for (const [name, options] of Object.entries(cases)) {
    it(`despite ${name}`, async () => {
      await using setup = await start(IN_BODY);
      const { send, charged } = setup;
      assert.equal((await send(options)).status, 200);
      assert.equal(await charged(), COST);
    });
  }

  it('for an LLM call that accepts only an unknown compression', async () => {
    await using setup = await start({ cost: 'llm-tokens' });
    const { send, charged } = setup;
    const headers = { 'Content-Type': 'application/json', 'Accept-Encoding': 'lz4' };
    await send({ method: 'POST', path: '/v1/chat/completions', headers, body: '{"model":"m"}' });
    assert.equal(await charged(), COST);
  });
});

describe('the response to HEAD', () => {
  it('has a length but no body, so its connection stays usable', async () => {
    await using setup = await start(IN_BODY);
    const { app } = setup;
    await using connection = await HttpConnection.open(app.port);
    for (const path of ['/', '/parts']) {
      connection.write(formatRequest({ port: app.port, method: 'HEAD', path }));
      const head = await connection.readReply('HEAD');
      assert.equal(head.header('content-length'), path === '/' ? `${ANSWER.length}` : undefined);
    }
    connection.write(formatRequest({ port: app.port }));
    assert.equal((await connection.readReply('GET')).text(), ANSWER);
  });

  it('has no body in HTTP/2', async (t) => {
    await using setup = await start(IN_BODY);
    const { app, charged } = setup;
    const session = openSession(t, app.url);
    assert.deepEqual(await session.request({ ':method': 'HEAD', ':path': '/' }).toArray(), []);
    assert.equal(await charged(), COST);
    await destroySession(session);
  });

  it('follows the whole body, so that its client does not seem to leave early', async () => {
    await using setup = await start(IN_BODY);
    const { send, logged, charged } = setup;
    await send({ method: 'HEAD', path: '/parts' });
    assert.equal(await charged(), COST);
    assert.equal((await logged())['error'], undefined);
  });

  it('does not wait for the end of an event stream', async () => {
    await using setup = await start(IN_BODY);
    const { send } = setup;
    assert.equal((await send({ method: 'HEAD', path: '/events' })).status, 200);
  });
});

describe('the upstream still gets', () => {
  it('the compressions that Sluice can read, with their weights', async () => {
    await using setup = await start(IN_BODY);
    const { send, received, charged } = setup;
    const reply = await send({ headers: { 'Accept-Encoding': 'lz4, GZIP;q=0.8, br ; q=0.5' } });
    assert.equal(received[0]?.headers['accept-encoding'], 'GZIP;q=0.8, br ; q=0.5');
    assert.equal(reply.header('content-encoding'), 'gzip');
    assert.equal(await charged(), COST);
  });

  it('a range of items, the precondition of a change, and the spelling of a list', async () => {
    await using setup = await start(IN_BODY);
    const { send, received } = setup;
    const headers = { range: 'items=0-9', 'if-none-match': '*', 'accept-encoding': 'gzip,br' };
    await send({ method: 'PUT', headers, body: '' });
    assert.partialDeepStrictEqual(received[0]?.headers, headers);
  });

  const others = {
    'in shadow mode': { ...IN_BODY, mode: 'shadow' },
    'with a cost in the header': { cost: { response: 'header:x-credits' } },
    'on bytes': { cost: { response: 'bytes' } },
    'on LLM tokens, which HEAD does not use': { cost: 'llm-tokens' },
  };
  for (const [name, limit] of Object.entries(others)) {
    it(`the unchanged request under a limit ${name}`, async () => {
      await using setup = await start(limit);
      const { send, received } = setup;
      const headers = { range: 'bytes=0-9', 'accept-encoding': 'lz4' };
      await send({ method: 'HEAD', headers });
      assert.partialDeepStrictEqual(received, [{ method: 'HEAD', headers }]);
    });
  }
});
