/** A Redis that responds but cannot count: what clients get, and what the instance logs. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { describe, it } from 'node:test';
import { formatRequest, HttpConnection, request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { logLines, startInProcess } from '../../../support/instances/app.ts';
import { metric } from '../../../support/instances/metrics.ts';
import { count, startRedisFleet } from '../../../support/instances/redis-fleet.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { addSlots, startRedis } from '../../../support/servers/redis.ts';
import { startDelayProxy } from '../../../support/stand-ins/delay-proxy.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';

interface LogLine {
  readonly time: string;
  readonly level: string;
  readonly msg: string;
  readonly reason?: string;
}

/** Sluice also logs that its background calls fail if an outage lasts for this long. */
const LONG_OUTAGE_MS = 10_000;

/** Returns the lines about failures and recoveries of Redis. */
function redisLogs(gateway: RunningApp): readonly LogLine[] {
  return (logLines(gateway) as unknown as readonly LogLine[]).filter(
    ({ msg }) => msg.startsWith('redis') && msg !== 'redis: first connection',
  );
}

/**
 * Returns `redisLogs` for an outage that has begun after `since`, in milliseconds of `Date.now`. On
 * a busy machine, it can become a long outage, whose additional lines are left out.
 */
function shortOutageLogs(gateway: RunningApp, since: number): readonly LogLine[] {
  const isAboutLongOutage = ({ msg, time }: LogLine): boolean =>
    msg.startsWith('redis: background call') && Date.parse(time) - since >= LONG_OUTAGE_MS;
  return redisLogs(gateway).filter((line) => !isAboutLongOutage(line));
}

function config(redisUrl: string, upstream: string, limit: object = {}): object {
  return {
    log: { access: 'off' },
    // A late reply would be another failure, with messages of its own.
    redis: { url: redisUrl, timeout: PATIENCE },
    upstreams: { app: { servers: [upstream] } },
    routes: [{ upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'ip', rate: '100000/1m', sharing: 'redis', ...limit } },
  };
}

/** Sends requests one after another on one connection until `enough`. Returns their statuses. */
async function statusesUntil(
  gateway: RunningApp,
  enough: () => boolean | Promise<boolean>,
): Promise<Set<number>> {
  await using connection = await HttpConnection.open(gateway.port);
  const statuses = new Set<number>();
  await eventually('the condition is met', async () => {
    connection.write(formatRequest({ port: gateway.port }));
    statuses.add((await connection.readReply()).status);
    return enough();
  });
  return statuses;
}

