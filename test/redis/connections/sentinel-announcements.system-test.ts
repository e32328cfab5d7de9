/** What an instance does with its connection when a sentinel announces a failover. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { SWITCH_CHANNEL } from '../../../src/redis/connections/sentinels.ts';
import {
  sentinelAddress,
  startRedisStrategy,
  untilDecided,
} from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

/** Waits for a connection of the gateway to the server, and returns its ID. */
function connectionTo(server: Redis): Promise<string> {
  return eventually('the gateway is connected', async () => {
    return /^id=(\d+) .* name=test /m.exec(await server.cli('CLIENT', 'LIST'))?.[1];
  });
}

/** Announces a failover to this address, and waits until the gateway has read the message. */
async function announce(announcer: Redis, host: string, port: number): Promise<void> {
  const isSubscribed = async (): Promise<boolean> =>
    (await announcer.cli('PUBSUB', 'CHANNELS')) === SWITCH_CHANNEL;

  await eventually('the gateway has subscribed', isSubscribed);
  await announcer.cli('PUBLISH', SWITCH_CHANNEL, `main 192.0.2.1 6379 ${host} ${port}`);
  // The gateway reads the message before it notices the end of the connection.
  await announcer.cli('CLIENT', 'KILL', 'TYPE', 'pubsub');
  await eventually('the gateway has subscribed again', isSubscribed);
}

it('leaves its primary only if a sentinel announces another server', async () => {
  await using redis = await startRedisSentinel({ replicas: 0 });
  // A real sentinel lets nobody else publish, so a plain Redis plays a fourth one.
  await using announcer = await startRedis();
  const addresses = [...redis.addresses, { host: '127.0.0.1', port: announcer.port }];
  await using gateway = await startRedisStrategy(sentinelAddress({ ...redis, addresses }), {
    timeoutMs: PATIENCE_MS,
  });
  const primary = await redis.primary();
  await untilDecided([gateway]);
  const first = await connectionTo(primary);

  await announce(announcer, '127.0.0.1', primary.port);
  assert.equal(await connectionTo(primary), first, 'the same server');

  await announce(announcer, '192.0.2.2', primary.port);
  await untilDecided([gateway]);
  const second = await connectionTo(primary);
  assert.notEqual(second, first, 'another host');

  await announce(announcer, '127.0.0.1', announcer.port);
  assert.notEqual(await connectionTo(primary), second, 'another port');
});
