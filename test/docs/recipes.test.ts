/** Starts each complete configuration in the guides below, and checks what it promises. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { IncomingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { after, before, describe, it } from 'node:test';
import OpenAI, { AuthenticationError, NotFoundError, RateLimitError } from 'openai';
import { WebSocket, WebSocketServer } from 'ws';
import { parse } from 'yaml';
import type { RunningApp } from '../support/app.ts';
import { startApp } from '../support/app.ts';
import type { Certificates } from '../support/certificates.ts';
import { createCertificates, withFiles } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { freePort } from '../support/free-port.ts';
import type { Reply } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { LLM_FORMATS } from '../support/llm-formats.ts';
import { startRedis } from '../support/redis.ts';
import { startTokenServer } from '../support/token-server.ts';
import { readPage, readRecipe } from './markdown.ts';

interface Received {
  /** As in the recipe. */
  readonly server: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

interface UsageRow {
  readonly label: string;
  readonly model?: string;
  readonly amount?: string;
  readonly units: number;
  readonly estimatedRequests: number;
}

const PROXY = 'docs/guides/put-sluice-in-front-of-an-application.md';
const ROUTES = 'docs/guides/route-requests.md';
const HTTPS = 'docs/guides/serve-https.md';
const PROVIDER = 'docs/guides/stay-within-a-providers-limit.md';
const BUDGETS = 'docs/guides/give-a-team-llm-budgets.md';

const CONFIGURATIONS = [PROXY, ROUTES, HTTPS, PROVIDER, BUDGETS]
  .flatMap((path) => readPage(path).blocks)
  .filter(({ info }) => info === 'yaml')
  .map(({ text }) => text);
const untested = new Set(CONFIGURATIONS);

