/** Who may use the admin listener, with and without tokens, and what other sites cannot do. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';
import { route, startProxyOnly } from '../support/instances/proxy.ts';

const TOKEN = 'correct-horse-battery';
const FORWARDED = {
  'x-forwarded-method': 'GET',
  'x-forwarded-host': 'api.example.com',
  'x-forwarded-uri': '/',
  'x-forwarded-for': '192.0.2.7',
};

describe('with a token', () => {
  it('healthz, readyz and metrics do not require it', async () => {
    await using running = await startAdminOnly({ token: TOKEN });
    for (const path of ['/healthz', '/readyz', '/metrics']) {
      assert.equal(
        (await running.call({ path, headers: { host: 'any.example' } })).status,
        200,
        path,
      );
    }
  });

  it('all other paths require it, including unknown ones', async () => {
    await using running = await startAdminOnly({ token: TOKEN });
    const routes = [
      ['GET', '/'],
      ['GET', '/openapi.json'],
      ['GET', '/page/main.js'],
      ['GET', '/v1/snapshot'],
      ['GET', '/v1/limits'],
      ['GET', '/v1/limits/per-client/keys/a'],
      ['DELETE', '/v1/limits/per-client/keys/a'],
      ['POST', '/v1/explain'],
      ['POST', '/v1/reload'],
      ['POST', '/v1/search'],
      ['GET', '/nothing'],
      ['PUT', '/v1/limits'],
    ] as const;
    for (const [method, path] of routes) {
      for (const authorization of [
        '',
        TOKEN,
        'Bearer',
        'Bearer wrong',
        `Bearer ${TOKEN}x`,
        `Basic ${btoa('a:b')}`,
      ]) {
        const headers = authorization === '' ? undefined : { authorization };
        const reply = await running.call({ method, path, ...(headers && { headers }) });
        assert.equal(reply.status, 401, `${method} ${path} ${authorization}`);
        assert.match(reply.header('www-authenticate') ?? '', /^(Bearer|Basic) realm="sluice"/);
        assert.doesNotMatch(reply.text(), new RegExp(TOKEN));
        problemOf(reply);
      }
      const reply = await running.call({
        method,
        path,
        headers: { authorization: `bearer ${TOKEN}` },
      });
      assert.notEqual(reply.status, 401, `${method} ${path}`);
    }
  });

  it('each link of the dashboard works with the password that opened it', async () => {
    await using running = await startAdminOnly({ token: TOKEN });
    const headers = { authorization: `Basic ${btoa(`me:${TOKEN}`)}` };
    const page = (await running.call({ path: '/', headers })).text();
    const paths = Array.from(page.matchAll(/<a href="([^"#]+)/g), ([, link]) => `/${link}`);

    assert.ok(paths.includes('/openapi.json'));
    for (const path of paths) {
      assert.equal((await running.call({ path, headers })).status, 200, path);
    }
  });

  it('the dashboard in a browser may send it as a password, but no other site may', async () => {
    await using running = await startAdminOnly({ token: TOKEN });
    const headers = { authorization: `Basic ${btoa(`me:${TOKEN}`)}` };
    for (const path of ['/', '/page/main.js', '/v1/limits/per-client/keys/a']) {
      assert.equal((await running.call({ path, headers })).status, 200, path);
    }
    const body = JSON.stringify({ url: 'http://a.example/' });
    const json = { 'content-type': 'application/json' };
    const explain = { path: '/v1/explain', method: 'POST', body };
    assert.equal(
      (await running.call({ ...explain, headers: { ...headers, ...json } })).status,
      200,
    );
    const elsewhere = { ...headers, ...json, origin: 'http://evil.example' };
    assert.equal((await running.call({ ...explain, headers: elsewhere })).status, 403);
    const block = { path: '/v1/blocked/192.0.2.7', method: 'PUT', body: '{}' };
    assert.equal((await running.call({ ...block, headers: { ...headers, ...json } })).status, 200);
    assert.equal((await running.call({ ...block, headers: elsewhere })).status, 403);
    const reset = { path: '/v1/limits/per-client/keys/a', method: 'DELETE' };
    assert.equal((await running.call({ ...reset, headers })).status, 200);
    assert.equal((await running.call({ ...reset, headers: elsewhere })).status, 403);
    assert.equal((await running.call({ path: '/v1/reload', method: 'POST', headers })).status, 401);
  });
});

describe('with named tokens only', () => {
  it('no route is open', async () => {
    await using running = await startAdminOnly({ tokens: { billing: TOKEN } });
    const headers = { ...FORWARDED, host: 'localhost' };
    assert.equal((await running.call({ path: '/v1/limits', headers })).status, 401);
  });
});

it('a proxy that asks for forward auth is denied, so that it cannot fail open', async () => {
  const check = { path: '/v1/check', headers: { ...FORWARDED, 'x-sluice-token': TOKEN } };
  await using open = await startAdminOnly();
  assert.equal((await open.call(check)).status, 403);
  await using guarded = await startAdminOnly({ token: TOKEN });
  assert.equal((await guarded.call(check)).status, 401);
});

describe('without a token', () => {
  const PROXY_HEADERS = [
    'via',
    'cdn-loop',
    'forwarded',
    'x-forwarded-for',
    'x-forwarded-proto',
    'x-real-ip',
    'cf-connecting-ip',
  ];

  it('routes that would need one reject forwarded requests', async () => {
    await using running = await startAdminOnly();
    for (const name of PROXY_HEADERS) {
      const headers = { host: 'localhost', [name]: '' };
      for (const path of ['/', '/v1/limits', '/v1/exempt', '/openapi.json']) {
        const reply = await running.call({ path, headers });
        assert.equal(reply.status, 403, `${path} ${name}`);
        assert.match(problemOf(reply).hint ?? '', /admin\.token/);
      }
    }
  });

  it('a request through Sluice is rejected, even without X-Forwarded headers', async (t) => {
    await using running = await startAdminOnly();
    const names = ['for', 'host', 'port', 'proto'].map((name) => `x-forwarded-${name}`);
    const { port } = await startProxyOnly(t, {
      servers: [`http://127.0.0.1:${running.port}`],
      routes: [route({ requestHeaders: { names, set: [], host: undefined } })],
    });

    const reply = await request({ port, path: '/v1/limits', headers: { connection: 'cdn-loop' } });

    assert.equal(reply.status, 403);
    assert.match(problemOf(reply).detail ?? '', /cdn-loop/);
  });

  it('probes and metrics accept forwarded requests', async () => {
    await using running = await startAdminOnly();
    for (const path of ['/healthz', '/readyz', '/metrics']) {
      assert.equal(
        (await running.call({ path, headers: { ...FORWARDED, via: '1.1 a' } })).status,
        200,
        path,
      );
    }
  });

  it('probes and metrics accept any Host, so that Prometheus can scrape by name', async () => {
    await using running = await startAdminOnly();
    const headers = { host: 'host.docker.internal:9088' };
    for (const path of ['/healthz', '/readyz', '/metrics']) {
      assert.equal((await running.call({ path, headers })).status, 200, path);
    }
    for (const path of ['/', '/v1/limits', '/metrics/../v1/limits', '/unknown']) {
      assert.equal((await running.call({ path, headers })).status, 403, path);
    }
  });

  it('Host must be an IP address or localhost, which prevents DNS rebinding', async () => {
    await using running = await startAdminOnly();
    const status = async (host: string, path = '/v1/limits') => {
      return (await running.call({ path, headers: { host } })).status;
    };
    for (const host of [
      'evil.example',
      'evil.example:9088',
      'localhost.evil.example',
      '127.0.0.1.evil.example',
    ]) {
      assert.equal(await status(host), 403, host);
      assert.equal(await status(host, '/'), 403, host);
    }
    for (const host of [
      'localhost',
      'LOCALHOST:9088',
      'sluice.localhost:1',
      '127.0.0.1:9088',
      '[::1]:9088',
      '10.0.0.1',
    ]) {
      assert.equal(await status(host), 200, host);
    }
  });
});

describe('changes', () => {
  it('from pages of other sites are rejected, even if the browser has a token', async () => {
    await using running = await startAdminOnly({ token: TOKEN });
    const status = async (method: string, path: string, headers: Record<string, string>) =>
      (
        await running.call({
          method,
          path,
          headers: { authorization: `Bearer ${TOKEN}`, ...headers },
        })
      ).status;
    const own = `http://127.0.0.1:${running.port}`;
    for (const [method, path] of [
      ['POST', '/v1/reload'],
      ['DELETE', '/v1/limits/per-client/keys/a'],
    ] as const) {
      assert.equal(await status(method, path, { origin: 'http://evil.example' }), 403);
      assert.equal(await status(method, path, { origin: 'null' }), 403);
      assert.equal(await status(method, path, { 'sec-fetch-site': 'cross-site' }), 403);
      assert.equal(await status(method, path, { 'sec-fetch-site': 'same-site' }), 403);
      assert.equal(
        await status(method, path, { origin: own, 'sec-fetch-site': 'cross-site' }),
        403,
      );
      assert.equal(
        await status(method, path, { origin: own, 'sec-fetch-site': 'same-origin' }),
        200,
      );
      assert.equal(await status(method, path, {}), 200);
    }
  });

  it('need a preflight, which fails: no other origin or media type is allowed', async () => {
    await using running = await startAdminOnly();
    const preflight = await running.call({
      method: 'OPTIONS',
      path: '/v1/reload',
      headers: { host: 'localhost', 'access-control-request-method': 'POST' },
    });
    assert.equal(preflight.status, 405);
    assert.equal(preflight.header('access-control-allow-origin'), undefined);
  });
});