/** Like a DNS name: new connections follow `moveTo`, and open ones stay with their server. */
async function startMovableAddress(firstPort: number) {
  let targetPort = firstPort;
  const server = createServer((client) => {
    pipeline(client, connect(targetPort, '127.0.0.1'), client, () => {});
  });
  const port = await freePort();
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return {
    url: `redis://127.0.0.1:${port}`,
    moveTo(newPort: number): void {
      targetPort = newPort;
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

interface Failure {
  readonly name: string;
  readonly args?: readonly string[];
  readonly setUp?: (redis: Redis) => Promise<unknown>;
  readonly reason: RegExp;
}

const FAILURES: readonly Failure[] = [
  {
    name: 'a read-only replica',
    args: ['--replicaof', '127.0.0.1', '1'],
    reason: /server is a read-only replica \(READONLY\)/,
  },
  {
    name: 'a server that is out of memory',
    args: ['--maxmemory', '1'],
    reason: /out of memory \(OOM\)/,
  },
  {
    name: 'a node of an incomplete cluster',
    args: ['--cluster-enabled', 'yes'],
    setUp: (redis) => addSlots(redis, 0, 99),
    reason: /CLUSTERDOWN/,
  },
];

describe('Redis responds but cannot count', { concurrency: 3 }, () => {
  for (const { name, args = [], setUp, reason } of FAILURES) {
    it(`${name}: logs one warning with the reason, and applies onFailure`, async () => {
      await using redis = await startRedis({ args });
      await setUp?.(redis);
      await using upstream = await startUpstream();
      const startedAt = Date.now();
      // The shutdown would wait 25 seconds for a full Redis to accept the counts.
      const settings = { ...config(redis.url, upstream.url), shutdownTimeout: '3s' };
      await using gateway = await startInProcess(settings);
      const fallbacks = /^sluice_fallback_decisions_total\{limit="l",policy="local"\}/;
      const statuses = await statusesUntil(
        gateway,
        async () => (await metric(gateway.adminUrl, fallbacks)) >= 30,
      );
      assert.deepEqual([...statuses], [200]);
      assert.equal(await metric(gateway.adminUrl, /^sluice_store_roundtrip_seconds_count/), 0);
      assert.equal(
        await metric(gateway.adminUrl, /^sluice_store_errors_total\{kind="reply"\}/),
        0,
        'no request waited',
      );
      await gateway.stop();
      const lines = shortOutageLogs(gateway, startedAt);
      // The second line reports the requests that the instance could not deliver before it stopped.
      assert.deepEqual(
        lines.map(({ msg }) => msg),
        ['redis: circuit breaker open, applying onFailure', 'redis: some counters may be wrong'],
      );
      assert.equal(lines[0]?.level, 'warn');
      assert.match(lines[0]?.reason ?? '', reason);
    });
  }

  it('another service on this port: logs the reason', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(
      config(`redis://127.0.0.1:${upstream.port}`, upstream.url),
    );
    assert.equal((await request({ port: gateway.port })).status, 200);
    await gateway.stop();
    assert.match(redisLogs(gateway)[0]?.reason ?? '', /not a Redis server|closed the connection/);
  });

  it('a proxy that closes the connection after HELLO: logs the reason', async () => {
    await using proxy = createServer((client) => client.once('data', () => client.destroy()));
    const port = await freePort();
    await once(proxy.listen(port, '127.0.0.1'), 'listening');
    await using gateway = await startInProcess(
      config(`redis://127.0.0.1:${port}`, 'http://127.0.0.1:9'),
    );
    await gateway.stop();
    assert.match(redisLogs(gateway)[0]?.reason ?? '', /after HELLO.*twemproxy/);
  });
});

describe('Redis fails and recovers', { concurrency: 3 }, () => {
  it('gives a client no new quota when Redis is full for a second time', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(redis.url, upstream.url, { rate: '5/30m' }));
    const send = () => request({ port: gateway.port });

    async function allowedWhileFull(): Promise<number> {
      await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
      let allowed = 0;
      for (let i = 0; i < 10; i++) if ((await send()).status === 200) allowed += 1;
      await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
      return allowed;
    }

    assert.equal(await allowedWhileFull(), 5);
    const hasRedisDecided = async (): Promise<boolean> =>
      (await metric(gateway.adminUrl, /^sluice_store_roundtrip_seconds_count/)) > 0;
    assert.deepEqual([...(await statusesUntil(gateway, hasRedisDecided))], [429]);
    assert.equal(await allowedWhileFull(), 0);
  });

  it('logs the failure and the recovery once each', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(redis.url, upstream.url));
    const messages = (): string[] => redisLogs(gateway).map(({ msg }) => msg);
    await statusesUntil(gateway, () => true);
    const untilLogged = async (...all: string[]): Promise<unknown> =>
      statusesUntil(gateway, () => all.every((message) => messages().includes(message)));
    const failures = [
      'redis: connection failed',
      'redis: circuit breaker open, applying onFailure',
    ];
    const recoveries = [
      'redis: connected',
      'redis: circuit breaker closed',
      'redis: node has lost data; restoring the counters that this instance knows',
    ];
    const killedAt = Date.now();
    await redis.kill9();
    // If Redis were back before the first reconnection attempt, the log would report a failed check
    // instead.
    await untilLogged(...failures);
    await redis.restart();
    await untilLogged(...recoveries);
    const logged = shortOutageLogs(gateway, killedAt).map(({ msg }) => msg);
    assert.deepEqual(logged.sort(), [...failures, ...recoveries].sort());
  });

  it('onFailure deny: sends 503 problem+json with Retry-After, and resumes counting', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(
      config(redis.url, upstream.url, { onFailure: 'deny' }),
    );
    assert.equal((await request({ port: gateway.port })).status, 200);
    await redis.kill9();
    const denied = await request({ port: gateway.port });
    assert.equal(denied.status, 503);
    assert.equal(denied.header('content-type'), 'application/problem+json');
    assert.ok(Number(denied.header('retry-after')) >= 1);
    const body = denied.json() as { type: string; status: number; 'violated-policies': string[] };
    assert.equal(
      body.type,
      'https://iana.org/assignments/http-problem-types#temporary-reduced-capacity',
    );
    assert.deepEqual([body.status, body['violated-policies']], [503, ['l']]);
    assert.equal(upstream.requests, 1);
    await redis.restart();
    await statusesUntil(
      gateway,
      async () => (await request({ port: gateway.port })).status === 200,
    );
  });

  it('a managed failover: leaves the demoted server for the new one at its address', async () => {
    await using old = await startRedis();
    await using promoted = await startRedis();
    await using address = await startMovableAddress(old.port);
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(address.url, upstream.url));
    await statusesUntil(gateway, () => true);

    address.moveTo(promoted.port);
    await old.cli('REPLICAOF', '127.0.0.1', String(promoted.port));
    await statusesUntil(gateway, async () => (await promoted.cli('KEYS', '*:c:l:*')) !== '');
  });

  it('onFailure applies while Redis loads its data', async () => {
    await using redis = await startRedis({
      args: ['--save', '3600 1', '--key-load-delay', '2000'],
    });
    await redis.cli('DEBUG', 'POPULATE', '1000');
    await redis.cli('SAVE');
    await using upstream = await startUpstream();
    await redis.kill9();
    await using gateway = await startInProcess(config(redis.url, upstream.url));
    // A fast restart could end before the circuit breaker has opened.
    await statusesUntil(gateway, () =>
      redisLogs(gateway).some(({ msg }) => msg.includes('breaker open')),
    );
    const restarted = redis.restart();
    const statuses = await statusesUntil(gateway, () =>
      redisLogs(gateway).some(({ msg }) => msg === 'redis: circuit breaker closed'),
    );
    assert.deepEqual([...statuses], [200]);
    await restarted;
  });

  it('Redis loses its data: clients do not get a new quota', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    const limit = { rate: `2/${ENDLESS}`, algorithm: 'fixed-window' };
    await using gateway = await startInProcess(config(redis.url, upstream.url, limit));
    const status = async (): Promise<number> => (await request({ port: gateway.port })).status;
    assert.deepEqual(
      [await status(), await status(), await status(), await status()],
      [200, 200, 429, 429],
    );
    await redis.cli('FLUSHALL');
    await eventually('the counter is restored', async () => {
      assert.equal(await status(), 429);
      return (await metric(gateway.adminUrl, /^sluice_counters_restored_total/)) > 0;
    });
    const key = await fetch(`${gateway.adminUrl}/v1/limits/l/keys/127.0.0.1`);
    assert.match(await key.text(), /"remaining":0/);
  });
});

describe('Redis is 20 ms away', () => {
  it('two instances together allow exactly the limit, without failures or fallbacks', async () => {
    await using redis = await startRedis();
    await using far = await startDelayProxy(redis.port, 10);
    await using upstream = await startUpstream();
    const limit = { algorithm: 'fixed-window', rate: `60/${ENDLESS}` };
    const redisUrl = `redis://127.0.0.1:${far.port}`;
    await using fleet = await startRedisFleet({
      redisUrl,
      upstream: upstream.url,
      limit,
      gateways: 2,
    });
    const answers = [...(await fleet.offer(50, 'far')), ...(await fleet.offer(20, 'far'))];
    assert.deepEqual([count(answers, 200), count(answers, 429)], [60, 80]);
    for (const gateway of fleet.gateways) {
      assert.equal(await metric(gateway.adminUrl, /^sluice_store_errors_total/), 0);
      assert.equal(await metric(gateway.adminUrl, /^sluice_fallback_decisions_total/), 0);
      assert.ok((await metric(gateway.adminUrl, /^sluice_store_roundtrip_seconds_sum/)) >= 0.02);
    }
  });
});
