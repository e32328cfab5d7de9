/** Proxied requests and the checks of forward auth use the same counters. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { config, QUOTA } from './one-limit.ts';

describe('limits over HTTP', { concurrency: 3 }, () => {
  it('count checks of other proxies (/v1/check) together with proxied requests', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcessWithForwardAuth(config(upstream, '2/1h'));
    const check = (): ReturnType<typeof request> =>
      request({
        port: gateway.forwardAuthPort,
        path: '/v1/check',
        headers: {
          'X-Forwarded-Method': 'GET',
          'X-Forwarded-Proto': 'https',
          'X-Forwarded-Host': 'example.com',
          'X-Forwarded-Uri': '/orders?page=2',
          'X-Forwarded-For': '192.0.2.9',
          'X-Api-Key': 'k',
        },
      });
    const allowed = await check();
    assert.deepEqual([allowed.status, allowed.header('ratelimit')?.slice(0, 7)], [200, '"l";a=1']);
    assert.equal(
      (await request({ port: gateway.port, headers: { 'X-Api-Key': 'k' } })).status,
      200,
    );
    const denied = await check();
    assert.equal(denied.status, 429);
    assert.equal((denied.json() as { type: string }).type, QUOTA);
    assert.match(denied.header('retry-after') ?? '', /^\d+$/);
  });
});
