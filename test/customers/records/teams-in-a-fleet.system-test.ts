/** Teams reach every process, and survive restarts and an emptied Redis. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { describe, it } from 'node:test';
import { createLimiter } from '../../../src/library/index.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { clientOf, MONTHLY, TEAM_SHOP } from '../../support/instances/team-shop.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Client = ReturnType<typeof clientOf>;

const ACME = '/v1/teams/acme';
const monthly = { ...MONTHLY, calendar: MID_MONTH };
const SHOP = { ...TEAM_SHOP, limits: { monthly } };
const TEAM = { label: 'ACME Corp', plan: 'pro', firstDay: (MID_MONTH.firstDay % 28) + 1 };

/** Changes a team on one instance while another instance uses its quota. */
async function changeUnderTraffic(one: Client, other: Client): Promise<void> {
  await one.ok('PUT', ACME, { plan: 'pro' });
  await one.ok('PUT', '/v1/customers/a', { team: 'acme' });
  await eventually('the key has arrived', async () => (await other.quotaOf('a')) === 5);
  await other.useUp('a');

  const { firstMonths } = await one.ok('PATCH', ACME, TEAM);
  assert.equal((firstMonths as unknown[]).length, 1);
  await hasTeam(other);
  assert.deepEqual([await one.useUp('a'), await other.useUp('a')], [0, 0]);

  await one.ok('PUT', '/v1/blocked/customer:team=initech', {});
  await one.ok('PUT', '/v1/customers/debtor', { team: 'initech' });
  await eventually(
    'the later key is blocked',
    async () => (await other.statusOf('debtor')) === 403,
  );
}

/** Waits until an instance has the team, and checks that it knows when the new day begins. */
async function hasTeam(client: Client): Promise<void> {
  await eventually('the team has arrived', async () =>
    (await client.admin('GET', ACME)).text().includes(TEAM.label),
  );
  assert.deepEqual(await client.ok('GET', ACME), TEAM);
  assert.ok((await client.ok('PATCH', ACME, { label: TEAM.label }))['firstMonths']);
}

describe('a team', () => {
  it('is shared through Redis, also with the library, and repaired after a loss', async () => {
    await using redis = await startRedis();
    const shared = { url: redis.url, timeout: PATIENCE, keyPrefix: 'shop' };
    await using one = await startInProcess({ ...SHOP, redis: shared });
    await using other = await startInProcess({ ...SHOP, redis: shared });
    await changeUnderTraffic(clientOf(one), clientOf(other));

    await clientOf(one).ok('PUT', '/v1/teams/globex', { plan: 'max' });
    const { whenMissing: _, ...limit } = monthly;
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const library = createLimiter({ name: 'monthly', ...limit, redis: shared, logger });
    await using _library = { [Symbol.asyncDispose]: () => library.close() };
    await eventually('the library has the plan', async () => {
      return (await library.take('globex', { cost: 0 })).remaining === 9;
    });

    await redis.cli('FLUSHALL');
    await using later = await startInProcess({ ...SHOP, redis: shared });
    await hasTeam(clientOf(later));
  });

  it('keeps its month after a loss of usage, unless it has used nothing', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess({
      ...SHOP,
      redis: { url: redis.url, timeout: PATIENCE },
    });
    const shop = clientOf(app);
    const usage = async () => (await shop.admin('GET', '/v1/limits/monthly/usage')).text();
    await shop.ok('PUT', '/v1/customers', { customers: { a: { team: 'a' }, b: { team: 'b' } } });
    await shop.useUp('a');
    await eventually('the usage is stored', async () => (await usage()).includes('"units"'));

    // The records stay, because edits get a 503 for some seconds after a loss of records.
    const keys = (await redis.cli('KEYS', '*')).trim().split('\n');
    await redis.cli('DEL', ...keys.filter((key) => !key.includes('record')));
    await eventually('the month is marked', async () => /"incomplete/.test(await usage()));
    await eventually('the usage is sent again', async () => (await usage()).includes('"units"'));
    const isDeferred = async (team: string): Promise<boolean> =>
      'firstMonths' in (await shop.ok('PATCH', `/v1/teams/${team}`, { firstDay: TEAM.firstDay }));
    assert.deepEqual([await isDeferred('a'), await isDeferred('b')], [true, false]);
  });

  it('is shared through a Redis Cluster', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    await using one = await startInProcess({ ...SHOP, redis });
    await using other = await startInProcess({ ...SHOP, redis });
    await changeUnderTraffic(clientOf(one), clientOf(other));
  });

  it('is shared among peers', async () => {
    await using fleet = await startPeerFleet({
      instances: 2,
      sharing: 'random-leaders',
      limit: {},
      upstream: '',
      more: {
        ...SHOP,
        admin: { listen: '127.0.0.1:0' },
        upstreams: undefined,
        limits: { monthly: { ...monthly, sharing: 'random-leaders' } },
      },
    });
    await fleet.together();
    const [one, other] = fleet.instances.map(({ gateway }) => clientOf(gateway));
    assert.ok(one && other);
    await changeUnderTraffic(one, other);
  });

  it('reaches workers, and survives a restart in the data file', async (t) => {
    const data = temporaryFolder('teams');
    t.after(() => rmSync(data, { recursive: true, force: true }));
    const config = { ...SHOP, workers: 2, data };
    await using first = await startAsChildProcess({ config });
    await changeUnderTraffic(clientOf(first), clientOf(first));
    await first.stop();

    await using second = await startAsChildProcess({ config });
    await hasTeam(clientOf(second));
    assert.equal(await clientOf(second).quotaOf('a'), 5);
    assert.equal(await clientOf(second).useUp('a'), 0);
  });
});
