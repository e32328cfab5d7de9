/** Bans on three instances, with each way of sharing and with a Redis that fails. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const INSTANCES = 3;
const SHARED = ['redis', 'mesh', 'gossip', 'leader', 'random-leaders'];
/** A ban is longer than the window, so Retry-After tells it from an ordinary denial. */
const LIMIT = { key: 'header:x-api-key', rate: '2/10m', ban: { for: '10h', after: 3 } };
/** An instance with this ban can only learn of bans from others. */
const NEVER_STARTS = { ...LIMIT.ban, after: 1_000_000 };
const HOUR_SECONDS = 3_600;

function configOf(limit: object, more: object): object {
  const routes = [{ respond: { status: 200 }, limits: ['api'] }];
  return { routes, limits: { api: { ...LIMIT, ...limit } }, ...more };
}

async function send({ url }: RunningApp, key: string): Promise<string> {
  const response = await fetch(url, { headers: { 'x-api-key': key } });
  await response.arrayBuffer();
  if (response.status !== 429) return String(response.status);
  return Number(response.headers.get('retry-after')) > HOUR_SECONDS ? 'banned' : 'denied';
}

async function sendMany(app: RunningApp, key: string, count: number): Promise<string> {
  const results: string[] = [];
  for (let i = 0; i < count; i++) results.push(await send(app, key));
  return results.join(' ');
}

function untilResult(app: RunningApp, key: string, result: string): Promise<unknown> {
  return eventually(`${key} gets ${result}`, async () => (await send(app, key)) === result);
}

async function reset({ adminUrl }: RunningApp, key: string): Promise<void> {
  const response = await fetch(`${adminUrl}/v1/limits/api/keys/${key}`, { method: 'DELETE' });
  assert.ok(response.ok, await response.text());
}

/** Returns the settings that connect each instance with all others. */
async function peerSettings(): Promise<object[]> {
  const ports = await Promise.all(Array.from({ length: INSTANCES }, () => freePort()));
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const discovery = { hosts: addresses };
  return addresses.map((listen) => ({
    peers: { listen, secret: 'a secret of these tests', discovery, timeout: PATIENCE },
  }));
}

/** Starts what a way of sharing needs, and returns the settings of each instance. */
async function prepareFleet(sharing: string, stack: AsyncDisposableStack): Promise<object[]> {
  if (sharing === 'local') return [{}];
  if (sharing === 'redis') {
    const { url } = stack.use(await startRedis());
    return Array.from({ length: INSTANCES }, () => ({ redis: { url, timeout: PATIENCE } }));
  }

  if (sharing === 'a Redis Cluster') {
    const { addresses } = stack.use(await startRedisCluster({ replicas: 0 }));
    const cluster = addresses.map(({ host, port }) => `redis://${host}:${port}`);
    return Array.from({ length: INSTANCES }, () => ({ redis: { cluster, timeout: PATIENCE } }));
  }

  const etcd = sharing === 'leader' ? stack.use(await startEtcd()) : undefined;
  const election = etcd && { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' } };
  return (await peerSettings()).map((settings) => ({ ...settings, ...election }));
}

describe('a limit of one unit that reserves nothing', () => {
  for (const sharing of ['local', ...SHARED]) {
    it(`is charged and then denies on all instances with ${sharing}`, async () => {
      await using upstream = await startUpstream((_, response) => {
        response.writeHead(401).end();
      });
      await using stack = new AsyncDisposableStack();
      const login = { rate: '1/10m', reserve: 0, charge: { status: 401 }, ban: NEVER_STARTS };
      const upstreams = { app: { servers: [upstream.url] } };
      const routes = [{ upstream: 'app', limits: ['api'] }];
      const apps = await Promise.all(
        (await prepareFleet(sharing, stack)).map(async (more) =>
          stack.use(
            await startInProcess(configOf({ sharing, ...login }, { ...more, upstreams, routes })),
          ),
        ),
      );
      const [first] = apps;
      assert(first !== undefined);

      await untilResult(first, 'guess', '401');
      for (const app of apps) await untilResult(app, 'guess', 'denied');
    });
  }
});

describe('a ban by IP address, beside a limit per API key', () => {
  const BURST = 150;

  /** Sends a burst to all instances. They have accepted each connection before it begins. */
  async function sendTogether(apps: readonly RunningApp[], key: string): Promise<string[]> {
    const ports = apps.flatMap(({ port }) => new Array<number>(BURST).fill(port));
    const sockets = ports.map((port) => connect(port, '127.0.0.1'));
    for (const socket of sockets) socket.write('HEAD /free HTTP/1.1\r\nHost: shop\r\n\r\n');
    await Promise.all(sockets.map((socket) => once(socket, 'readable')));

    const head = `GET / HTTP/1.1\r\nHost: shop\r\nX-Api-Key: ${key}\r\nConnection: close\r\n\r\n`;
    for (const socket of sockets) socket.write(head);
    return Promise.all(sockets.map((socket) => text(socket)));
  }

  for (const store of ['a Redis Cluster', 'leader', 'random-leaders']) {
    it(`spares an address within its limit with ${store}, and hits one above it`, async () => {
      await using stack = new AsyncDisposableStack();
      const sharing = SHARED.includes(store) ? store : 'redis';
      const limits = {
        'per-key': { key: 'header:x-api-key', rate: '10/10m', sharing },
        'per-address': { key: 'ip', rate: '50/10m', ban: '10h', sharing },
      };
      const routes = [
        { match: { path: '/free' }, respond: { status: 200 }, limits: [] },
        { respond: { status: 200 }, limits: Object.keys(limits) },
      ];
      const apps = await Promise.all(
        (await prepareFleet(store, stack)).map(async (more) =>
          stack.use(await startInProcess({ routes, limits, ...more })),
        ),
      );
      const [first] = apps;
      assert(first !== undefined);
      const remaining = async ({ adminUrl }: RunningApp, path: string): Promise<unknown> => {
        const response = await fetch(`${adminUrl}/v1/limits/${path}`);
        return /"remaining":(\d+)/.exec(await response.text())?.[1];
      };
      const ofAddress = 'per-address/keys/127.0.0.1';
      for (const app of apps) {
        for (const path of [ofAddress, 'per-key/keys/batch']) {
          await eventually('the counter has a store', () => remaining(app, path));
        }
      }

      const responses = await sendTogether(apps, 'batch');
      assert.ok(
        responses.some((response) => /"violated-policies":[^\]]*per-address/.test(response)),
      );
      assert.equal(responses.filter((response) => response.includes('banned')).length, 0);
      await eventually('the refunds have arrived', async () => {
        return Number(await remaining(first, ofAddress)) >= 40;
      });
      for (const app of apps) await untilResult(app, 'colleague', '200');

      let keys = 0;
      for (; keys < 50; keys++) await send(first, `key-${keys}`);
      await eventually('an address with many keys is banned', async () => {
        keys += 1;
        return (await send(first, `key-${keys}`)) === 'banned';
      });
      for (const app of apps) await untilResult(app, 'colleague', 'banned');
    });
  }
});