// One test at a time: an instance that starts blocks the others, whose timeouts then expire.
describe('the configurations in the guides', () => {
  const upstreams = new Map<string, AsyncDisposable & { readonly url: string }>();
  let files: Certificates;
  before(async () => {
    files = await createCertificates();
    upstreams.set('http://127.0.0.1:8000', await startTokenServer({ length: () => 60 }));
    for (const [server] of CONFIGURATIONS.join('').matchAll(/http:\/\/[\d.]+:\d+/g)) {
      if (upstreams.has(server)) continue;
      const upstream = await startUpstream(({ url, headers }, response) => {
        if (url === '/healthz' && server === 'http://10.0.0.1:3000') response.statusCode = 503;
        response.setHeader('Server', 'nginx');
        response.end(JSON.stringify({ server, url, headers }));
      });
      new WebSocketServer({ server: upstream.server }).on('connection', (socket) =>
        socket.send('hello'),
      );
      upstreams.set(server, upstream);
    }
  });
  after(async () => {
    files.remove();
    for (const upstream of upstreams.values()) await upstream[Symbol.asyncDispose]();
  });

  /** Starts a recipe with the servers, certificates and ports of this test. */
  async function start(
    recipe: string,
    redirect?: string,
    change = (text: string): string => text,
  ): Promise<RunningApp> {
    untested.delete(recipe);
    const text = withFiles(change(recipe), files)
      .replaceAll(/http:\/\/[\d.]+:\d+/g, (url) => upstreams.get(url)?.url ?? url)
      // The first check is at a random time within the interval.
      .replace('/healthz', '/healthz, interval: 100ms');
    const { listen: _, tls, ...config } = parse(text) as { listen?: string; tls?: object };
    return await startApp({ ...config, ...(tls && { tls: { ...tls, redirect } }) });
  }

  const get = (app: RunningApp, path = '/', host = 'example.com'): Promise<Reply> =>
    request({ port: app.port, path, headers: { Host: host } });
  const received = async (...args: Parameters<typeof get>): Promise<Received> =>
    (await get(...args)).json() as Received;

  it('Local application: forwards requests and WebSockets', async () => {
    await using app = await start(readRecipe('Limit the clients of a local application', PROXY));
    assert.equal((await received(app, '/a?b=c')).url, '/a?b=c');
    const socket = new WebSocket(`ws://127.0.0.1:${app.port}/`);
    const [message] = await new Promise<unknown[]>((resolve) =>
      socket.on('message', (...data) => resolve(data)),
    );
    assert.equal(String(message), 'hello');
    socket.terminate();
    assert.equal((await get(app)).header('ratelimit-policy'), '"per-client";q=100;w=60');
  });

  it('Load balancing: uses all servers', async () => {
    await using app = await start(readRecipe('Load balancing', ROUTES));
    const servers = [await received(app), await received(app)].map(({ server }) => server);
    assert.deepEqual(servers.sort(), ['http://10.0.0.1:3000', 'http://10.0.0.2:3000']);
  });

  it('Health checks and sticky sessions: avoids the unhealthy server', async () => {
    await using app = await start(readRecipe('Health checks and sticky sessions', ROUTES));
    await eventually('the check fails', async () =>
      /"state":"unhealthy"/.test(
        (await request({ port: app.adminPort, path: '/v1/upstreams' })).text(),
      ),
    );
    for (let i = 0; i < 3; i++) assert.equal((await received(app)).server, 'http://10.0.0.2:3000');
  });

  it('Several hosts on one port: chooses by host', async () => {
    await using app = await start(readRecipe('Several hosts on one port', ROUTES));
    assert.equal((await received(app, '/', 'shop.example.com')).server, 'http://127.0.0.1:3000');
    assert.equal((await received(app, '/', 'blog.example.com')).server, 'http://127.0.0.1:4000');
    assert.equal((await get(app)).status, 404);
  });

  it('Several services on one host: removes the prefixes', async () => {
    await using app = await start(readRecipe('Several services on one host', ROUTES));
    const places = await Promise.all(
      ['/api/users/7', '/api/orders', '/about'].map((path) => received(app, path)),
    );
    assert.deepEqual(
      places.map(({ server, url }) => server.slice(-4) + url),
      ['3000/7', '4000/', '5000/about'],
    );
  });

  it('HTTPS: accepts HTTPS, and redirects plain HTTP', async () => {
    const port = await freePort();
    const withoutData = (text: string): string => text.replace(/^data:.*/m, '');
    const recipe = readRecipe('Set up HTTPS', HTTPS);
    await using app = await start(recipe, `127.0.0.1:${port}`, withoutData);
    const ca = readFileSync(files.ca);
    const status = await new Promise((resolve, reject) => {
      const sent = httpsRequest(
        { host: '127.0.0.1', port: app.port, ca, agent: false },
        (response) => {
          response.resume();
          resolve(response.statusCode);
        },
      );
      sent.on('error', reject).end();
    });
    assert.equal(status, 200);
    const plain = await request({ port, path: '/a?b=c', headers: { Host: 'example.com' } });
    assert.deepEqual([plain.status, plain.header('location')], [308, 'https://example.com/a?b=c']);
  });

  it('Redirects: from www, and to a new page', async () => {
    await using app = await start(readRecipe('Redirects', ROUTES));
    const www = await get(app, '/a?b=c', 'www.example.com');
    assert.deepEqual([www.status, www.header('location')], [308, 'https://example.com/a?b=c']);
    assert.equal((await get(app, '/old-page?b=c')).header('location'), '/new-page?b=c');
    assert.equal((await get(app)).status, 200);
  });

  it('Security headers: sets and removes them', async () => {
    await using app = await start(readRecipe('Security headers', ROUTES));
    const reply = await get(app);
    assert.equal(reply.header('x-content-type-options'), 'nosniff');
    assert.equal(reply.header('content-security-policy'), "frame-ancestors 'self'");
    assert.equal(reply.header('server'), undefined);
  });

  it('Blocked paths and maintenance: responds itself', async () => {
    await using app = await start(readRecipe('Blocked paths and maintenance', ROUTES));
    assert.equal((await get(app, '/.git/config')).status, 404);
    const closed = await get(app, '/checkout/cart');
    assert.deepEqual(
      [closed.status, closed.text(), closed.header('retry-after')],
      [503, '<h1>Back at 10:00</h1>', '3600'],
    );
    assert.equal((await get(app)).status, 200);
  });

  /** Starts the recipe for outgoing calls. The provider responds to `/exhausted` with a 429. */
  async function startWithProvider(change = (text: string): string => text) {
    const stack = new AsyncDisposableStack();
    const calls: IncomingHttpHeaders[] = [];
    const provider = stack.use(
      await startUpstream(({ url, headers }, response) => {
        calls.push(headers);
        if (url === '/exhausted') response.writeHead(429, { 'Retry-After': '60' });
        response.end();
      }),
    );
    const redis = stack.use(await startRedis());
    const recipe = readRecipe('Limit outbound calls to a third-party API', PROVIDER);
    const app = await start(recipe, undefined, (text) =>
      change(text)
        .replace('"redis://127.0.0.1:6379"', `"${redis.url}", timeout: 10s`)
        .replace('https://api.example.com', provider.url),
    );
    stack.use(app);

    const { port } = app;
    return { port, calls, provider, [Symbol.asyncDispose]: () => stack.disposeAsync() };
  }

  it("Staying within a provider's limit: delays calls, and hides addresses", async () => {
    await using app = await startWithProvider();
    const internal = ['X-Forwarded-For', 'X-Forwarded-Host', 'X-Forwarded-Server', 'X-Real-IP'];
    internal.push('True-Client-IP', 'Forwarded', 'Via', 'Referer', 'Baggage', 'Host');
    const headers = Object.fromEntries(internal.map((name) => [name, '10.1.2.3']));
    headers['Authorization'] = 'Bearer a';

    const start = performance.now();
    const replies = Array.from({ length: 50 }, () => request({ port: app.port, headers }));
    for (const reply of await Promise.all(replies)) assert.equal(reply.status, 200);

    assert(performance.now() - start >= 990, '45 calls after the burst need a second');
    const expected = { host: new URL(app.provider.url).host, authorization: 'Bearer a' };
    for (const { connection: _, ...received } of app.calls) assert.deepEqual(received, expected);
  });

  it("Staying within a provider's limit: a 429 pauses only its credential", async () => {
    await using app = await startWithProvider();
    const send = (Authorization: string, path = '/'): Promise<Reply> =>
      request({ port: app.port, path, headers: { Authorization } });

    const rejected = await send('Bearer a', '/exhausted');
    assert.deepEqual([rejected.status, rejected.header('retry-after')], [429, '60']);
    assert.doesNotMatch(rejected.header('ratelimit') ?? '', /;a=[1-9]/);

    assert.equal((await send('Bearer a')).status, 429);
    assert.equal(app.calls.length, 1);
    assert.equal((await send('Bearer b')).status, 200);
  });

  it("Staying within a provider's limit: a 429 pauses only its model", async () => {
    const { text: guide } = readPage(PROVIDER);
    const [byModel] = /key: \[.*body:model\]/.exec(guide) ?? assert.fail('no key by model');
    await using app = await startWithProvider((text) => text.replace(/key: header.*/, byModel));
    const send = async (model: string, path = '/'): Promise<number> => {
      const headers = { Authorization: 'Bearer a', 'Content-Type': 'application/json' };
      const body = JSON.stringify({ model });
      return (await request({ port: app.port, method: 'POST', path, headers, body })).status;
    };

    await send('large', '/exhausted');

    assert.deepEqual([await send('large'), await send('small')], [429, 200]);
    assert.equal(app.calls.length, 2);
  });

  it("Staying within a provider's limit: spreads the calls of a minute", async () => {
    const heading = 'If the provider counts each model separately';
    const limits = readRecipe(heading, PROVIDER, 'yaml partial');
    await using app = await startWithProvider((text) =>
      text
        .replace('[per-address, provider]', '[provider, provider-tokens]')
        .replace(/^limits:.*/ms, limits),
    );
    const headers = { Authorization: 'Bearer a', 'Content-Type': 'application/json' };
    const body = JSON.stringify({ model: 'large', messages: [], max_tokens: 10 });
    const call = { port: app.port, method: 'POST', path: '/v1/chat/completions', headers, body };

    const start = performance.now();
    const replies = await Promise.all(Array.from({ length: 9 }, () => request(call)));

    for (const { status } of replies) assert.equal(status, 200);
    assert(performance.now() - start >= 1_000, 'at most 8 calls leave in a second');
  });

  it('Team budgets for an LLM provider: hide its key, and stop each person at $50', async () => {
    const credentials: unknown[] = [];
    const headerNames = new Set<string>();
    await using provider = await startUpstream((message, response) => {
      credentials.push(message.headers.authorization);
      for (const name of Object.keys(message.headers)) headerNames.add(name);
      const tokens = { input: 4_000_000, cached: 0, output: 2_000_000 };
      response.setHeader('content-type', 'application/json');
      const completion = LLM_FORMATS.chat.response('Hello', tokens);
      response.end(JSON.stringify({ ...completion, model: 'gpt-4o' }));
    });
    await using redis = await startRedis();
    const recipe = readRecipe('Give each person a budget at an LLM provider', BUDGETS);
    await using app = await start(recipe, undefined, (text) =>
      text
        .replace('"redis://127.0.0.1:6379"', `"${redis.url}", timeout: 10s`)
        .replace('https://api.openai.com', provider.url)
        .replaceAll(/\$\{OPENAI_API_KEY\}/g, 'sk-provider')
        // List prices change. With these, a response costs $30.
        .replace(
          'llm-price',
          '{ llm-price: { prices: [{ model: gpt-4o, input: 2.5, output: 10 }] } }',
        ),
    );
    let attempts = 0;
    const clientOf = (apiKey: string): OpenAI =>
      new OpenAI({
        baseURL: `${app.url}/v1`,
        apiKey,
        fetch: (...args) => {
          attempts++;
          return fetch(...args);
        },
      });
    const chat = (apiKey: string, model = 'gpt-4o'): Promise<unknown> =>
      clientOf(apiKey).chat.completions.create({
        model,
        messages: [{ role: 'user', content: 'Hi' }],
      });

    await assert.rejects(chat('sk-ada'), AuthenticationError);
    await put(app, '/v1/customers/sk-ada', { label: 'Ada' });
    await put(app, '/v1/customers/sk-bob', { label: 'Bob' });
    await assert.rejects(chat('sk-invented'), AuthenticationError);
    await assert.rejects(chat('sk-provider'), AuthenticationError);
    await assert.rejects(clientOf('sk-ada').files.list(), NotFoundError);
    await assert.rejects(chat('sk-ada', 'unheard-of'), { code: 'model_without_price' });
    assert.equal(provider.requests, 0);

    await chat('sk-ada');
    await chat('sk-ada');
    await eventually('Ada has nothing left', async () => {
      const headers = { Authorization: 'Bearer sk-ada' };
      const reply = await request({ port: app.port, path: '/usage', headers });
      return reply.text().includes('"remaining":0,');
    });
    attempts = 0;
    await assert.rejects(chat('sk-ada'), RateLimitError);
    assert.equal(attempts, 1);
    await clientOf('sk-ada').models.list();
    await assert.rejects(clientOf('sk-invented').models.list(), AuthenticationError);
    await chat('sk-bob');

    await put(app, '/v1/limits/budget/overrides/sk-ada', { rate: '$200/1mo' });
    await chat('sk-ada');
    assert.deepEqual(credentials, Array(5).fill('Bearer sk-provider'));
    assert.doesNotMatch([...headerNames].join(), /forwarded|via/);

    await eventually('the usage lists what each person has spent', async () => {
      const rows = await usageOf(app, '/v1/limits/budget/usage?by=model');
      const spent = rows.map(({ label, model, amount }) => `${label} ${model} ${amount}`);
      assert.deepEqual(spent.sort(), ['Ada gpt-4o 90.000000', 'Bob gpt-4o 30.000000']);
      return true;
    });

    await request({ port: app.adminPort, method: 'DELETE', path: '/v1/customers/sk-bob' });
    await assert.rejects(chat('sk-bob'), AuthenticationError);
  });
});

/** Writes a record through the admin API. */
async function put({ adminPort }: RunningApp, path: string, record: object): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  const body = JSON.stringify(record);
  const reply = await request({ port: adminPort, method: 'PUT', path, headers, body });
  assert.equal(reply.status, 200, reply.text());
}

async function usageOf({ adminPort }: RunningApp, path: string): Promise<readonly UsageRow[]> {
  const reply = await request({ port: adminPort, path });
  return (reply.json() as { usage: UsageRow[] }).usage;
}

after(() => assert.deepEqual([...untested], [], 'every configuration has a test'));
