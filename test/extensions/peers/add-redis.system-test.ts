/** Real peers without `data` get a `redis` block in a rolling restart. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startInProcess } from '../../support/instances/app.ts';
import type { PeerInstance } from '../../support/instances/peer-fleet.ts';
import { callAdmin, startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const BEFORE = '/v1/blocked/ip=192.0.2.1';
const DURING = '/v1/blocked/ip=192.0.2.2';
const DELETED = '/v1/blocked/ip=192.0.2.3';
const WARNING = /records: a peer does not use Redis/;

const has = async (instance: PeerInstance, path: string): Promise<boolean> =>
  (await callAdmin(instance, 'GET', path)).ok;

it('adding Redis to peers carries their records over, and warns of quotas', async (t) => {
  const redis = await startRedis();
  t.after(() => redis.stop());
  const upstream = 'http://127.0.0.1:9';
  await using fleet = await startPeerFleet({
    sharing: 'random-leaders',
    limit: { rate: '10/1d' },
    upstream,
    instances: 2,
    processes: [],
    more: { shutdownDelay: 0 },
  });
  await fleet.together();
  const [a, b] = fleet.instances;
  assert.ok(a && b);
  const more = { redis: { url: redis.url, timeout: PATIENCE } };
  for (const path of [BEFORE, DELETED]) assert.ok((await callAdmin(b, 'PUT', path, {})).ok);

  await a.gateway.stop();
  await a.restart({ more });
  await eventually('the block is carried over', () => has(a, BEFORE));
  await eventually('the warning is logged', () => WARNING.test(a.gateway.stdout()));

  assert.ok((await callAdmin(b, 'PUT', DURING, {})).ok);
  assert.ok((await callAdmin(a, 'DELETE', DELETED)).ok);
  await eventually('a change of the old instance is carried over', () => has(a, DURING));
  await b.gateway.stop();
  await b.restart({ more });
  await eventually('the second instance has the records', () => has(b, DURING));
  assert.doesNotMatch(b.gateway.stdout(), WARNING);

  // An instance without peers can get the records only from Redis.
  await using alone = await startInProcess({
    ...more,
    upstreams: { app: { servers: [upstream] } },
    routes: [{ upstream: 'app' }],
  });
  const statusOf = async (path: string) => (await fetch(alone.adminUrl + path)).status;
  for (const path of [BEFORE, DURING]) {
    const isStored = async () => (await statusOf(path)) === 200;
    await eventually('Redis has the block', isStored);
  }
  assert.equal(await statusOf(DELETED), 404);
});
