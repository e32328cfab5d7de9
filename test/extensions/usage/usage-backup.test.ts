/** What a backup saves of usage, and what a restore makes of it, with the shipped scripts. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { UsageBackup } from '../../../src/extensions/usage/usage-backup.ts';
import { storeUsage, usageOptions } from '../../support/stand-ins/stored-usage.ts';
import { WatermarkedRedis } from '../../support/stand-ins/watermarked-redis.ts';

it('names the keys of the last month while their weekly quota can still run', async () => {
  const redis = new WatermarkedRedis();
  const connection = { clock: redis.clock, runner: redis };
  const endedDaysAgo = (days: number) => `monthly:1-${redis.clock.now() / 1_000 - days * 86_400}`;
  await storeUsage(connection, endedDaysAgo(6), [{ key: 'this-week' }]);
  await storeUsage(connection, endedDaysAgo(9), [{ key: 'earlier' }]);

  const options = usageOptions(connection);
  const pages = new UsageBackup(new RedisUsage(options), options).keysOf('monthly');

  assert.deepEqual((await Array.fromAsync(pages)).flat(), ['this-week']);
});
