/** What Redis has after a process has ended, and whether it expects more from that process. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { spawnOwned } from '../../support/machine/child.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const DURABLE = { args: ['--appendonly', 'yes', '--appendfsync', 'always'] };
const WAITING = 'shutdown: waiting for Redis';
const KEYS = redisKeys('sluice');

function configOf(redis: Redis, rate = '1000/1mo') {
  return {
    redis: { url: redis.url, timeout: PATIENCE },
    shutdownTimeout: '5m',
    routes: [{ respond: { status: 204 }, limits: ['quota'] }],
    limits: { quota: { key: 'header:x-api-key', rate } },
  };
}

async function spend({ port }: { port: number }, units: number) {
  for (let i = 0; i < units; i++) {
    const { status } = await request({ port, path: '/', headers: { 'x-api-key': 'a' } });
    assert.equal(status, 204);
  }
}

async function exportOf({ adminPort }: { adminPort: number }) {
  const reply = await request({ port: adminPort, path: '/v1/limits/quota/usage' });
  assert.equal(reply.status, 200);
  const { usage, incompleteSince } = reply.json() as {
    usage: { units: number }[];
    incompleteSince?: string;
  };
  return { units: usage[0]?.units ?? 0, isMarked: incompleteSince !== undefined };
}

/** No process is left that could mark the usage later, and the export is as given. */
async function assertComplete(redis: Redis, units: number) {
  assert.equal(await redis.cli('EXISTS', KEYS.usageProcesses, KEYS.usageUnaccounted), '0');
  await using reader = await startInProcess(configOf(redis));
  assert.deepEqual(await exportOf(reader), { units, isMarked: false });
}

describe('an instance that stops during an outage', () => {
  for (const workers of [1, 2]) {
    it(`delivers its usage when Redis returns, with workers: ${workers}`, async () => {
      await using redis = await startRedis(DURABLE);
      await using gateway = await startAsChildProcess({ config: { ...configOf(redis), workers } });
      await spend(gateway, 10);
      await eventually('Redis has the usage', async () => (await exportOf(gateway)).units === 10);

      await redis.kill9();
      await spend(gateway, 20);
      const stopped = gateway.stop();
      await eventually('it waits', () => gateway.stdout().includes(WAITING));
      await redis.restart();
      assert.equal(await stopped, 0);
      await assertComplete(redis, 30);
    });
  }

  for (const [rate, hasReachedRedis] of [
    ['100/30m', true],
    ['100/1h', false],
  ] as const) {
    it(`delivers the counts of ${rate} if it has ${hasReachedRedis ? '' : 'never '}reached Redis`, async () => {
      await using redis = await startRedis(DURABLE);
      const config = configOf(redis, rate);
      if (!hasReachedRedis) await redis.kill9();
      await using stopping = await startInProcess(config);
      await redis.kill9();
      await spend(stopping, 20);
      const stopped = stopping.stop();
      await eventually('it waits', () => stopping.stdout().includes(WAITING));
      await redis.restart();
      await stopped;

      await using next = await startInProcess(config);
      const reply = await request({ port: next.adminPort, path: '/v1/limits/quota/keys/a' });
      assert.match(reply.text(), /"remaining":80\b/);
    });
  }

  it('does not wait if it has neither usage nor counts', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf(redis, '100/1h'));
    await spend(app, 1);
    await redis.kill9();
    await app.stop();
    assert.ok(!app.stdout().includes(WAITING));
  });

  it('gives up at shutdownTimeout, and the export then shows the gap', async () => {
    await using redis = await startRedis(DURABLE);
    await using app = await startInProcess({ ...configOf(redis), shutdownTimeout: '1s' });
    await redis.kill9();
    await spend(app, 3);
    await app.stop();
    assert.match(app.stdout(), /usage: units were not stored before the shutdown/);

    await redis.restart();
    await using next = await startInProcess(configOf(redis));
    await eventually('it is marked', async () => (await exportOf(next)).isMarked);
  });
});

describe('the usage stays complete', () => {
  it('after a healthy stop, which does not wait', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf(redis));
    await spend(app, 3);
    await app.stop();
    assert.ok(!app.stdout().includes(WAITING));
    await assertComplete(redis, 3);
  });

  for (const workers of [1, 2]) {
    it(`after a start that fails, with workers: ${workers}`, async () => {
      await using redis = await startRedis();
      const config = { ...configOf(redis), workers, listen: `127.0.0.1:${redis.port}` };
      await assert.rejects(startAsChildProcess({ config }), /in use/);
      await assertComplete(redis, 0);
    });
  }

  const ENDINGS = {
    'closes its limiter': ['await limiter.close();', 2],
    'ends by itself': ['', 2],
    'goes on after its event loop was empty': [
      "process.once('beforeExit', () => setTimeout(() => limiter.take('a'), 50));",
      3,
    ],
  } as const;
  for (const [ending, [last, units]] of Object.entries(ENDINGS)) {
    it(`after a program that ${ending}`, async () => {
      await using redis = await startRedis();
      const options = { name: 'quota', rate: '1000/1mo', redis: configOf(redis).redis };
      const code = `
        import { createLimiter } from '${new URL('../../../src/library/index.ts', import.meta.url)}';
        const limiter = createLimiter(${JSON.stringify(options)});
        await limiter.take('a', { cost: 2 });
        ${last}`;
      const args = ['--input-type=module', '--no-warnings', '--eval', code];
      const child = spawnOwned(process.execPath, args, { stdio: 'ignore' });
      assert.deepEqual(await once(child, 'close'), [0, null]);
      await assertComplete(redis, units);
    });
  }
});
