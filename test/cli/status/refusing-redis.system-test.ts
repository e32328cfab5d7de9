/** What the commands say while Redis answers, but refuses to count. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { startInstance } from './status.ts';

const FULL = ['maxmemory', '1'] as const;
const WITHOUT_REPLICAS = ['min-replicas-to-write', '1'] as const;
const CLIENT = 'header:x-api-key=secret';
const WARNING = /^warning: the stored counters of per-key do not decide .*onFailure.*/;

async function start(workers = 1, settings: object = {}) {
  const redis = await startRedis();
  await redis.cli('ACL', 'SETUSER', 'sluice', 'on', '>a-password', '~*', '+@all');
  const gateway = await startInstance({
    workers,
    redis: { url: redis.url, username: 'sluice', password: 'a-password', timeout: PATIENCE },
    routes: [{ respond: {}, limits: ['per-key'] }],
    limits: { 'per-key': { key: 'header:x-api-key', rate: '2/1h' } },
    ...settings,
  });
  const run = (...args: readonly string[]) =>
    runInProcess([...args, '--admin', `127.0.0.1:${gateway.adminPort}`]);
  const send = async (key = 'secret'): Promise<number> =>
    (await request({ port: gateway.port, headers: { 'x-api-key': key } })).status;

  return {
    redis,
    run,
    send,
    /** Changes a setting of Redis, and returns the status once it has a serious problem. */
    async breakRedis(...setting: readonly string[]): Promise<string> {
      await redis.cli('CONFIG', 'SET', ...setting);
      return eventually('the status shows the failure', async () => {
        for (let i = 0; i < 10; i++) await send('another-key');
        const { stdout } = await run('status');
        assert.match(stdout, /^⚠ Redis is /m);
        return stdout;
      });
    },
    async [Symbol.asyncDispose]() {
      await gateway[Symbol.asyncDispose]();
      await redis[Symbol.asyncDispose]();
    },
  };
}

describe('sluice quota while Redis refuses writes', () => {
  for (const [setting, workers, cause] of [
    [FULL, 1, 'OOM'],
    [FULL, 2, 'OOM'],
    [WITHOUT_REPLICAS, 1, 'NOREPLICAS'],
  ] as const) {
    it(`warns first of ${cause}, and shows the stored counter, with workers: ${workers}`, async () => {
      await using shop = await start(workers);
      assert.equal(await shop.send(), 200);
      assert.doesNotMatch((await shop.run('quota', CLIENT)).stdout, /onFailure/);
      await shop.breakRedis(...setting);

      const { code, stdout } = await shop.run('quota', CLIENT);
      assert.equal(code, 0);
      assert.ok(WARNING.exec(stdout)?.[0].includes(cause), stdout);
      assert.match(stdout, /^per-key: 1 of 2 left/m);

      // Redis has no counter of a client that has come since the failure.
      assert.match((await shop.run('quota', 'header:x-api-key=new')).stdout, WARNING);
    });
  }

  it('warns only for the keys on the full shard of a cluster', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    await using shop = await start(1, { redis });
    const shardOf = (key: string) => cluster.primaryOf(`{${hashText(key)}}`);
    const fullShard = await shardOf('secret');
    await fullShard.cli('CONFIG', 'SET', ...FULL);
    for (let i = 0; i < 3; i++) await shop.send();

    assert.match((await shop.run('status')).stdout, /^⚠ 1 of 3 Redis shards is full$/m);
    for (const key of ['secret', 'a', 'b', 'c', 'd']) {
      const { stdout } = await shop.run('quota', `header:x-api-key=${key}`);
      assert.equal(WARNING.test(stdout), (await shardOf(key)) === fullShard, key);
    }
  });

  it('reports a reset of units that Redis has never stored', async () => {
    await using shop = await start();
    await shop.breakRedis(...FULL);
    assert.deepEqual([await shop.send(), await shop.send(), await shop.send()], [200, 200, 429]);

    const { code, stdout, stderr } = await shop.run('quota', CLIENT, '--limit=per-key', '--reset');
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, /^per-key: reset the quota of credential=\S+ \(Redis had no counter/m);
    assert.equal(await shop.send(), 200);
  });

  it('does not deny a reset on an instance that has not noticed the failure', async () => {
    await using shop = await start();
    await using idle = await start(1, { redis: { url: shop.redis.url, timeout: PATIENCE } });
    await shop.breakRedis(...FULL);
    await eventually('the denial', async () => (await shop.send()) === 429);

    const { stdout, stderr } = await idle.run('quota', CLIENT, '--limit=per-key', '--reset');
    assert.doesNotMatch(stderr, /nothing to reset/);
    assert.match(stdout + stderr, /Redis had no counter.*discard what they have counted/);
    await eventually('the reset', async () => (await shop.send()) === 200);
  });

  it('reports a reset that has failed', async () => {
    await using shop = await start();
    await shop.send();
    await shop.breakRedis(...WITHOUT_REPLICAS);

    const { code, stderr } = await shop.run('quota', CLIENT, '--limit=per-key', '--reset');
    assert.equal(code, 1);
    assert.match(stderr, /503: the store has refused the request: .*NOREPLICAS/);
  });
});

describe('sluice status while Redis refuses to count', () => {
  for (const [setting, title] of [
    [FULL, 'Redis is full'],
    [WITHOUT_REPLICAS, 'Redis is refusing writes'],
  ] as const) {
    it(`has the title "${title}", and promises no recovery`, async () => {
      await using shop = await start();

      const status = await shop.breakRedis(...setting);
      assert.match(status, new RegExp(`^⚠ ${title}$`, 'm'));
      assert.doesNotMatch(status, /unreachable|by itself/);
    });
  }

  it('names a password that Redis no longer accepts', async () => {
    await using shop = await start();
    await shop.redis.cli('ACL', 'SETUSER', 'sluice', 'resetpass', '>another-password');
    await shop.redis.cli('CLIENT', 'KILL', 'USER', 'sluice');

    const status = await eventually('the status names the password', async () => {
      const { stdout } = await shop.run('status');
      return stdout.includes('WRONGPASS') && stdout;
    });
    assert.match(status, /^⚠ Redis is refusing the login$/m);
    assert.doesNotMatch(status, /unreachable|by itself/);
  });
});

describe('sluice block while Redis refuses writes', () => {
  it('names an entry for the configuration file, which blocks the client', async () => {
    await using shop = await start();
    await shop.breakRedis(...WITHOUT_REPLICAS);

    const { code, stderr } = await shop.run('block', CLIENT);
    assert.equal(code, 1);
    assert.doesNotMatch(stderr, /secret/);
    const [, entry] = /add "(.+)" to block in the configuration file/.exec(stderr) ?? [];
    assert.ok(entry !== undefined, stderr);

    await using configured = await start(1, { block: [entry] });
    assert.deepEqual([await configured.send(), await configured.send('other')], [403, 200]);
  });
});
