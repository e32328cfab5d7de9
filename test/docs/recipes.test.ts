/** Starts the configuration of each recipe in docs/recipes.md, and checks what it promises. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { IncomingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { after, before, describe, it } from 'node:test';
import OpenAI, { RateLimitError } from 'openai';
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
import { startTokenServer } from '../support/token-server.ts';
import { readPage, readRecipe } from './markdown.ts';

interface Received {
  /** As in the recipe. */
  readonly server: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

const PAGE = readPage('docs/recipes.md');
const TITLES = [...PAGE.text.matchAll(/^## (.*)$/gm)].map(([, title = '']) => title);
const tested = new Set<string>();

// One test at a time: an instance that starts blocks the others, whose timeouts then expire.
describe('docs/recipes.md', () => {
  const upstreams = new Map<string, AsyncDisposable & { readonly url: string }>();
  let files: Certificates;
  before(async () => {
    files = await createCertificates();
    upstreams.set('http://127.0.0.1:8000', await startTokenServer({ length: () => 60 }));
    for (const [server] of PAGE.text.matchAll(/http:\/\/[\d.]+:\d+/g)) {
      if (upstreams.has(server)) continue;
      const upstream = await startUpstream(({ url, headers }, response) => {
        if (url === '/healthz' && server === 'http://10.0.0.1:3000') response.statusCode = 503;
        if (url === '/login') response.statusCode = headers['x-password'] === 'right' ? 302 : 401;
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
    title: string,
    redirect?: string,
    change = (text: string): string => text,
  ): Promise<RunningApp> {
    tested.add(title);
    const text = withFiles(change(readRecipe(title)), files)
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

  it('API keys: limits the key and the address', async () => {
    await using app = await start('API keys');
    const reply = await request({ port: app.port, headers: { 'X-API-Key': 'k' } });
    assert.equal(
      reply.header('ratelimit-policy'),
      '"per-key";q=100;w=60, "per-address";q=300;w=60',
    );
  });

  it('Local application: forwards requests and WebSockets', async () => {
    await using app = await start('Local application');
    assert.equal((await received(app, '/a?b=c')).url, '/a?b=c');
    const socket = new WebSocket(`ws://127.0.0.1:${app.port}/`);
    const [message] = await new Promise<unknown[]>((resolve) =>
      socket.on('message', (...data) => resolve(data)),
    );
    assert.equal(String(message), 'hello');
    socket.terminate();
  });

  it('Load balancing: uses all servers', async () => {
    await using app = await start('Load balancing');
    const servers = [await received(app), await received(app)].map(({ server }) => server);
    assert.deepEqual(servers.sort(), ['http://10.0.0.1:3000', 'http://10.0.0.2:3000']);
  });

  it('Health checks and sticky sessions: avoids the unhealthy server', async () => {
    await using app = await start('Health checks and sticky sessions');
    await eventually('the check fails', async () =>
      /"state":"unhealthy"/.test(
        (await request({ port: app.adminPort, path: '/v1/upstreams' })).text(),
      ),
    );
    for (let i = 0; i < 3; i++) assert.equal((await received(app)).server, 'http://10.0.0.2:3000');
  });

  it('Several hosts on one port: chooses by host', async () => {
    await using app = await start('Several hosts on one port');
    assert.equal((await received(app, '/', 'shop.example.com')).server, 'http://127.0.0.1:3000');
    assert.equal((await received(app, '/', 'blog.example.com')).server, 'http://127.0.0.1:4000');
    assert.equal((await get(app)).status, 404);
  });

  it('Several services below one host: removes the prefixes', async () => {
    await using app = await start('Several services below one host');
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
    await using app = await start('HTTPS', `127.0.0.1:${port}`);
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
    await using app = await start('Redirects');
    const www = await get(app, '/a?b=c', 'www.example.com');
    assert.deepEqual([www.status, www.header('location')], [308, 'https://example.com/a?b=c']);
    assert.equal((await get(app, '/old-page?b=c')).header('location'), '/new-page?b=c');
    assert.equal((await get(app)).status, 200);
  });

  it('Client addresses behind a load balancer: forwards them', async () => {
    await using app = await start('Client addresses behind a load balancer');
    const { headers } = await received(app);
    assert.equal(headers['x-real-ip'], '127.0.0.1');
  });

  it('Security headers: sets and removes them', async () => {
    await using app = await start('Security headers');
    const reply = await get(app);
    assert.equal(reply.header('x-content-type-options'), 'nosniff');
    assert.equal(reply.header('content-security-policy'), "frame-ancestors 'self'");
    assert.equal(reply.header('server'), undefined);
  });

  it('Blocked paths and maintenance: responds itself', async () => {
    await using app = await start('Blocked paths and maintenance');
    assert.equal((await get(app, '/.git/config')).status, 404);
    const closed = await get(app, '/checkout/cart');
    assert.deepEqual(
      [closed.status, closed.text(), closed.header('retry-after')],
      [503, '<h1>Back at 10:00</h1>', '3600'],
    );
    assert.equal((await get(app)).status, 200);
  });

  it('Failed logins: allows five for each account, and any number of successful ones', async () => {
    await using app = await start('Failed logins');
    const login = async (username: string, password: string): Promise<number> => {
      const headers = {
        'Content-Type': 'application/x-www-form-urlencoded',
        'X-Password': password,
      };
      return (
        await request({
          port: app.port,
          method: 'POST',
          path: '/login',
          headers,
          body: `username=${username}`,
        })
      ).status;
    };
    const statuses: number[] = [];
    for (let i = 0; i < 6; i++)
      statuses.push(await login('bob', 'right'), await login(i % 2 ? 'ada' : 'Ada', 'wrong'));
    assert.deepEqual(statuses, [302, 401, 302, 401, 302, 401, 302, 401, 302, 401, 302, 429]);
  });

  it('Failed logins: names the field if the form calls it differently', async () => {
    await using app = await start('Failed logins');
    const headers = { 'Content-Type': 'application/x-www-form-urlencoded' };
    const login = { method: 'POST', path: '/login', headers, body: 'email=ada' };
    const reply = await request({ port: app.port, ...login });
    assert.deepEqual([reply.status, reply.header('retry-after')], [429, undefined]);
    assert.match(reply.text(), /body username/);
    await eventually('the log names the field', () =>
      /"status":429.*body username/.test(app.stdout()),
    );
  });

  it('LLM API: counts the tokens of each API key', async () => {
    await using app = await start('LLM API', undefined, (text) =>
      text.replace('100000/1m, 2000000/1d', '500/1m'),
    );
    const chat = async (apiKey: string): Promise<string> => {
      const client = new OpenAI({ baseURL: `${app.url}/v1`, apiKey, maxRetries: 0 });
      const messages = [{ role: 'user', content: 'Hi' }] as const;
      let text = '';
      // The client has not requested `usage`, so it does not expect an event without choices.
      const stream = await client.chat.completions.create({
        model: 'test',
        messages: [...messages],
        stream: true,
      });
      for await (const { choices } of stream)
        text += choices[0]?.delta.content ?? assert.fail('an event without text');
      return text;
    };
    assert.equal(await chat('sk-1'), ' token'.repeat(60));
    // 80 tokens each.
    await assert.rejects(async () => {
      for (let i = 0; i < 6; i++) await chat('sk-1');
    }, RateLimitError);
    assert.equal(await chat('sk-2'), ' token'.repeat(60));
  });
});

after(() => assert.deepEqual([...tested].sort(), TITLES.toSorted(), 'every recipe has a test'));
