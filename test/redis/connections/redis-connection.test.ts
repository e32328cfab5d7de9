/** Time limits of calls to Redis, with a real server. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { systemClock } from '../../../src/base/clock.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import {
  assertOrdered,
  checkOf,
  forever,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { eventually } from '../../support/time/eventually.ts';
import { letTimePass } from '../../support/time/let-time-pass.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';

const ONE = checkOf('one', forever(1_000));

describe('the connection to Redis', () => {
  it('keeps the order of calls, also after a restart of Redis', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    await assertOrdered(gateway);
    await redis.restart();
    await eventually(
      'it counts again',
      async () => (await gateway.strategy.reserve([ONE])).failure === undefined,
    );
    await assertOrdered(gateway);
  });

  it('sends no optional CLIENT commands, which a user may be denied', async () => {
    await using redis = await startRedis();
    // MONITOR does not show the commands that a server does not know.
    let sent = '';
    await using recorder = createServer((client) => {
      const server = connect(redis.port, '127.0.0.1');
      client.on('data', (bytes) => {
        sent += bytes;
      });
      client.on('error', () => server.destroy());
      server.on('error', () => client.destroy());
      client.pipe(server).pipe(client);
    });
    await once(recorder.listen(0, '127.0.0.1'), 'listening');
    const { port } = recorder.address() as AddressInfo;

    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    await eventually(
      'it counts',
      async () => (await gateway.strategy.reserve([ONE])).failure === undefined,
    );
    assert.match(sent, /hello/i);
    assert.doesNotMatch(sent, /setinfo/i);
    // Maintenance notifications would also make ioredis reject calls.
    assert.doesNotMatch(sent, /maint_notifications/i);
  });

  it('explains that Redis accepts no more clients, and connects when it does', async () => {
    await using redis = await startRedis();
    const operator = new Redis({ host: '127.0.0.1', port: redis.port });
    using _ = { [Symbol.dispose]: () => operator.disconnect() };
    await operator.config('SET', 'maxclients', '1');

    await using gateway = await startRedisStrategy({
      host: '127.0.0.1',
      port: redis.port,
      database: 0,
    });
    await eventually('the log names the fix', () =>
      gateway.logs.some((line) => line.includes('raise maxclients')),
    );
    await operator.config('SET', 'maxclients', '100');
    await eventually(
      'it counts',
      async () => (await gateway.strategy.reserve([ONE])).failure === undefined,
    );
  });

  it('delivers replies although the event loop is blocked beyond the timeout', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: 50 },
    );
    for (let i = 0; i < 3; i++) {
      const reservation = gateway.strategy.reserve([ONE]);
      // The check is sent at the end of this iteration.
      await new Promise((resolve) => setImmediate(resolve));
      const end = systemClock.monotonic() + 80;
      // Redis replies to its clients in order.
      execFileSync(requireServer('redis-cli'), ['-p', String(redis.port), 'PING']);
      while (systemClock.monotonic() < end);
      assert.equal((await reservation).failure, undefined);
    }
    assert.deepEqual([...gateway.errors], []);
  });

  it('delivers the late replies of a stall', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: 50 },
    );
    redis.freeze();
    const reply = gateway.connection.run(loadScript('shard_probe'), ['marker'], ['write']);
    const stall = letTimePass(1_000).then(() => redis.thaw());
    assert.deepEqual(await Promise.all([reply, stall]), [1, undefined]);
  });

  it('is replaced if nothing arrives, and decisions are not delayed meanwhile', async () => {
    await using redis = await startRedis();
    const connectionClock = new VirtualClockForSockets();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: 50, connectionClock },
    );
    const pass = async (ms: number): Promise<void> => {
      for (let passedMs = 0; passedMs < ms; passedMs += 100) {
        connectionClock.advance(100);
        await nextIteration();
      }
    };
    const idOf = async (): Promise<string | undefined> =>
      /^id=(\d+) .* name=test /m.exec(await redis.cli('CLIENT', 'LIST'))?.[1];
    const before = await idOf();
    assert.ok(before !== undefined);
    redis.freeze();
    const isClosed = (): boolean => gateway.logs.some((line) => line.includes('connection failed'));
    assert.notEqual((await gateway.strategy.reserve([ONE])).failure, undefined);
    assert.equal(isClosed(), false, 'the decision does not wait for the connection to fail');
    await pass(4_900);
    assert.equal(isClosed(), false, 'a shorter silence is tolerated');
    await pass(1_100);
    await eventually('the connection is closed', isClosed);
    redis.thaw();
    await eventually('it counts again', async () => {
      await pass(100);
      return (await gateway.strategy.reserve([ONE])).failure === undefined;
    });
    assert.notEqual(await idOf(), before);
  });
});
