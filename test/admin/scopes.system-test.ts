/** An admin token can do what its scopes allow, and nothing else. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { AdminScope } from '../../src/base/vocabulary/admin-scopes.ts';
import { ADMIN_SCOPES } from '../../src/base/vocabulary/admin-scopes.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { eventually } from '../support/time/eventually.ts';

const tokenOf = (name: string): string => `the-token-with-the-name-${name}`;

/** Has a token for each scope, which is named after it, and the token `plain`. */
const CONFIG = {
  admin: {
    listen: '127.0.0.1:0',
    tokens: {
      ...Object.fromEntries(
        ADMIN_SCOPES.map((scope) => [scope, { token: tokenOf(scope), may: [scope] }]),
      ),
      plain: tokenOf('plain'),
    },
  },
  trustedProxies: ['10.0.5.0/24'],
  customers: 'header:x-account',
  routes: [{ respond: {}, limits: ['api', 'agents', 'pairs'] }],
  limits: {
    api: { key: 'header:x-tenant|ip', rate: '100/1m' },
    agents: { key: 'header:user-agent|ip', rate: '100/1m' },
    pairs: { key: ['header:x-region|ip', 'ip'], rate: '100/1m' },
  },
};

/** All operations of the scope `quotas`. They are listed, so that no new route joins unnoticed. */
const QUOTA_OPERATIONS = [
  'DELETE /v1/limits/api/keys/ip%3D192.0.2.7',
  'PUT /v1/limits/api/overrides/ip%3D192.0.2.7',
  'DELETE /v1/limits/api/overrides/ip%3D192.0.2.7',
  'POST /v1/limits/api/usage/adjustments',
];

/** The scopes that are enough for an operation, in addition to `all`. */
function scopesFor(method: string, path: string): readonly AdminScope[] {
  if (['/healthz', '/readyz', '/metrics'].includes(path)) return ADMIN_SCOPES;
  if (path === '/v1/backup') return [];

  const scopes: AdminScope[] = [];
  const isQuery = path === '/v1/explain' || path.endsWith('/search');
  if (['GET', 'HEAD'].includes(method) || isQuery) scopes.push('read');
  if (path.startsWith('/v1/customers') || path.startsWith('/v1/teams')) scopes.push('customers');
  if (path.startsWith('/v1/blocked') || path.endsWith('/ban')) scopes.push('block');
  if (QUOTA_OPERATIONS.includes(`${method} ${path}`)) scopes.push('quotas');
  return scopes;
}

function call(app: RunningApp, name: string, method: string, path: string) {
  const headers = {
    authorization: `Bearer ${tokenOf(name)}`,
    'content-type': 'application/json',
  };
  const hasBody = method === 'PUT' || method === 'POST';
  return request({ port: app.adminPort, method, path, headers, ...(hasBody && { body: '{}' }) });
}

const blockOf = (client: string): string => `/v1/blocked/${encodeURIComponent(client)}`;

