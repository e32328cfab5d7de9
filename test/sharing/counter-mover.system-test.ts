/** Quotas and bans follow a limit to its new sharing strategy, once. */
import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { ENDLESS_MS, MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

type Instance = Pick<RunningApp, 'url' | 'adminUrl'>;

const key = 'header:x-api-key';
const MONTHLY = { key, rate: '10/1mo', calendar: MID_MONTH };
/** One limit for each algorithm that all strategies have. */
const WINDOWS = {
  sliding: { key, rate: '10/1d' },
  fixed: { key, rate: `10/${ENDLESS_MS}ms`, algorithm: 'fixed-window' },
  bucket: { key, rate: '10/30d', algorithm: 'token-bucket' },
};

/** Gives each limit a route with its name. */
function rules(limits: Readonly<Record<string, object>>, sharing?: string): object {
  const entries = Object.entries(limits);
  return {
    routes: entries.map(([name]) => ({ match: { path: `/${name}` }, respond: {}, limits: [name] })),
    limits: Object.fromEntries(entries.map(([name, limit]) => [name, { sharing, ...limit }])),
  };
}

/** Sends requests, and returns how many were served. */
async function served(app: Instance, count: number, limit = 'quota', client = 'a') {
  let total = 0;
  for (let i = 0; i < count; i++) {
    const response = await fetch(`${app.url}/${limit}`, { headers: { 'x-api-key': client } });
    await response.arrayBuffer();
    if (response.ok) total++;
  }
  return total;
}

async function remaining(app: Instance, limit = 'quota', client = 'a'): Promise<unknown> {
  const response = await fetch(`${app.adminUrl}/v1/limits/${limit}/keys/${client}`);
  const body = (await response.json()) as { counters?: { remaining: number }[] };
  return body.counters?.[0]?.remaining;
}

async function expectRemaining(app: Instance, units: number, limit = 'quota'): Promise<void> {
  let last: unknown;
  const isExpected = async (): Promise<boolean> => {
    last = await remaining(app, limit);
    return last === units;
  };
  await eventually(() => `${limit} has ${units} units left, and not ${last}`, isExpected);
}

async function reset({ adminUrl }: Instance, client = 'a'): Promise<void> {
  const response = await fetch(`${adminUrl}/v1/limits/quota/keys/${client}`, { method: 'DELETE' });
  assert.equal(response.status, 200, await response.text());
}

async function reload(app: RunningApp, changes: object): Promise<void> {
  const config = JSON.parse(readFileSync(app.configFile, 'utf8'));
  writeFileSync(app.configFile, JSON.stringify({ ...config, ...changes }));
  const response = await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' });
  assert.equal(response.status, 200, await response.text());
}

function carriedOver(app: RunningApp): readonly unknown[] {
  const lines = logLines(app).filter(({ msg }) => String(msg).startsWith('counters carried over'));
  return lines.map(({ counters }) => counters);
}

function blockOf({ url }: Redis): object {
  return { redis: { url, timeout: PATIENCE } };
}

/** Returns the `peers` blocks of a fleet. */
async function fleetOf(size: number): Promise<readonly object[]> {
  const hosts: string[] = [];
  while (hosts.length < size) hosts.push(`127.0.0.1:${await freePort()}`);
  return hosts.map((listen) => ({ peers: { listen, timeout: '5s', discovery: { hosts } } }));
}

describe('saved counters', () => {
  let data: string;
  beforeEach(() => {
    data = temporaryFolder('data');
  });

  const start = (...settings: readonly (object | undefined)[]): Promise<RunningApp> =>
    startInProcess(Object.assign({ data }, rules({ quota: MONTHLY }), ...settings));

  /** Runs an instance that serves requests to each of its limits, and stops. */
  async function use(count: number, ...settings: readonly (object | undefined)[]): Promise<void> {
    await using app = await start(...settings);
    for (const limit of Object.keys(JSON.parse(readFileSync(app.configFile, 'utf8')).limits)) {
      assert.equal(await served(app, count, limit), count);
    }
  }

  it('move to Redis before the first request, with each algorithm, and only once', async () => {
    const limits = { ...WINDOWS, quota: MONTHLY };
    await use(7, rules(limits));
    await using redis = await startRedis();

    await using moved = await start(rules(limits), blockOf(redis));
    for (const name of Object.keys(limits)) assert.equal(await served(moved, 5, name), 3, name);
    assert.equal(await served(moved, 5, 'quota', 'other'), 5);
    await moved.stop();

    await redis.cli('FLUSHALL');
    await using restarted = await start(rules(limits), blockOf(redis));
    assert.equal(await remaining(restarted), 10);
    assert.deepEqual([carriedOver(moved), carriedOver(restarted)], [[4], []]);
  });

  it('keep their units if the rate changes at the same time', async () => {
    await use(10);
    await using redis = await startRedis();
    await using app = await start(rules({ quota: { ...MONTHLY, rate: '15/1mo' } }), blockOf(redis));

    assert.equal(await served(app, 10), 5);
  });

  it('include bans, also those with a former duration', async () => {
    const banned = (duration: string): object =>
      rules({ quota: { key, rate: '1/1h', ban: { after: 1, for: duration } } });
    await using before = await start(banned('2d'));
    await served(before, 3);
    await before.stop();

    await using redis = await startRedis();
    await using app = await start(banned('3h'), blockOf(redis));
    const response = await fetch(`${app.url}/quota`, { headers: { 'x-api-key': 'a' } });
    assert.ok(Number(response.headers.get('retry-after')) > 86_400, await response.text());
  });

  it('are not added twice after a crash, and undo no reset', async () => {
    await use(7);
    const beforeMove = temporaryFolder('data');
    cpSync(data, beforeMove, { recursive: true });
    await using redis = await startRedis();
    await use(1, blockOf(redis));

    cpSync(beforeMove, data, { recursive: true });
    await using second = await start(blockOf(redis));
    assert.equal(await remaining(second), 2);
    await reset(second);
    await second.stop();

    cpSync(beforeMove, data, { recursive: true });
    await using third = await start(blockOf(redis));
    assert.equal(await remaining(third), 10);
  });

  it('apply while Redis is down, survive restarts, and move when it returns', async () => {
    await use(7);
    await using redis = await startRedis();
    await redis.kill9();
    const settings = { ...blockOf(redis), shutdownTimeout: '1s' };
    await use(0, settings);

    await using app = await start(settings);
    assert.equal(await served(app, 5), 3);
    await redis.restart();
    await expectRemaining(app, 0);
  });

  it('move to a Cluster before two workers serve requests', async () => {
    const clients = Array.from({ length: 20 }, (_, i) => `client-${i}`);
    const config = { data, workers: 2, ...rules({ quota: { ...MONTHLY, rate: '2/1mo' } }) };
    await using before = await startAsChildProcess({ config });
    for (const client of clients) await served(before, 1, 'quota', client);
    await before.stop();

    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    await using after = await startAsChildProcess({ config: { ...config, redis } });
    for (const client of clients) assert.equal(await served(after, 2, 'quota', client), 1);
  });

  it('move to leaders, and from there to Redis', async () => {
    const [peers] = await fleetOf(1);
    await use(4);
    await use(3, peers);
    await using redis = await startRedis();

    await using app = await start(peers, blockOf(redis));
    assert.equal(await served(app, 5), 3);
    await app.stop();
    for (const name of readdirSync(data)) {
      assert.doesNotMatch(readFileSync(join(data, name), 'utf8'), /quota:/, name);
    }
  });

  it('move from leaders while another limit stays with them', async () => {
    const [peers] = await fleetOf(1);
    await use(7, peers, rules({ quota: MONTHLY, other: MONTHLY }));
    const changed = rules({ quota: { ...MONTHLY, sharing: 'local' }, other: MONTHLY });

    await using app = await start(peers, changed);
    assert.deepEqual([await remaining(app), await remaining(app, 'other')], [3, 3]);
    await reset(app);
    await app.stop();

    await using restarted = await start(peers, changed);
    assert.equal(await remaining(restarted), 10);
  });

  it('are not added up from the copies of two leaders', async () => {
    const fleet = (await fleetOf(2)).map((peers) => ({ ...peers, data: temporaryFolder('data') }));
    await using first = await start(fleet[0]);
    await using second = await start(fleet[1]);
    assert.equal(await served(first, 4), 4);
    await expectRemaining(second, 6);
    await first.stop();
    await second.stop();

    await using redis = await startRedis();
    await use(0, fleet[0], blockOf(redis));
    await using app = await start(fleet[1], blockOf(redis));
    assert.equal(await remaining(app), 6);
  });

  it('do not undo a reset with the old copy of a former leader', async () => {
    const fleet = (await fleetOf(3)).map((peers) => ({ ...peers, data: temporaryFolder('data') }));
    const clients = Array.from({ length: 30 }, (_, i) => `client-${i}`);
    await using first = await start(fleet[0]);
    for (const client of clients) await served(first, 1, 'quota', client);
    await using second = await start(fleet[1]);
    await using _third = await start(fleet[2]);
    await eventually('the others lead partitions', async () => {
      const metrics = await (await fetch(`${first.adminUrl}/metrics`)).text();
      return Number(/^sluice_leader_partitions\S* (\d+)/m.exec(metrics)?.[1]) < 64;
    });
    for (const [i, client] of clients.entries()) {
      const receiver = i < 15 ? second : first;
      await eventually('the reset is done', () => reset(receiver, client).then(() => true));
    }
    await first.stop();

    await using redis = await startRedis();
    await using app = await start(fleet[0], blockOf(redis));
    for (const client of clients) assert.equal(await remaining(app, 'quota', client), 10, client);
  });

  for (const sharing of ['mesh', 'gossip']) {
    it(`move to ${sharing}, reach running peers, and are not added up from copies`, async () => {
      await use(7, rules(WINDOWS));
      const copy = temporaryFolder('data');
      cpSync(data, copy, { recursive: true });
      const [first, second, third] = await fleetOf(3);
      const replicated = rules(WINDOWS, sharing);

      await using running = await start(replicated, first, { data: temporaryFolder('data') });
      await using moved = await start(replicated, second);
      for (const name of Object.keys(WINDOWS)) await expectRemaining(running, 3, name);

      await using copied = await start(replicated, third, { data: copy });
      for (const name of Object.keys(WINDOWS)) {
        assert.equal(await served(moved, 1, name), 1);
        await expectRemaining(copied, 2, name);
      }
    });
  }

  it('follow a limit whose strategy changes in a reload', async () => {
    await using redis = await startRedis();
    const [peers] = await fleetOf(1);
    await using app = await start(peers, blockOf(redis), rules({ quota: MONTHLY }, 'local'));
    assert.equal(await served(app, 4), 4);

    await reload(app, rules({ quota: MONTHLY }, 'random-leaders'));
    await expectRemaining(app, 6);
    assert.equal(await served(app, 3), 3);

    await reload(app, rules({ quota: MONTHLY }, 'redis'));
    await expectRemaining(app, 3);
  });
});
