/** Usage for invoices in a real Redis that loses data. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const PATH = '/v1/limits/monthly/usage';
const MONTHLY = { key: 'header:x-api-key', rate: '1000/1mo', calendar: MID_MONTH };

interface Usage {
  readonly usage: { key: string; units: number; incompleteSince?: string }[];
  readonly incompleteSince?: string;
}

function start(redis: Redis, settings: object = {}): Promise<RunningApp> {
  return startInProcess({
    redis: { url: redis.url, timeout: PATIENCE },
    routes: [{ respond: { status: 204 }, limits: ['monthly'] }],
    limits: { monthly: MONTHLY },
    ...settings,
  });
}

async function spend({ port }: RunningApp, units: number): Promise<void> {
  for (let i = 0; i < units; i++) await request({ port, path: '/', headers: { 'x-api-key': 'a' } });
}

/** Lets an instance count some units and stop. */
async function spendAndStop(redis: Redis, units: number): Promise<void> {
  await using app = await start(redis);
  await spend(app, units);
}

/** Waits until the usage is `units`, and returns it. */
function usageOf(app: RunningApp, units: number): Promise<Usage> {
  return eventually(`the usage is ${units}`, async () => {
    const reply = await request({ port: app.adminPort, path: PATH });
    if (reply.status !== 200) return undefined;
    const found = reply.json() as Usage;
    return (found.usage[0]?.units ?? 0) === units ? found : undefined;
  });
}

function hasLogged(app: RunningApp, message: string): boolean {
  return logLines(app).some(({ msg }) => msg === message);
}

describe('usage for invoices', () => {
  it('is incomplete after an empty start that only an idle instance has seen', async () => {
    await using redis = await startRedis();
    await spendAndStop(redis, 3);
    await using app = await start(redis);
    assert.equal((await usageOf(app, 3)).incompleteSince, undefined);
    assert.ok(hasLogged(app, 'usage: counted in a Redis without AOF'));

    await redis.restart();
    const { incompleteSince } = await usageOf(app, 0);
    assert.ok(incompleteSince !== undefined);
    assert.ok(hasLogged(app, 'usage: marked as incomplete'));
    const csv = await request({ port: app.adminPort, path: PATH, headers: { accept: 'text/csv' } });
    assert.match(csv.text(), new RegExp(`,"${incompleteSince}","0","0","","","[^"]+Z","0"\r\n$`));
    assert.ok(csv.header('sluice-counted-since') !== undefined);
    const metrics = await request({ port: app.adminPort, path: '/metrics' });
    assert.match(metrics.text(), /^sluice_usage_losses_total 1$/m);
  });

  it('is incomplete after a start from a snapshot that no instance has seen', async () => {
    await using redis = await startRedis();
    await spendAndStop(redis, 2);
    await redis.cli('SAVE');
    await spendAndStop(redis, 3);
    await redis.kill9();
    await redis.restart();

    await using app = await start(redis);
    assert.ok((await usageOf(app, 2)).usage[0]?.incompleteSince !== undefined);
  });

  it('gets back the units of a running instance that a snapshot lacks', async () => {
    await using redis = await startRedis();
    await using app = await start(redis);
    await spend(app, 2);
    await usageOf(app, 2);
    await redis.cli('SAVE');
    await spend(app, 3);
    await usageOf(app, 5);
    await redis.kill9();
    await redis.restart();

    assert.ok((await usageOf(app, 5)).incompleteSince !== undefined);
  });

  it('is incomplete after a failover, even with AOF', async () => {
    const args = ['--appendonly', 'yes', '--repl-diskless-sync-delay', '0'];
    await using primary = await startRedis({ args });
    await using replica = await startRedis({ args });
    await replica.cli('REPLICAOF', '127.0.0.1', String(primary.port));
    await spendAndStop(primary, 2);
    await eventually('the replica has the usage', async () => {
      return (await replica.cli('KEYS', '*:usage:*')) !== '';
    });
    await replica.cli('REPLICAOF', 'NO', 'ONE');
    await spendAndStop(primary, 3);

    await using app = await start(replica);
    assert.ok((await usageOf(app, 2)).incompleteSince !== undefined);
  });

  it('is incomplete if a script fails until the shutdown, which is not silent', async () => {
    await using redis = await startRedis();
    const { usagePeriods } = redisKeys('sluice');
    await redis.cli('SET', usagePeriods, 'another type');
    {
      await using failing = await start(redis);
      await spend(failing, 3);
      await eventually('it is logged', () => hasLogged(failing, 'redis: background call failed'));
      const metrics = (await request({ port: failing.adminPort, path: '/metrics' })).text();
      assert.match(metrics, /^sluice_store_errors_total\{kind="background"\} [1-9]/m);
      assert.match(metrics, /^sluice_store_circuit_state\{state="closed"\} 1$/m);
    }

    await redis.cli('DEL', usagePeriods);
    await using app = await start(redis);
    await eventually('it is marked', async () => (await usageOf(app, 0)).incompleteSince);
  });

  it('stays complete after a restart with AOF', async () => {
    await using redis = await startRedis({
      args: ['--appendonly', 'yes', '--appendfsync', 'always'],
    });
    await spendAndStop(redis, 2);
    await redis.restart();

    await using app = await start(redis);
    assert.equal((await usageOf(app, 2)).incompleteSince, undefined);
    assert.ok(!hasLogged(app, 'usage: counted in a Redis without AOF'));
  });

  it('is counted without the permission for INFO', async () => {
    await using redis = await startRedis();
    await redis.cli('ACL', 'SETUSER', 'default', '-info');
    await using app = await start(redis);
    await spend(app, 2);
    assert.equal((await usageOf(app, 2)).incompleteSince, undefined);
  });

  it('matches the access log, even if the cost is in a compressed response', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream((_, response) => {
      response.writeHead(200, { 'content-type': 'application/json', 'content-encoding': 'gzip' });
      response.end(gzipSync('{"credits":7}'));
    });
    await using app = await start(redis, {
      log: { access: 1 },
      upstreams: { api: { servers: [upstream.url] } },
      routes: [{ upstream: 'api', limits: ['monthly'] }],
      limits: { monthly: { ...MONTHLY, cost: { response: 'body:credits' } } },
    });
    await spend(app, 1);

    const { usage } = await usageOf(app, 7);
    const line = logLines(app).find(({ msg }) => msg === 'request');
    assert.deepEqual(line?.['usage'], { monthly: { key: usage[0]?.key, units: 7 } });
  });
});