describe('the scopes of admin tokens', () => {
  let app: RunningApp;

  before(async () => {
    app = await startInProcess(CONFIG);
  });
  after(() => app[Symbol.asyncDispose]());

  it('apply to every operation, as the OpenAPI document says', async () => {
    type Operation = { readonly security: readonly Record<string, string[]>[] };
    const { paths } = (await call(app, 'read', 'GET', '/openapi.json')).json() as {
      paths: Record<string, Record<string, Operation>>;
    };
    const operations = Object.entries(paths).flatMap(([template, byMethod]) =>
      Object.entries(byMethod).map(([method, { security }]) => ({
        method: method.toUpperCase(),
        path: template.replace('{limit}', 'api').replace(/\{\w+\}/, 'ip%3D192.0.2.7'),
        documented: security.flatMap((alternative) => Object.values(alternative).flat()),
      })),
    );
    // A backup has no HEAD, because it would read all data without effect.
    const heads = operations
      .filter(({ method, path }) => method === 'GET' && path !== '/v1/backup')
      .map((operation) => ({ ...operation, method: 'HEAD' }));

    for (const { method, path, documented } of [...operations, ...heads]) {
      const enough = ['all', 'plain', ...scopesFor(method, path)];
      for (const name of [...ADMIN_SCOPES, 'plain']) {
        const where = `${method} ${path} with ${name}`;
        const { status } = await call(app, name, method, path);
        assert.equal(status === 403, !enough.includes(name), `${where}: ${status}`);

        const isDocumented =
          documented.length === 0 || ['all', 'plain', ...documented].includes(name);
        assert.equal(isDocumented, enough.includes(name), `${where}: OpenAPI`);
      }
    }
  });

  it('are named by the 403 and in the log', async () => {
    const reply = await call(app, 'read', 'PUT', '/v1/exempt/0.0.0.0%2F0');
    assert.deepEqual(reply.json(), {
      type: 'about:blank',
      title: 'Forbidden',
      status: 403,
      detail: 'the token read lacks the scope "all"',
      hint: 'use another token, or add the scope to admin.tokens.read.may',
    });
    assert.equal((await call(app, 'read', 'GET', '/v1/exempt/0.0.0.0%2F0')).status, 404);
    await eventually('the refusal is logged', () => /"by":"read".*refused/.test(app.stdout()));
  });

  it('do not hide a wrong path or method', async () => {
    assert.equal((await call(app, 'block', 'GET', '/v1/blokced')).status, 404);
    assert.equal((await call(app, 'block', 'POST', '/v1/blocked')).status, 405);
  });

  it('let block change the blocks of clients and small networks', async () => {
    for (const client of [
      '203.0.113.7',
      '203.0.0.0/16',
      '2001:db8::1',
      '2001:db8::/32',
      'header:x-api-key=stolen',
      'jwt:sub=42',
      'header:x-account=42',
      'header:X-Tenant=acme',
    ]) {
      assert.equal((await call(app, 'block', 'PUT', blockOf(client))).status, 200, client);
      assert.equal((await call(app, 'block', 'DELETE', blockOf(client))).status, 200, client);
    }
  });

  it('do not let block set, replace or remove a block that can hit all clients', async () => {
    for (const client of [
      '0.0.0.0/0',
      'ip=203.0.0.0/015',
      '::/0',
      '2001:db8::/31',
      '10.0.0.0/16',
      '10.0.5.0/24',
      '10.0.5.128/25',
      'header:host=api.example.com',
      'header:user-agent=curl',
      'header:x-region=eu',
      'jwt:iss=https://id.example.com/',
    ]) {
      const path = blockOf(client);
      const refused = await call(app, 'block', 'PUT', path);
      assert.equal(refused.status, 403, client);
      assert.match(refused.text(), /lacks the scope \\"all\\", which is needed because/);
      assert.equal((await call(app, 'block', 'GET', path)).status, 404, client);

      const confirmed = `${path}?confirmed=true`;
      assert.equal((await call(app, 'all', 'PUT', confirmed)).status, 200, client);
      assert.equal((await call(app, 'block', 'PUT', confirmed)).status, 403, client);
      assert.equal((await call(app, 'block', 'DELETE', path)).status, 403, client);
      assert.equal((await call(app, 'all', 'DELETE', path)).status, 200, client);
    }
  });

  it('do not let block reach IPv4 clients through IPv6 networks', async () => {
    for (const mapped of ['::ffff:0:0/96', '::ffff:0.0.0.0/96']) {
      assert.equal((await call(app, 'block', 'PUT', blockOf(mapped))).status, 400, mapped);
    }

    await call(app, 'block', 'PUT', blockOf('::/64'));
    assert.equal((await request({ port: app.port })).status, 200);
  });
});

it('a reload that changes only the scopes of a token applies and reports them', async () => {
  await using app = await startInProcess(CONFIG);
  const file = readFileSync(app.configFile, 'utf8');
  writeFileSync(app.configFile, file.replace(/\[\s*"block"\s*\]/, '["read"]'));
  await call(app, 'all', 'POST', '/v1/reload');

  assert.equal((await call(app, 'block', 'PUT', blockOf('192.0.2.7'))).status, 403);
  const snapshot = await call(app, 'block', 'GET', '/v1/snapshot');
  assert.deepEqual((snapshot.json() as { scopes: unknown }).scopes, ['read']);
  await eventually('the change is logged', () => app.stdout().includes('admin.tokens changed'));
  assert.doesNotMatch(app.stdout(), /the-token-with/);
});
