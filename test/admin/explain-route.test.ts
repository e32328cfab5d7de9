/** What the route that explains a request accepts and returns. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { AdminDeps } from '../../src/admin/admin-deps.ts';
import { SluiceError } from '../../src/base/errors.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

describe('explain', () => {
  it('passes the request on and returns the result', async () => {
    const explained: Parameters<AdminDeps['explain']>[0][] = [];
    await using running = await startAdminOnly({
      explain: async (what) => {
        explained.push(what);
        return {
          method: 'POST',
          host: 'api.example.com',
          path: '/v1/orders',
          clientIp: '192.0.2.7',
          route: 'orders',
          upstream: 'shop',
          response: undefined,
          limits: [
            {
              limit: 'per-client',
              applies: true,
              reason: undefined,
              key: 'abc',
              cost: 1,
              override: undefined,
              policies: ['100/1m sliding-window'],
              sharing: 'redis',
              mode: 'enforce',
              onFailure: 'local',
              counters: ['per-client:abc'],
            },
          ],
        };
      },
    });
    const body = {
      method: 'post',
      url: 'http://api.example.com/v1/orders?a=b',
      headers: { 'X-Api-Key': 'abc' },
    };
    const reply = await running.call({
      path: '/v1/explain',
      method: 'POST',
      headers: JSON_TYPE,
      body: JSON.stringify({ ...body, clientIp: '192.0.2.7' }),
    });
    assert.equal(reply.status, 200);
    assert.deepEqual(explained, [
      { method: 'POST', url: body.url, headers: { 'x-api-key': 'abc' }, clientIp: '192.0.2.7' },
    ]);
    const answer = reply.json() as { limits: { key: string }[] };
    assert.equal(answer.limits[0]?.key, 'abc');
  });

  it('rejects invalid requests, in one line each', async () => {
    await using running = await startAdminOnly({
      explain: () => {
        throw new SluiceError('SLUICE_USAGE', 'the URL has no host');
      },
    });
    const errorOf = async (body: string, headers: Record<string, string> = JSON_TYPE) => {
      const reply = await running.call({ path: '/v1/explain', method: 'POST', headers, body });
      return [reply.status, problemOf(reply).detail];
    };
    assert.deepEqual(await errorOf('{"url":"/v1/orders"}'), [
      400,
      'url is not an absolute http URL',
    ]);
    assert.deepEqual(await errorOf('{"url":"http://a/","clientIp":"here"}'), [
      400,
      'clientIp is not an IP address',
    ]);
    assert.deepEqual(await errorOf('{"url":"http://a/"}'), [400, 'the URL has no host']);
    assert.deepEqual(await errorOf('{"uri":"http://a/"}'), [
      400,
      "body must have required property 'url'",
    ]);
    assert.deepEqual(await errorOf('{"url":3}'), [400, 'body/url must be string']);
    assert.equal((await errorOf('{'))[0], 400);
    assert.deepEqual(await errorOf('{"url":"http://a/"}', { 'content-type': 'text/plain' }), [
      415,
      'Unsupported Media Type',
    ]);
    assert.deepEqual(await errorOf(`{"url":"${'a'.repeat(70_000)}"}`), [
      413,
      'the body is larger than 64 KiB, which is the limit of this route',
    ]);
  });
});