describe('a ban', () => {
  for (const sharing of SHARED) {
    it(`reaches all instances with ${sharing}, and so does its reset`, async () => {
      await using stack = new AsyncDisposableStack();
      const settings = await prepareFleet(sharing, stack);
      const apps = await Promise.all(
        settings.map(async (more, i) => {
          const ban = i === 0 ? LIMIT.ban : NEVER_STARTS;
          return stack.use(await startInProcess(configOf({ sharing, ban }, more)));
        }),
      );
      const [first, second] = apps;
      assert(first !== undefined && second !== undefined);

      await untilResult(first, 'flood', 'banned');
      for (const app of apps) await untilResult(app, 'flood', 'banned');
      assert.equal(await send(second, 'other'), '200');

      await eventually('the key is reset', () => reset(second, 'flood').then(() => true));
      await untilResult(first, 'flood', '200');
    });
  }

  for (const sharing of ['redis', 'random-leaders']) {
    it(`reports a quota that returns later, although ${sharing} has cached only the ban`, async () => {
      await using stack = new AsyncDisposableStack();
      const login = { sharing, match: { path: '/login' }, rate: '1/10h', ban: '10m' };
      const [first, second] = await Promise.all(
        (await prepareFleet(sharing, stack)).map(async (more) =>
          stack.use(await startInProcess(configOf(login, more))),
        ),
      );
      assert(first !== undefined && second !== undefined);
      const atLogin = (app: RunningApp): RunningApp => ({ ...app, url: `${app.url}/login` });

      // Here, `denied` is the ban of ten minutes, and `banned` is the wait of ten hours.
      await eventually('the key is banned', async () => {
        await send(atLogin(first), 'guess');
        return (await send(second, 'guess')) === 'denied';
      });
      assert.equal(await sendMany(atLogin(second), 'guess', 2), 'banned banned');
      assert.equal(await send(second, 'guess'), 'denied');
    });
  }

  it('keeps a flood away from Redis, and survives the loss of its data', async () => {
    await using redis = await startRedis();
    const settings = { redis: { url: redis.url, timeout: PATIENCE } };
    await using app = await startInProcess(configOf({}, settings));
    assert.equal(await sendMany(app, 'flood', 6), '200 200 denied denied banned banned');
    assert.equal(await send(app, 'other'), '200');
    assert.match(await redis.cli('keys', '*:c:*:ban*'), /^\S+$/, 'only a ban is stored');

    const startedAt = performance.now();
    await redis.cli('config', 'resetstat');
    assert.doesNotMatch(await sendMany(app, 'flood', 500), /200|denied/);
    const calls = /cmdstat_evalsha:calls=(\d+)/.exec(await redis.cli('info', 'commandstats'));
    // Heartbeats and the renewal of the cached denial depend on the time, not on the requests.
    const seconds = Math.ceil((performance.now() - startedAt) / 1_000);
    assert.ok(Number(calls?.[1] ?? 0) <= 10 * seconds, calls?.[0]);

    await redis.restart();
    await eventually(
      'the ban is restored',
      async () => (await redis.cli('keys', '*:ban.*')) !== '',
    );
    await using late = await startInProcess(configOf({ ban: NEVER_STARTS }, settings));
    await untilResult(late, 'flood', 'banned');
  });

  it('forgets the denials of another instance after a reset', async () => {
    await using redis = await startRedis();
    const config = configOf(
      { ban: { for: '10h', after: 1_000 } },
      { redis: { url: redis.url, timeout: PATIENCE } },
    );
    await using app = await startInProcess(config);
    await using other = await startInProcess(config);
    assert.doesNotMatch(await sendMany(app, 'flood', 600), /banned/);

    await reset(other, 'flood');
    await untilResult(app, 'flood', '200');
    assert.doesNotMatch(await sendMany(app, 'flood', 600), /banned/);
    assert.match(await sendMany(app, 'flood', 402), /banned$/);
  });

  it('does not count denials in an outage, and stays in force', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(
      configOf({}, { redis: { url: redis.url, timeout: PATIENCE } }),
    );
    await untilResult(app, 'flood', 'banned');
    await eventually('the ban is stored', async () => (await redis.cli('keys', '*:ban.*')) !== '');

    await redis.kill9();
    assert.doesNotMatch(await sendMany(app, 'other', 10), /banned/);
    assert.equal(await send(app, 'flood'), 'banned');
  });
});
