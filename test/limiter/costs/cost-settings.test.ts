/**
 * Every way to define a cost in docs/reference/costs.md, and what is charged if a request does not
 * succeed.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const LIMITS = {
  credits: { cost: { response: 'header:x-credits' } },
  field: { cost: { response: 'body:usage.credits' } },
  both: { cost: { request: 5, response: 'header:x-credits' } },
  traffic: { cost: { request: 'bytes', response: 'bytes' } },
  price: { cost: 'header:x-cost' },
  priced: {},
  late: { cost: { response: 'header:x-credits' }, reserve: 0 },
  tokens: { cost: 'llm-tokens', reserve: 'max' },
  aborted: { cost: 'llm-tokens' },
  unanswered: { cost: 'llm-tokens', reserve: 'max' },
  incomplete: { cost: { response: 'body:credits' } },
  weighted: { cost: { 'llm-tokens': { input: 0.5, output: 4 } } },
  failures: { charge: { status: [401, '5xx'] } },
  accounts: { key: 'body:username', charge: { status: 401 }, rate: '2/1h' },
};
const RATE = 10_000;

/** The server responds as the request tells it. */
interface Answer {
  readonly status?: number;
  readonly headers?: Record<string, string>;
  readonly body?: string;
}

describe('costs', { concurrency: true }, () => {
  let app: RunningApp;
  let behindProxy: RunningApp;
  /** The request without a response has arrived. */
  const arrived = Promise.withResolvers<void>();
  /** The client of the request to this path has disconnected. */
  const aborted = new Map(
    ['/unanswered/', '/incomplete/'].map((path) => [path, Promise.withResolvers<void>()]),
  );

  const stack = new AsyncDisposableStack();
  before(async () => {
    const upstream = await startUpstream(async (message, response) => {
      response.on('close', () =>
        aborted.get(/^\/\w+\//.exec(message.url ?? '')?.[0] ?? '')?.resolve(),
      );
      if (message.url?.includes('/silent/')) return arrived.resolve();
      const answer = JSON.parse(message.headers['x-answer']?.toString() ?? '{}') as Answer;
      for await (const _ of message);
      response.writeHead(answer.status ?? 200, answer.headers);
      if (message.url?.includes('/endless/')) response.write(answer.body);
      else response.end(answer.body);
    });
    stack.use(upstream);
    const limits = Object.entries(LIMITS);
    const config = {
      log: { level: 'error', access: 'off' },
      upstreams: { app: { servers: [upstream.url] }, gone: { servers: ['http://127.0.0.1:1'] } },
      routes: [
        { match: { path: '/tokens/gone/*' }, upstream: 'gone', limits: ['tokens'] },
        {
          match: { path: '/priced/export' },
          upstream: 'app',
          limits: [{ limit: 'priced', cost: 10 }],
        },
        ...limits.map(([name]) => ({
          match: { path: `/${name}/*` },
          upstream: 'app',
          limits: [name],
          responseHeaders: { remove: ['X-Credits'] },
        })),
      ],
      limits: Object.fromEntries(
        limits.map(([name, limit]) => [name, { key: 'global', rate: `${RATE}/1h`, ...limit }]),
      ),
    };
    app = stack.use(await startInProcess(config));
    behindProxy = stack.use(await startInProcess({ ...config, trustedProxies: ['127.0.0.1'] }));
  });
  after(() => stack.disposeAsync());

  const post = (
    path: string,
    answer: Answer,
    options: Partial<RequestOptions> = {},
    to = app,
  ): Promise<Reply> => {
    const headers = {
      'Content-Type': 'application/json',
      'X-Answer': JSON.stringify(answer),
      ...options.headers,
    };
    return request({ port: to.port, method: 'POST', path, body: '{}', ...options, headers });
  };
  const charged = async (limit: string, to = app): Promise<number> => {
    const reply = await request({ port: to.adminPort, path: `/v1/limits/${limit}/keys/global` });
    const { counters } = reply.json() as { counters: [{ remaining: number; reserved?: number }] };
    return RATE - counters[0].remaining + (counters[0].reserved ?? 0);
  };
  /** Waits until exactly `units` are charged. */
  const charges = (limit: string, units: number, to = app): Promise<true> =>
    eventually(
      `${units} units of ${limit} are charged`,
      async () => (await charged(limit, to)) === units || undefined,
    );

  it('are read from a header, a field or the size of the response', async () => {
    const reply = await post('/credits/', { headers: { 'X-Credits': '70' } });
    assert.equal(reply.header('x-credits'), undefined);
    await charges('credits', 70);
    await post('/field/', { body: '{"data":["usage"],"usage":{"credits":30}}' });
    await charges('field', 30);
    await post('/both/', { headers: { 'X-Credits': '70' } });
    await charges('both', 75);
    await post('/traffic/', { body: 'x'.repeat(500) }, { body: 'y'.repeat(200) });
    await charges('traffic', 700);
  });

  it('can exceed the limit, which denies later requests', async () => {
    assert.equal((await post('/late/', { headers: { 'X-Credits': '20000' } })).status, 200);
    await eventually(
      'the next request is denied',
      async () => (await post('/late/', {})).status === 429,
    );
  });

  it('depend on the route', async () => {
    await post('/priced/export', {});
    await post('/priced/lookup', {});
    await charges('priced', 11);
  });

  it('come from a request header only if a trusted proxy has sent it', async () => {
    const headers = { 'X-Cost': '50', 'X-Forwarded-For': '192.0.2.1' };
    await post('/price/', {}, { headers });
    await charges('price', 1);
    await post('/price/', {}, { headers }, behindProxy);
    await charges('price', 50, behindProxy);
  });

  it('of tokens can have weights', async () => {
    const usage = { prompt_tokens: 11, completion_tokens: 20, total_tokens: 31 };
    await post('/weighted/v1/chat/completions', { body: JSON.stringify({ usage }) });
    await charges('weighted', 86);
  });

  it('of failed requests to an LLM API are nothing', async () => {
    const chat = '/v1/chat/completions';
    const body = JSON.stringify({ max_tokens: 100, messages: [] });
    await post(`/tokens${chat}`, { status: 429, body: '{"error":{}}' }, { body });
    await charges('tokens', 0);
    assert.equal((await post(`/tokens/gone${chat}`, {}, { body })).status, 502);
    await charges('tokens', 0);
    await request({ port: app.port, path: '/tokens/v1/models' });
    await charges('tokens', 0);
  });

  it('are estimated if the client disconnects', async () => {
    const body = JSON.stringify({ max_tokens: 1_000, stream: true, messages: [] });
    const chunk = { choices: [{ index: 0, delta: { content: ' word' } }] };
    const event = `data: ${JSON.stringify(chunk)}\n\n`;
    const answer = { headers: { 'Content-Type': 'text/event-stream' }, body: event.repeat(50) };
    const send = async (path: string): Promise<HttpConnection> => {
      const client = await HttpConnection.open(app.port);
      const headers = { 'Content-Type': 'application/json', 'X-Answer': JSON.stringify(answer) };
      client.write(formatRequest({ port: app.port, method: 'POST', path, headers, body }));
      return client;
    };
    const cut = await send('/aborted/endless/v1/chat/completions');
    await cut.readHead();
    assert.ok((await charged('aborted')) >= 1_000);
    await cut[Symbol.asyncDispose]();
    // Each token is an event.
    await eventually('the rest is refunded', async () => (await charged('aborted')) < 500);
    assert.ok((await charged('aborted')) >= 50);

    const silent = await send('/unanswered/silent/v1/chat/completions');
    await arrived.promise;
    const reserved = await charged('unanswered');
    await silent[Symbol.asyncDispose]();
    await aborted.get('/unanswered/')?.promise;
    assert.ok(reserved >= 1_000);
    await charges('unanswered', reserved);

    const incomplete = await send('/incomplete/endless/');
    await incomplete.readHead();
    assert.equal(await charged('incomplete'), 10);
    await incomplete[Symbol.asyncDispose]();
    await aborted.get('/incomplete/')?.promise;
    await charges('incomplete', 1);
  });

  it('are charged for some responses only', async () => {
    for (const status of [200, 302, 401, 404, 503]) await post('/failures/', { status });
    await charges('failures', 2);
  });

  it('can be counted by a field of the body, in any spelling', async () => {
    const login = async (body: string, type = 'application/json', headers = {}): Promise<number> =>
      (
        await post(
          '/accounts/',
          { status: 401 },
          { body, headers: { 'Content-Type': type, ...headers } },
        )
      ).status;
    assert.equal(await login('{"username":"ada"}'), 401);
    assert.equal(
      await login('username=ADA%20&password=x', 'application/x-www-form-urlencoded'),
      401,
    );
    assert.equal(await login(String.raw`{"a":{"username":"b"},"UserName":"\u0061da"}`), 429);
    assert.equal(await login('{"username":"bob"}'), 401);
    assert.equal(await login('{"username":"bob","USERNAME":"ada"}'), 400);
    assert.equal(await login('username', 'text/plain'), 415);
    assert.equal(await login('x', 'application/json', { 'Content-Encoding': 'gzip' }), 415);
    assert.equal(await login(`{"a":"${'x'.repeat(8 * 1024 * 1024)}"}`), 413);
  });
});
