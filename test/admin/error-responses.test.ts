/** What all routes of the admin API have in common: their errors and security headers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';
import { startInProcess } from '../support/instances/app.ts';

describe('a route', () => {
  it('that does not exist is 404, an unsupported method 405 with the supported ones', async () => {
    await using running = await startAdminOnly();
    const nothing = await running.call({ path: '/v2' });
    assert.equal(nothing.status, 404);
    problemOf(nothing);
    const wrong = await running.call({ path: '/v1/limits/a/keys/b', method: 'PUT' });
    assert.equal(wrong.status, 405);
    assert.equal(wrong.header('allow'), 'DELETE, GET, HEAD');
    problemOf(wrong);
  });

  it('that fails responds without a stack trace, and logs the error', async () => {
    const logged: object[] = [];
    await using running = await startAdminOnly({
      limits: () => {
        throw new TypeError('unexpected');
      },
      logger: { debug() {}, info() {}, warn() {}, error: (fields) => void logged.push(fields) },
    });
    const reply = await running.call({ path: '/v1/limits' });
    assert.equal(reply.status, 500);
    assert.doesNotMatch(problemOf(reply).detail, /unexpected$/);
    assert.equal(logged.length, 1);
    assert.match(JSON.stringify(logged), /error-responses\.test\.ts:\d+/);
  });

  it('responds with a problem to invalid HTTP and invalid URLs, too', async () => {
    await using running = await startAdminOnly();
    for (const target of ['/%zz', '/v1/limits/%E0%A4%A/keys/a']) {
      const reply = await running.call({ path: target });
      assert.equal(reply.status, 400);
      problemOf(reply);
    }
    const garbage = await running.call({ path: '/ spaces in it' });
    assert.equal(garbage.status, 400);
    problemOf(garbage);
    const huge = await running.call({ path: '/', headers: { filler: 'x'.repeat(20_000) } });
    assert.equal(huge.status, 431);
    problemOf(huge);
  });

  it('refuses to search for a key with an unpaired surrogate, but accepts its escape', async () => {
    await using app = await startInProcess({
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'path', rate: '10/1h' } },
    });
    const search = (body: object) =>
      request({
        port: app.adminPort,
        method: 'POST',
        path: '/v1/search',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ text: 'a', limit: 'api', ...body }),
      });

    const refused = await search({ key: 'a\ud800' });
    assert.equal(refused.status, 400);
    assert.match(problemOf(refused).detail, /unpaired surrogate/);
    for (const body of [{ key: 'a%uD800' }, { key: '😀' }, { text: 'path=/a\ud800' }]) {
      assert.equal((await search(body)).status, 200, JSON.stringify(body));
    }
  });

  it('sends security headers for browsers', async () => {
    await using running = await startAdminOnly();
    for (const path of ['/', '/v1/limits', '/nothing', '/metrics']) {
      const reply = await running.call({ path });
      assert.equal(reply.header('x-content-type-options'), 'nosniff');
      assert.equal(reply.header('cache-control'), 'no-store');
      assert.match(
        reply.header('content-security-policy') ?? '',
        /default-src 'none'.*frame-ancestors 'none'/,
      );
    }
  });
});
