/** A route with a limit in Redis, from the client to the upstream. A good file to copy. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { PATIENCE } from '../support/time/patience.ts';

it('a limit in Redis lets only the allowed requests reach the upstream', async () => {
  await using redis = await startRedis();
  await using upstream = await startUpstream();
  await using app = await startInProcess({
    redis: { url: redis.url, timeout: PATIENCE },
    upstreams: { shop: { servers: [upstream.url] } },
    routes: [{ upstream: 'shop', limits: ['hourly'] }],
    limits: { hourly: { key: 'ip', rate: '2/1h' } },
  });

  const statuses: number[] = [];
  for (let i = 0; i < 3; i++) statuses.push((await request({ port: app.port })).status);

  assert.deepEqual(statuses, [200, 200, 429]);
  assert.equal(upstream.requests, 2);
});
