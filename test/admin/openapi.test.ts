/** The OpenAPI document that the admin API serves. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { OpenApi } from '../support/instances/admin-server.ts';
import { startAdminOnly } from '../support/instances/admin-server.ts';

describe('the OpenAPI document', () => {
  it('is OpenAPI 3.1 and has every route of the admin listener', async () => {
    await using running = await startAdminOnly();
    const document = (await running.call({ path: '/openapi.json' })).json() as OpenApi;
    assert.match(document.openapi, /^3\.1\./);
    const routes = Object.entries(document.paths).flatMap(([path, operations]) =>
      Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
    );
    assert.deepEqual(routes.sort(), [
      'DELETE /v1/blocked/{client}',
      'DELETE /v1/customers/{client}',
      'DELETE /v1/customers/{client}/rotation',
      'DELETE /v1/exempt/{client}',
      'DELETE /v1/limits/{limit}/keys/{key}',
      'DELETE /v1/limits/{limit}/keys/{key}/ban',
      'DELETE /v1/limits/{limit}/overrides/{key}',
      'DELETE /v1/teams/{team}',
      'GET /',
      'GET /healthz',
      'GET /metrics',
      'GET /openapi.json',
      'GET /page/{file}',
      'GET /readyz',
      'GET /v1/backup',
      'GET /v1/blocked',
      'GET /v1/blocked/{client}',
      'GET /v1/crowd',
      'GET /v1/customers',
      'GET /v1/customers/{client}',
      'GET /v1/customers/{client}/rotation',
      'GET /v1/exempt',
      'GET /v1/exempt/{client}',
      'GET /v1/limits',
      'GET /v1/limits/{limit}/keys/{key}',
      'GET /v1/limits/{limit}/overrides',
      'GET /v1/limits/{limit}/overrides/{key}',
      'GET /v1/limits/{limit}/usage',
      'GET /v1/limits/{limit}/usage/adjustments',
      'GET /v1/peers',
      'GET /v1/snapshot',
      'GET /v1/teams',
      'GET /v1/teams/{team}',
      'GET /v1/top',
      'GET /v1/upstreams',
      'PATCH /v1/customers/{client}',
      'PATCH /v1/teams/{team}',
      'POST /v1/customers',
      'POST /v1/customers/import',
      'POST /v1/customers/search',
      'POST /v1/customers/{client}/rotate',
      'POST /v1/explain',
      'POST /v1/limits/{limit}/usage/acknowledgments',
      'POST /v1/limits/{limit}/usage/adjustments',
      'POST /v1/limits/{limit}/usage/search',
      'POST /v1/reload',
      'POST /v1/restore',
      'POST /v1/search',
      'PUT /v1/blocked/{client}',
      'PUT /v1/customers',
      'PUT /v1/customers/{client}',
      'PUT /v1/exempt/{client}',
      'PUT /v1/limits/{limit}/overrides/{key}',
      'PUT /v1/teams/{team}',
    ]);
  });

  it('has unique operations, and valid responses, path parameters and references', async () => {
    await using running = await startAdminOnly();
    const reply = await running.call({ path: '/openapi.json' });
    const document = reply.json() as OpenApi;
    const ids: string[] = [];
    for (const [path, operations] of Object.entries(document.paths)) {
      for (const [method, operation] of Object.entries(operations)) {
        const where = `${method} ${path}`;
        ids.push(operation.operationId);
        assert.ok(operation.summary, where);
        assert.ok(operation.responses['200'] && operation.responses['500'], where);
        for (const response of Object.values(operation.responses)) {
          assert.ok(response.description && response.description !== 'Default Response', where);
        }
        const declared = (operation.parameters ?? [])
          .filter((p) => p.in === 'path')
          .map((p) => p.name);
        assert.deepEqual(
          declared,
          [...path.matchAll(/\{(\w+)\}/g)].map((m) => m[1]),
          where,
        );
        const open = ['/healthz', '/readyz', '/metrics'].includes(path);
        assert.equal(operation.security?.length === 0, open, `${where}: security`);
        // A browser under a host name needs a token for the metrics.
        const mayAskForToken = !open || path === '/metrics';
        assert.equal('401' in operation.responses, mayAskForToken, `${where}: 401`);
      }
    }
    assert.equal(new Set(ids).size, ids.length);
    for (const [, name] of reply.text().matchAll(/"\$ref":"#\/components\/schemas\/([^"]+)"/g)) {
      assert.ok(name !== undefined && name in document.components.schemas, name);
    }
    assert.doesNotMatch(reply.text(), /"\$ref":"(?!#\/components)/);
  });
});
