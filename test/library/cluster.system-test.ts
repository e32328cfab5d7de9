/** Applications that give the keys of a user and an organization, with a real Redis Cluster. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import type { RedisCluster } from '../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { PATIENCE } from '../support/time/patience.ts';

const FLOOD = 200;
const QUIET_USERS = Array.from({ length: 10 }, (_, index) => `quiet-${index}`);

describe('a user that floods beyond its own limit', () => {
  let cluster: RedisCluster;
  before(async () => {
    cluster = await startRedisCluster({ replicas: 0 });
  });
  after(() => cluster[Symbol.asyncDispose]());

  function startLimiter() {
    return createLimiter({
      redis: { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE },
      limits: { user: { rate: '10/1m' }, org: { rate: '100/1h' } },
    });
  }

  for (const [title, noisy, org] of [
    ['names', 'ann', 'acme'],
    ['addresses that the application gives', '203.0.113.7', '198.51.100.1'],
  ] as const) {
    it(`leaves the limit of its organization to others, with ${title}`, async (t) => {
      const limiter = startLimiter();
      t.after(() => limiter.close());
      await limiter.take({ user: 'first', org });

      const users = [...Array.from({ length: FLOOD }, () => noisy), ...QUIET_USERS];
      const decisions = await Promise.all(users.map((user) => limiter.take({ user, org })));

      const allowed = users.filter((_, index) => decisions[index]?.allowed);
      assert.deepEqual(allowed, [...Array.from({ length: 10 }, () => noisy), ...QUIET_USERS]);
    });
  }

  it('leaves the limit of its organization to others, with the keys of an adapter', async (t) => {
    const limiter = startLimiter();
    t.after(() => limiter.close());
    const handle = limiter.fetch(() => new Response(), {
      clientIp: () => '192.0.2.1',
      key: ({ headers }) => ({ user: headers.get('x-user') ?? '', org: 'initech' }),
    });
    const send = (user: string) =>
      handle(new Request('http://localhost/', { headers: { 'x-user': user } }));
    await send('first');

    const flood = Array.from({ length: FLOOD }, () => send('bob'));
    const quiet = await Promise.all(QUIET_USERS.map(send));
    await Promise.all(flood);

    assert.deepEqual(new Set(quiet.map(({ status }) => status)), new Set([200]));
  });
});
