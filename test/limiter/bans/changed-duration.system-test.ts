/** Bans that run while `ban.for` changes, or while Sluice is upgraded, with real stores. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const CLIENT = '192.0.2.7';
const OTHER = '192.0.2.8';
const HOUR_SECONDS = 3_600;
/** The name under which every version of Sluice keeps the ban of one hour. */
const STORED_BAN = `sluice:c:trap:ban.l.1h:{${CLIENT}}`;
const DURATIONS = 'sluice:{fleet}:ban-durations';

function trapOf(ban: string, sharing: string): object {
  return { trap: { match: { path: '/.env' }, deny: true, key: 'ip', ban, sharing } };
}

function start(ban: string, sharing: string, settings: object): Promise<RunningApp> {
  const routes = [{ respond: { status: 200 }, limits: ['trap'] }];
  const limits = trapOf(ban, sharing);
  return startInProcess({ trustedProxies: ['127.0.0.1/32'], routes, limits, ...settings });
}

function redisAt({ url }: Redis): object {
  return { redis: { url, timeout: PATIENCE } };
}

async function admin({ adminPort }: RunningApp, method: string, path: string) {
  const response = await request({ port: adminPort, method, path });
  assert.equal(response.status, 200, path);
  return response.json() as Record<string, unknown>;
}

async function reload(app: RunningApp, ban: string, sharing: string): Promise<void> {
  const config = JSON.parse(readFileSync(app.configFile, 'utf8')) as object;
  writeFileSync(app.configFile, JSON.stringify({ ...config, limits: trapOf(ban, sharing) }));
  await admin(app, 'POST', '/v1/reload');
}

/** Returns the hours in the Retry-After of a client, or 0 if it passes. */
async function hoursOf({ port }: RunningApp, client = CLIENT): Promise<number> {
  const response = await request({ port, headers: { 'x-forwarded-for': client } });
  return Math.round(Number(response.header('retry-after') ?? 0) / HOUR_SECONDS);
}

function untilHours(app: RunningApp, hours: number): Promise<unknown> {
  return eventually(`a ban of ${hours} hours`, async () => (await hoursOf(app)) === hours);
}

/** Sets off the trap, and waits until the store has the ban. */
async function getBanned(app: RunningApp, client = CLIENT): Promise<void> {
  await eventually('the ban is stored', async () => {
    await request({ port: app.port, path: '/.env', headers: { 'x-forwarded-for': client } });
    const key = await request({ port: app.adminPort, path: `/v1/limits/trap/keys/${client}` });
    return 'bannedMs' in (key.json() as object);
  });
}

/** Starts what a store needs, and returns the settings of two instances. */
async function prepare(store: string, stack: AsyncDisposableStack): Promise<[object, object]> {
  if (store === 'local') return [{}, {}];
  if (store === 'redis') {
    const settings = redisAt(stack.use(await startRedis()));
    return [settings, settings];
  }
  if (store === 'cluster') {
    const { addresses } = stack.use(await startRedisCluster({ replicas: 0 }));
    const cluster = addresses.map(({ host, port }) => `redis://${host}:${port}`);
    const settings = { redis: { cluster, timeout: PATIENCE } };
    return [settings, settings];
  }

  const hosts = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const peers = { secret: 'a secret of these tests', discovery: { hosts }, timeout: PATIENCE };
  return [{ peers: { ...peers, listen: hosts[0] } }, { peers: { ...peers, listen: hosts[1] } }];
}

