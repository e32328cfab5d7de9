/** The redis strategy with a primary behind Sentinel. */

import { test } from 'node:test';
import { strategyConformance } from '../../support/conformance/strategy.ts';
import {
  checkOf,
  forever,
  reserveIn,
  sentinelAddress,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';

strategyConformance('redis behind sentinels', async () => {
  const sentinel = await startRedisSentinel();
  const { strategy, connection } = await startRedisStrategy(sentinelAddress(sentinel), {
    timeoutMs: 5_000,
  });
  return {
    strategy,
    settlesLater: true,
    close: async () => {
      connection.close();
      await sentinel.stop();
    },
  };
});

test('a failover ends the handshake with a frozen primary at once', async () => {
  await using sentinel = await startRedisSentinel({ downAfterMs: 5_000 });
  (await sentinel.primary()).freeze();

  // With this timeout, the silence of the handshake would last for a minute.
  await using gateway = await startRedisStrategy(sentinelAddress(sentinel), { timeoutMs: 10_000 });
  const check = checkOf('one', forever(1_000));
  await eventually('the new primary counts', () => reserveIn(gateway, check));
});
