/** Starts each complete configuration in the guides below, and checks what it promises. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { json } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { WebSocket, WebSocketServer } from 'ws';
import { parse } from 'yaml';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { readPage, readRecipe } from '../../support/docs/markdown.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates, withFiles } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Received {
  /** As in the recipe. */
  readonly server: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

const TUTORIAL = 'docs/tutorial/README.md';
const ROUTES = 'docs/guides/route-requests.md';
const HTTPS = 'docs/guides/serve-https.md';
const INSTALL = 'docs/guides/install.md';
const CLIENT_ADDRESS = 'docs/guides/find-the-client-address.md';
const MIGRATION = 'docs/guides/migrate-from-another-proxy.md';

const CONFIGURATIONS = [TUTORIAL, ROUTES, HTTPS]
  .flatMap((path) => readPage(path).blocks)
  .filter(({ info }) => info === 'yaml')
  .map(({ text }) => text);
const untested = new Set(CONFIGURATIONS);

/** Returns the file of the service after a reader has followed the guide on HTTPS. */
function addHttpsToService(): string {
  const https = readRecipe('Set up HTTPS', HTTPS, 'yaml partial');
  const renewal = readRecipe('Renew a certificate', HTTPS, 'yaml partial');
  const [upstream, route] = renewal.split(/^(?=routes:)/m);
  assert.ok(upstream && route);

  return readRecipe('Run as a service', INSTALL)
    .replace(/^data:.*/m, '')
    .replace(/^listen:.*/m, https)
    .replace('upstreams:', upstream.trimEnd())
    .replace('routes:', route.trimEnd());
}
const SERVICE_WITH_HTTPS = addHttpsToService();