for (const store of ['local', 'redis', 'cluster', 'mesh', 'gossip', 'random-leaders']) {
  const sharing = store === 'cluster' ? 'redis' : store;

  describe(`a ban with ${store}`, () => {
    it('keeps its end through reloads, until it is ended for all durations', async () => {
      await using stack = new AsyncDisposableStack();
      const [first, second] = await prepare(store, stack);
      const [app] = await Promise.all([
        start('1h', sharing, first).then((each) => stack.use(each)),
        start('1h', sharing, second).then((each) => stack.use(each)),
      ]);
      await getBanned(app);
      // Each reload starts a thread, so only two stores get a long list of former durations.
      const hasLongList = store === 'local' || store === 'redis';
      for (const ban of hasLongList ? ['24h', '1m', '5h'] : ['5h']) {
        await reload(app, ban, sharing);
        assert.deepEqual([await hoursOf(app), await hoursOf(app, OTHER)], [1, 0], ban);
      }
      await getBanned(app, OTHER);
      await reload(app, '2m', sharing);
      assert.deepEqual([await hoursOf(app), await hoursOf(app, OTHER)], [1, 5]);

      const { endedBans } = await admin(app, 'DELETE', `/v1/blocked/${CLIENT}`);
      assert.deepEqual(endedBans, ['trap']);
      await admin(app, 'DELETE', `/v1/limits/trap/keys/${OTHER}`);
      assert.deepEqual([await hoursOf(app), await hoursOf(app, OTHER)], [0, 0]);
      for (const ban of ['1h', '5h']) {
        await reload(app, ban, sharing);
        assert.deepEqual([await hoursOf(app), await hoursOf(app, OTHER)], [0, 0], ban);
      }
    });

    if (store === 'local') return;

    it('holds on an instance with another duration, and ends on both', async () => {
      await using stack = new AsyncDisposableStack();
      const [first, second] = await prepare(store, stack);
      const [before, after] = await Promise.all([
        start('1m', sharing, first).then((each) => stack.use(each)),
        start('3h', sharing, second).then((each) => stack.use(each)),
      ]);

      for (const ending of [before, after]) {
        await getBanned(after);
        await untilHours(before, 3);
        await admin(ending, 'DELETE', `/v1/blocked/${CLIENT}`);
        await untilHours(before, 0);
        await untilHours(after, 0);
      }
    });
  });
}

describe('a ban after a restart with another duration', () => {
  for (const store of ['redis', 'cluster', 'local', 'random-leaders']) {
    it(`holds with ${store}`, async () => {
      await using stack = new AsyncDisposableStack();
      const sharing = store === 'cluster' ? 'redis' : store;
      const listen = `127.0.0.1:${await freePort()}`;
      const [prepared] = await prepare(store, stack);
      const saved = { data: temporaryFolder('bans'), listen };
      const settings = { ...prepared, ...(sharing !== 'redis' && saved) };
      {
        await using app = await start('1h', sharing, settings);
        await getBanned(app);
      }

      for (const ban of ['24h', '1m']) {
        await using app = await start(ban, sharing, settings);
        // A leader is elected after the start. Otherwise, not even the first request passes.
        if (store === 'random-leaders') await untilHours(app, 1);
        assert.deepEqual([await hoursOf(app), await hoursOf(app, OTHER)], [1, 0], ban);
      }
    });
  }
});

describe('the bans in Redis', () => {
  it('of a version that lists no durations survive the upgrade, and a later change', async () => {
    await using redis = await startRedis();
    const write = `redis.call('SET', KEYS[1], struct.pack('>BI4I6I4', 108, 0, ARGV[1], 1))`;
    await redis.cli('eval', write, '1', STORED_BAN, String(Date.now()));

    await (await start('1h', 'redis', redisAt(redis))).stop();
    await using app = await start('24h', 'redis', redisAt(redis));
    assert.equal(await hoursOf(app), 1);
  });

  it('stay where such a version reads them', async () => {
    await using redis = await startRedis();
    await using app = await start('1h', 'redis', redisAt(redis));
    await getBanned(app);
    assert.equal(await redis.cli('keys', 'sluice:c:*'), STORED_BAN);
  });

  it('of a former duration cost a request no additional call', async () => {
    await using redis = await startRedis();
    await using app = await start('1h', 'redis', redisAt(redis));
    await reload(app, '24h', 'redis');

    const requests = 200;
    const startedAt = performance.now();
    await redis.cli('config', 'resetstat');
    for (let i = 0; i < requests; i++) await hoursOf(app);
    const calls = /cmdstat_evalsha:calls=(\d+)/.exec(await redis.cli('info', 'commandstats'));
    // Heartbeats and watermarks depend on the time, not on the requests.
    const seconds = Math.ceil((performance.now() - startedAt) / 1_000);
    assert.ok(Number(calls?.[1]) <= requests + 10 * seconds, calls?.[0]);
  });

  it('hold in an outage, and are found again after Redis has lost its data', async () => {
    await using redis = await startRedis();
    await using app = await start('1h', 'redis', redisAt(redis));
    await getBanned(app);
    await reload(app, '24h', 'redis');
    assert.equal(await hoursOf(app), 1);

    await redis.kill9();
    assert.equal(await hoursOf(app), 1);
    await redis.restart();
    await eventually('both are restored', async () => {
      return (await redis.cli('exists', STORED_BAN, DURATIONS)) === '2';
    });
    await using late = await start('5h', 'redis', redisAt(redis));
    await untilHours(late, 1);
  });
});
