/** Tests how the checks of other proxies are read and decided. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { explainRequest } from '../../../src/admin/explain.ts';
import { conditionMapsOf } from '../../../src/config/limits/conditions.ts';
import { decideForProxy } from '../../../src/extensions/forward-auth/forward-auth.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { Router } from '../../../src/proxy/router.ts';
import type { LimitedRequest } from '../../../src/request/limited-request.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { original } from '../../support/inputs/original-request.ts';
import { bench, limit } from '../../support/instances/limiter.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

const LLM_TOKENS = { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 };

describe('deciding for another proxy', () => {
  test('passes the original request to the limits of its route', async () => {
    const seen: LimitedRequest[] = [];
    const limits = limitSet((request) => {
      seen.push(request);
      return DENIED;
    });
    const router = new Router([route({ name: 'api', limits })]);
    const headers = { 'x-key': 'v', accept: ['a'], gone: undefined };
    const denied = await decideForProxy(
      router,
      original({ host: 'a.example.com', uri: '/v1//%61?k=1', headers }),
    );
    assert.equal(denied.response?.body, DENIED.response?.body);
    const [request] = seen;
    assert.ok(request);
    assert.deepEqual(
      [
        request.path,
        request.host,
        request.route,
        request.clientIp,
        request.header('x-key'),
        request.query('k'),
      ],
      ['/v1/a', 'a.example.com', 'api', '192.0.2.1', 'v', '1'],
    );
    assert.equal(request.header('accept'), 'a');
    assert.equal(request.header('gone'), undefined);
  });

  test('refuses the headers that replace the path, because it cannot remove them', async () => {
    const router = new Router([route({ limits: limitSet(() => UNLIMITED) })]);
    const responseTo = async (name: string) =>
      (await decideForProxy(router, original({ headers: { [name]: '/x' } }))).response;

    for (const name of ['SCRIPT_NAME', 'script_name', 'Path_Info']) {
      const response = await responseTo(name);
      assert.equal(response?.status, 400, name);
      assert.match(response.detail, new RegExp(`The header ${name.toUpperCase()} `));
    }
    for (const name of ['X-Script-Name', 'script_names', 'api_key']) {
      assert.equal(await responseTo(name), undefined, name);
    }
  });

  test('applies conditions, in which a field of the body is missing', async () => {
    const { set } = bench([
      limit({
        match: conditionMapsOf([{ path: ['/api/*'] }]),
        except: conditionMapsOf([{ 'body:model': ['*'] }]),
        rates: [{ count: 1, windowMs: 60_000 }],
      }),
    ]);
    const router = new Router([route({ limits: set })]);
    const denied: boolean[] = [];
    for (const uri of ['/api/a', '/other', '/API/b']) {
      const { response } = await decideForProxy(router, original({ uri }));
      denied.push(response?.status === 429);
    }
    assert.deepEqual(denied, [false, false, true]);
  });

  test('ignores limits that need a body or a response', async () => {
    const key = {
      name: 'account',
      key: [[{ kind: 'body', name: 'user' }]],
      whenMissing: 'deny',
    } as const;
    const tokens = {
      name: 'tokens',
      cost: { request: 0, llmTokens: LLM_TOKENS },
      reserve: 'max',
    } as const;
    const failures = { name: 'failures', charge: { status: [{ from: 401, to: 401 }] } };
    const { set } = bench([limit(key), limit(tokens), limit(failures)]);
    const router = new Router([route({ limits: set })]);
    for (let i = 0; i < 5; i++) {
      const decision = await decideForProxy(
        router,
        original({ method: 'POST', uri: '/v1/chat/completions' }),
      );
      assert.equal(decision, UNLIMITED);
    }
  });

  test('denies with the CORS headers that the browser needs', async () => {
    const router = new Router([route({ limits: limitSet(() => DENIED) })]);
    const { headers } = await decideForProxy(
      router,
      original({ headers: { origin: 'https://app.example.com' } }),
    );
    assert.deepEqual(headers, [
      ...DENIED.headers,
      'Access-Control-Allow-Origin',
      'https://app.example.com',
      'Access-Control-Expose-Headers',
      'RateLimit, Retry-After',
      'Vary',
      'Origin',
      'Cache-Control',
      'no-store',
    ]);
  });

  test('rejects a target that the application could read as one with another route', async () => {
    const router = new Router([
      route({ match: { host: 'h', path: '/api/*' }, limits: limitSet(() => DENIED) }),
    ]);
    const statusOf = async (uri: string) =>
      (await decideForProxy(router, original({ uri }))).response?.status;
    for (const uri of [
      '/api/a/../../x',
      '/api/%2E%2e/x',
      '/api/..',
      '/api/..?a',
      '/./x',
      'http://other/api/a',
    ]) {
      assert.equal(await statusOf(uri), 400, uri);
    }
    for (const uri of [
      '/api/.well-known',
      '/api/a..b/...',
      '/api/a?next=/../x',
      'http://H:80/api/a',
    ]) {
      assert.equal(await statusOf(uri), 429, uri);
    }
  });

  test('allows a request without a route, and responds with 400 to an invalid one', async () => {
    const router = new Router([route({ match: { methods: ['GET'] } })]);
    assert.equal(await decideForProxy(router, original({ method: 'POST' })), UNLIMITED);
    assert.equal(await decideForProxy(router, original()), UNLIMITED);
    const { response } = await decideForProxy(router, original({ uri: '/v1/%00' }));
    assert.equal(response?.status, 400);
    assert.match(response.body, /control character/);
  });
});

test('HTTP/1.0 without Host is valid for the gateway, explain and forward auth', async (t) => {
  await using upstream = await startUpstream(echo);
  const { port, gateway } = await startProxyOnly(t, { servers: [upstream.url] });
  assert.equal((await rawRequest(t, port, 'GET /a HTTP/1.0\r\n\r\n')).status, 200);
  assert.equal((await decideForProxy(gateway.router, original({ host: '' }))).response, undefined);
  const request = { method: 'GET', url: 'http:///a', headers: {}, clientIp: undefined };
  const { host, path, route: name } = explainRequest(gateway.router, request);
  assert.deepEqual([host, path, name], ['', '/a', 'all']);
});