// One test at a time: an instance that starts blocks the others, whose timeouts then expire.
describe('the guides to proxying, routes, HTTPS and the client address', () => {
  const upstreams = new Map<string, AsyncDisposable & { readonly url: string }>();
  let files: Certificates;
  before(async () => {
    files = await createCertificates();
    const recipes = [...CONFIGURATIONS, SERVICE_WITH_HTTPS];
    for (const [server] of recipes.join('').matchAll(/http:\/\/[\d.]+:\d+/g)) {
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
    return await startInProcess({ ...config, ...(tls && { tls: { ...tls, redirect } }) });
  }

  const get = (app: RunningApp, path = '/', host = 'example.com'): Promise<Reply> =>
    request({ port: app.port, path, headers: { Host: host } });
  const received = async (...args: Parameters<typeof get>): Promise<Received> =>
    (await get(...args)).json() as Received;

  it('Tutorial: forwards requests and WebSockets', async () => {
    await using app = await start(readRecipe('Write a configuration file', TUTORIAL));
    assert.equal((await received(app, '/a?b=c')).url, '/a?b=c');
    const socket = new WebSocket(`ws://127.0.0.1:${app.port}/`);
    const [message] = await new Promise<unknown[]>((resolve) =>
      socket.on('message', (...data) => resolve(data)),
    );
    assert.equal(String(message), 'hello');
    socket.terminate();
    assert.equal((await get(app)).header('ratelimit-policy'), '"per-address";q=1000;w=60');
  });

  it('Behind a load balancer: counts each client, whatever addresses it forges', async () => {
    const recipe = readRecipe('Trust your load balancer', CLIENT_ADDRESS);
    await using app = await start(recipe.replace('10.0.0.0/24', '127.0.0.1/32'));
    const statusFrom = async (addresses: string): Promise<number> =>
      (await request({ port: app.port, headers: { 'X-Forwarded-For': addresses } })).status;

    for (let i = 0; i < 100; i++) assert.equal(await statusFrom('192.0.2.1'), 200);
    assert.equal(await statusFrom('192.0.2.1'), 429);
    assert.equal(await statusFrom('198.51.100.1, 192.0.2.1'), 429);
    assert.equal(await statusFrom('192.0.2.2'), 200);
  });

  it('Behind a CDN: counts by the address that the CDN names, but no others', async () => {
    const recipe = readRecipe('If a CDN is in front', CLIENT_ADDRESS).replace('100/1m', '1/1m');
    const statusesBehind = async (trusted: string): Promise<number[]> => {
      await using app = await start(recipe.replace('10.0.0.0/24', trusted));
      const statuses: number[] = [];
      for (const client of ['192.0.2.1', '192.0.2.2', '192.0.2.2', '2001:db8::1', '2001:db8::2']) {
        const headers = { 'CF-Connecting-IP': client, 'X-Forwarded-For': '198.51.100.7' };
        statuses.push((await request({ port: app.port, headers })).status);
      }
      return statuses;
    };
    assert.deepEqual(await statusesBehind('127.0.0.1'), [200, 200, 429, 200, 429]);
    assert.deepEqual(await statusesBehind('10.0.0.0/24'), [200, 429, 429, 429, 429]);
  });

  it('Kong: counts a request without an API key by its IP address', async () => {
    const { limits } = parse(readRecipe('Kong', MIGRATION, 'yaml partial')) as { limits: object };
    await using app = await startInProcess({
      routes: [{ respond: { status: 200 }, limits: Object.keys(limits) }],
      limits,
    });

    for (let i = 0; i < 100; i++) assert.equal((await get(app)).status, 200);
    assert.equal((await get(app)).status, 429);
    const withKey = await request({ port: app.port, headers: { 'X-Api-Key': 'a' } });
    assert.equal(withKey.status, 200);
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

  it('An application under a path prefix: names the prefix, whatever a client sends', async () => {
    const recipe = readRecipe('An application under a path prefix', ROUTES);
    // Sluice would otherwise remove the client's header, even without the recipe.
    const trustClient = (text: string): string => `trustedProxies: [127.0.0.1]\n${text}`;
    await using app = await start(recipe, undefined, trustClient);

    for (const sent of [{}, { 'X-Forwarded-Prefix': '/forged' }]) {
      const reply = await request({ port: app.port, path: '/wiki/start', headers: sent });
      const { url, headers } = reply.json() as Received;
      assert.deepEqual([url, headers['x-forwarded-prefix']], ['/start', '/wiki']);
    }
  });

  it('Behind a load balancer that terminates TLS: redirects only plain HTTP', async () => {
    const recipe = readRecipe('Behind a load balancer that terminates TLS', HTTPS);
    const trustClient = (text: string): string => text.replace('10.0.0.0/24', '127.0.0.1');
    await using app = await start(recipe, undefined, trustClient);
    const sendOver = (scheme: string): Promise<Reply> => {
      const headers = { Host: 'example.com', 'X-Forwarded-Proto': scheme };
      return request({ port: app.port, path: '/a?b=c', headers });
    };

    const plain = await sendOver('http');
    assert.deepEqual([plain.status, plain.header('location')], [308, 'https://example.com/a?b=c']);

    const secure = (await sendOver('https')).json() as Received;
    assert.deepEqual([secure.url, secure.headers['x-forwarded-proto']], ['/a?b=c', 'https']);

    const healthCheck = await get(app, '/healthz', '10.0.0.7:8080');
    assert.equal(healthCheck.status, 200);
  });

  it('HTTPS: adds HTTPS, a redirect and the renewal to the file of the service', async () => {
    const port = await freePort();
    await using app = await start(SERVICE_WITH_HTTPS, `127.0.0.1:${port}`);
    const ca = readFileSync(files.ca);
    const serverOf = async (path: string): Promise<string> => {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        const options = { host: '127.0.0.1', port: app.port, path, ca, agent: false };
        httpsRequest(options, resolve).on('error', reject).end();
      });
      assert.equal(response.statusCode, 200);
      return ((await json(response)) as Received).server;
    };
    assert.equal(await serverOf('/'), 'http://127.0.0.1:3000');
    assert.equal(await serverOf('/.well-known/acme-challenge/a'), 'http://127.0.0.1:8089');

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
});

after(() => assert.deepEqual([...untested], [], 'every configuration has a test'));
