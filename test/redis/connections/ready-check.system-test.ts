/** Which servers a connection accepts, and how it explains the others, with real servers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadScript } from '../../../src/redis/lua-script.ts';
import type { TestGateway } from '../../support/instances/redis-strategies.ts';
import { checkOf, forever, startRedisStrategy } from '../../support/instances/redis-strategies.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startClusterNode } from '../../support/servers/redis-cluster.ts';
import { startSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const ONE = checkOf('one', forever(1_000));
const NO_INFO = ['--rename-command', 'INFO', ''];
const INFO_DENIED = ['--user', 'default', 'on', 'nopass', '~*', '+@all', '-info'];

const addressOf = ({ port }: { port: number }) => ({ host: '127.0.0.1', port, database: 0 });

async function counts({ strategy }: TestGateway): Promise<boolean> {
  return (await strategy.reserve([ONE])).failure === undefined;
}

async function untilLogged(gateway: TestGateway, pattern: RegExp): Promise<void> {
  await eventually(`the log has ${pattern}`, async () => {
    await counts(gateway);
    return gateway.logs.some((line) => pattern.test(line));
  });
}

describe('a new connection to Redis', () => {
  it('works without INFO', async () => {
    await using redis = await startRedis({ args: NO_INFO });
    await using gateway = await startRedisStrategy(addressOf(redis), { timeoutMs: PATIENCE_MS });
    assert.ok(await counts(gateway));
  });

  for (const [name, start] of Object.entries({
    'a server': () => startRedis(),
    'a server without INFO': () => startRedis({ args: NO_INFO }),
    'a server that denies INFO': () => startRedis({ args: INFO_DENIED }),
    'a node of a cluster': startClusterNode,
  })) {
    it(`logs that ${name} is loading, and starts the recovery afterwards`, async () => {
      await using redis = await start();
      const address = addressOf(redis);
      await using gateway = await startRedisStrategy(
        start === startClusterNode ? [address] : address,
      );
      const { connection } = gateway;
      let reconnects = 0;
      connection.onReconnect(() => reconnects++);
      await eventually('it counts', () => counts(gateway));
      const id = /^id=(\d+) .* name=test /m.exec(await redis.cli('CLIENT', 'LIST'))?.[1];
      assert.ok(id);

      await redis.cli('DEBUG', 'POPULATE', '10000', 'key', '1024');
      await redis.cli('CONFIG', 'SET', 'rdbcompression', 'no');
      await redis.cli('CONFIG', 'SET', 'loading-process-events-interval-bytes', '1024');
      await redis.cli('CONFIG', 'SET', 'key-load-delay', '5000');
      const loaded = redis.cli('DEBUG', 'RELOAD');
      await eventually(
        'it is loading',
        async () => (await redis.cli('PING').catch(String)) !== 'PONG',
      );

      await redis.cli('CLIENT', 'KILL', 'ID', id);
      await untilLogged(gateway, /connection failed.*LOADING/);
      assert.equal(reconnects, 0);

      await redis.cli('CONFIG', 'SET', 'key-load-delay', '0');
      await loaded;
      await eventually('it reconnects', () => reconnects > 0);
      await eventually('it counts again', () => counts(gateway));
    });
  }

  it('refuses a sentinel', async () => {
    await using redis = await startRedis();
    const sentinel = await startSentinel(redis, PATIENCE_MS);
    await using _ = { [Symbol.asyncDispose]: () => sentinel.stop() };
    await assert.rejects(
      async () => {
        await using gateway = await startRedisStrategy(addressOf(sentinel));
        await gateway.connection.run(loadScript('shard_probe'), ['marker'], ['write']);
      },
      { code: 'SLUICE_STORE_REFUSED', message: /is a sentinel.*redis\.sentinel/ },
    );
  });
});
