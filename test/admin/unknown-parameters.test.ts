/** A route that changes something refuses parameters and bodies that it does not know. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Type } from 'typebox';
import { createServer } from '../../src/admin/admin-server.ts';
import { request } from '../support/clients/http.ts';
import type { OpenApi } from '../support/instances/admin-server.ts';
import { adminStandIns, problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

const KEY = '/v1/limits/api/keys/alice';

describe('an unknown query parameter', () => {
  it('is refused by every route whose method is not GET, as OpenAPI describes', async () => {
    await using running = await startAdminOnly();
    const document = (await running.call({ path: '/openapi.json' })).json() as OpenApi;

    for (const [template, operations] of Object.entries(document.paths)) {
      for (const [name, { responses }] of Object.entries(operations)) {
        if (name === 'get') continue;

        const method = name.toUpperCase();
        const path = `${template.replace(/\{\w+\}/g, 'a')}?pretend=true`;
        const reply = await running.call({ method, path });
        assert.equal(reply.status, 400, `${method} ${path}`);
        assert.match(problemOf(reply).detail, /unknown query parameter "pretend"/);
        assert.ok(responses['400'], `${method} ${path}`);
      }
    }
  });

  it('neither resets a key nor ends its ban, unlike a known parameter', async () => {
    const changes: string[] = [];
    const change = (name: string) => async () => changes.push(name) > 0;
    await using running = await startAdminOnly({
      keys: { reset: change('reset'), endBan: change('endBan') },
    });

    for (const path of [KEY, `${KEY}/ban`]) {
      for (const query of ['dryRun=true', 'exact=true&dryRun', 'constructor=1', '__proto__=1']) {
        const reply = await running.call({ method: 'DELETE', path: `${path}?${query}` });
        assert.equal(reply.status, 400, query);
        assert.equal(problemOf(reply).hint, 'remove it; this route accepts only exact');
      }
    }
    assert.deepEqual(changes, []);

    for (const path of [`${KEY}?exact=true`, `${KEY}?`, `${KEY}/ban?exact=false&`]) {
      assert.equal((await running.call({ method: 'DELETE', path })).status, 200, path);
    }
    assert.deepEqual(changes, ['reset', 'reset', 'endBan']);
  });

  it('does not hide a missing token, an unknown path or a wrong method', async () => {
    await using guarded = await startAdminOnly({ token: 'a-token-of-16-characters' });
    assert.equal((await guarded.call({ method: 'DELETE', path: `${KEY}?a=1` })).status, 401);

    await using running = await startAdminOnly();
    assert.equal((await running.call({ method: 'DELETE', path: '/v2?a=1' })).status, 404);
    assert.equal((await running.call({ method: 'PUT', path: `${KEY}?a=1` })).status, 405);
  });

  it('is refused by lists such as the usage, which would bill the wrong period', async () => {
    await using running = await startAdminOnly();
    for (const path of ['/v1/limits/api/usage', '/v1/customers', '/v1/top']) {
      const reply = await running.call({ path: `${path}?perod=last` });
      assert.equal(reply.status, 400, path);
      assert.match(problemOf(reply).detail, /perod/);
    }
  });

  it('is ignored by a GET route whose schema allows additional properties', async () => {
    await using app = await createServer(adminStandIns(), 'at-start');
    const querystring = Type.Object({}, { additionalProperties: true });
    app.get('/open', { schema: { querystring } }, () => ({}));
    const { port } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));

    assert.equal((await request({ port: Number(port), path: '/open?a=1' })).status, 200);
  });

  it('is ignored by other GET routes, because probes and scrapers add their own', async () => {
    await using running = await startAdminOnly();
    for (const path of ['/healthz', '/metrics', '/v1/limits']) {
      assert.equal((await running.call({ path: `${path}?a=1` })).status, 200, path);
    }
  });
});

describe('a body for a route that has none', () => {
  const headers = { 'content-type': 'application/json' };

  it('is refused by every such route', async () => {
    await using running = await startAdminOnly();
    const document = (await running.call({ path: '/openapi.json' })).json() as OpenApi;

    for (const [template, operations] of Object.entries(document.paths)) {
      for (const [name, operation] of Object.entries(operations)) {
        if (name === 'get' || 'requestBody' in operation) continue;

        const method = name.toUpperCase();
        const path = template.replace(/\{\w+\}/g, 'a');
        const reply = await running.call({ method, path, headers, body: '{"dryRun":true}' });
        assert.equal(reply.status, 400, `${method} ${path}`);
        assert.match(problemOf(reply).detail, /takes no body; nothing was changed/);
      }
    }
  });

  it('changes nothing with any content type, unless the body is empty or a note', async () => {
    let resets = 0;
    await using running = await startAdminOnly({ keys: { reset: async () => ++resets > 0 } });
    const statusOf = async (body: string, type?: string): Promise<number> => {
      const fields = type === undefined ? {} : { 'content-type': type };
      const { port } = running;
      return (await request({ port, method: 'DELETE', path: KEY, headers: fields, body })).status;
    };

    for (const type of [undefined, 'text/plain', 'application/x-www-form-urlencoded']) {
      assert.equal(await statusOf('{"dryRun":true}', type), 415, type);
    }
    for (const body of ['[1]', 'true', '{"reason":"a","check":true}', '"dryRun"']) {
      assert.equal(await statusOf(body, 'application/json'), 400, body);
    }
    assert.equal(resets, 0);

    for (const body of ['', '{}', ' { }\n', '{"reason":"a"}', 'null', '[]', '""']) {
      assert.equal(await statusOf(body, 'application/json'), 200, body);
    }
  });
});
