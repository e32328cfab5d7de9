/**
 * What routes change in requests and responses, and what they respond themselves, through a whole
 * instance.
 */
import assert from 'node:assert/strict';
import type { IncomingHttpHeaders } from 'node:http';
import { after, before, describe, it } from 'node:test';
import type { Reply, RequestOptions } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

interface Received {
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

const HSTS = { 'Strict-Transport-Security': 'max-age=31536000' };
const CORS = { 'Access-Control-Allow-Origin': 'https://shop.test' };

describe('routes', () => {
  let upstream: Upstream;
  let app: RunningApp;
  before(async () => {
    upstream = await startUpstream(({ url, headers }, response) => {
      response.setHeader('Server', 'Werkzeug');
      response.setHeader('X-Frame-Options', 'SAMEORIGIN');
      response.end(JSON.stringify({ url, headers }));
    });
    const forwarded = (path: string, more: object): object => ({
      match: { path },
      upstream: 'app',
      ...more,
    });
    const host = (name: string, more: object): object => ({ match: { host: name }, ...more });
    app = await startInProcess({
      trustedProxies: ['127.0.0.1/32'],
      upstreams: {
        app: { servers: [upstream.url] },
        exact: { servers: [upstream.url], paths: 'exact' },
        down: { servers: [`http://127.0.0.1:${await freePort()}`] },
      },
      routes: [
        forwarded('/api/*', { replacePrefix: '/v2' }),
        forwarded('/bare/*', { replacePrefix: '/' }),
        forwarded('/a/b/*', { replacePrefix: '/c/' }),
        forwarded('/one', { replacePrefix: '/two' }),
        { match: { path: '/exact/*' }, upstream: 'exact', replacePrefix: '/' },
        host('added.test', { upstream: 'app', replacePrefix: '/site' }),
        forwarded('/headers', {
          requestHeaders: {
            set: {
              'X-Real-IP': '{clientIp}',
              Via: '{scheme}://{host}',
              'X-User': 'anonymous',
              Host: 'internal.test:81',
            },
            remove: ['X-Debug'],
          },
          responseHeaders: {
            set: { ...HSTS, 'X-Frame-Options': 'DENY' },
            remove: ['Server', 'Via'],
          },
        }),
        { match: { path: '/down' }, upstream: 'down', responseHeaders: { set: HSTS } },
        forwarded('/limited', {
          name: 'limited',
          limits: ['one'],
          responseHeaders: { set: { ...HSTS, ...CORS } },
        }),
        host('www.example.com', {
          redirect: { to: 'https://example.com' },
          responseHeaders: { set: HSTS },
        }),
        { match: { path: '/old' }, redirect: { to: '/new', status: 301 } },
        {
          match: { path: '/docs/*' },
          replacePrefix: '/handbook',
          redirect: { to: 'https://example.com' },
        },
        {
          match: { path: '/search' },
          redirect: { to: 'https://find.example.com/?from=old#top', status: 302 },
        },
        {
          name: 'closed',
          match: { path: '/closed' },
          respond: { status: 503, body: '<h1>Geschloßen</h1>', contentType: 'text/html' },
          limits: ['one'],
        },
        { match: { path: '/nothing' }, respond: { status: 204 } },
        { match: { path: '/forbidden' }, respond: { status: 403 } },
      ],
      limits: { one: { key: ['ip', 'route'], rate: '1/1h' } },
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream[Symbol.asyncDispose]();
  });

  const get = (path: string, options: Partial<RequestOptions> = {}): Promise<Reply> =>
    request({ port: app.port, path, ...options });
  const received = async (path: string, headers: Record<string, string> = {}): Promise<Received> =>
    (await get(path, { headers })).json() as Received;

  it('replace the prefix that their pattern names, in all its spellings', async () => {
    const paths = {
      '/api/users?x=/api': '/v2/users?x=/api',
      '/API/users': '/v2/users',
      '/api': '/v2',
      '/api/': '/v2/',
      '//api//a%2Fb/%C3%A9': '/v2/a%2Fb/%C3%A9',
      '/api;v=1/users;w=2': '/v2/users;w=2',
      '/;x/api/users': '/v2/users',
      '/bare/users': '/users',
      '/bare': '/',
      '/bare//elsewhere.example/x': '/elsewhere.example/x',
      '/a/b/x': '/c/x',
      '/a/b': '/c',
      '/one': '/two',
      '/exact/;x/y': '/;x/y',
    };
    for (const [path, expected] of Object.entries(paths))
      assert.equal((await received(path)).url, expected, path);
    assert.equal((await received('/', { Host: 'added.test' })).url, '/site/');
    assert.equal((await received('/x/../y', { Host: 'added.test' })).url, '/site/y');
  });

  it('do not let escaped dot segments lead out of the new prefix', async () => {
    const before = upstream.requests;
    for (const [path, host] of [
      ['/api/..%2Fapi/secret', ''],
      ['/api/x%2f..%2f..%2fapi', ''],
      ['/exact/..;/exact/secret', ''],
      ['/..%2Fsecret', 'added.test'],
      ['/..%5csecret', 'added.test'],
      ['/a%2F..', 'added.test'],
    ]) {
      const reply = await get(path ?? '', host === '' ? {} : { headers: { Host: host ?? '' } });
      assert.deepEqual(
        [reply.status, (reply.json() as { code: string }).code],
        [400, 'ambiguous_path'],
        path,
      );
    }
    assert.equal(upstream.requests, before);
  });

  it('set and remove request headers in every spelling that applications confuse', async () => {
    const forged = {
      'X-Real-IP': '6.6.6.6',
      X_User: 'admin',
      'x-user': 'admin',
      'X-Debug': '1',
      'X-Other': '2',
    };
    const proxied = { 'X-Forwarded-For': '192.0.2.7', 'X-Forwarded-Proto': 'https' };
    const { headers } = await received('/headers', {
      ...forged,
      ...proxied,
      Host: 'Shop.test:8080',
      Connection: 'x-user',
    });
    assert.equal(headers['x-real-ip'], '192.0.2.7');
    assert.equal(headers.via, 'https://shop.test');
    assert.equal(headers.host, 'internal.test:81');
    assert.equal(headers['x-forwarded-host'], 'Shop.test:8080');
    assert.deepEqual(
      [headers['x-user'], headers['x_user'], headers['x-debug']],
      ['anonymous', undefined, undefined],
    );
    assert.equal(headers['x-other'], '2');
  });

  it('set and remove headers of responses, also of those that Sluice creates', async () => {
    const reply = await get('/headers');
    const names = ['strict-transport-security', 'x-frame-options', 'server', 'via'];
    assert.deepEqual(
      names.map((name) => reply.header(name)),
      ['max-age=31536000', 'DENY', undefined, undefined],
    );
    const allowed = await get('/limited');
    assert.match(allowed.header('access-control-expose-headers') ?? '', /RateLimit/);
    for (const [path, status] of [
      ['/down', 502],
      ['/limited', 429],
    ] as const) {
      const own = await get(path);
      assert.deepEqual(
        [own.status, own.header('strict-transport-security')],
        [status, 'max-age=31536000'],
      );
    }
    const fromPage = await get('/limited', { headers: { Origin: 'https://other.test' } });
    assert.equal(fromPage.header('access-control-allow-origin'), 'https://shop.test');
  });

  it('redirect to a target, which takes from the request what it omits', async () => {
    const targets: readonly (readonly [string, string, number, string])[] = [
      ['www.example.com', '/a?b=c', 308, 'https://example.com/a?b=c'],
      ['x', '/old?b=c', 301, '/new?b=c'],
      ['x', '/docs/a?b=c', 308, 'https://example.com/handbook/a?b=c'],
      ['x', '/search?q=1', 302, 'https://find.example.com/?from=old#top'],
    ];
    for (const [host, path, status, location] of targets) {
      const reply = await get(path, { headers: { Host: host }, method: 'POST', body: 'x' });
      assert.deepEqual(
        [reply.status, reply.header('location'), reply.body.length],
        [status, location, 0],
      );
    }
    const options = await get('*', { method: 'OPTIONS', headers: { Host: 'www.example.com' } });
    assert.equal(options.header('location'), 'https://example.com/');
    assert.equal(options.header('strict-transport-security'), 'max-age=31536000');
  });

  it('respond with a configured body, after their limits', async () => {
    const closed = await get('/closed');
    assert.deepEqual([closed.status, closed.text()], [503, '<h1>Geschloßen</h1>']);
    assert.equal(closed.header('content-type'), 'text/html; charset=utf-8');
    assert.equal((await get('/closed')).status, 429);
    const head = await get('/forbidden', { method: 'HEAD' });
    assert.deepEqual([head.status, head.header('content-length')], [403, '0']);
    const nothing = await get('/nothing');
    assert.deepEqual([nothing.status, nothing.header('content-length')], [204, undefined]);
  });

  it('let pages on other origins follow redirects, and read responses without a body', async () => {
    for (const path of ['/old', '/nothing']) {
      const reply = await get(path, { headers: { Origin: 'https://shop.test' } });
      assert.equal(reply.header('access-control-allow-origin'), 'https://shop.test', path);
    }
  });

  it('without an upstream appear in the access log and in explanations', async () => {
    await get('/old?from=log');
    const line = await eventually('the request is logged', () =>
      logLines(app).find(({ path }) => path === '/old'),
    );
    assert.deepEqual(
      [line['status'], line['outcome'], line['upstream']],
      [301, 'allowed', undefined],
    );
    const explained = await fetch(`${app.adminUrl}/v1/explain`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({ method: 'GET', url: 'http://x/old' }),
    });
    assert.equal(((await explained.json()) as { response: string }).response, '301 to /new');
  });
});
