/** Runs the settings of the guide to Sentinel through a failover. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readPage } from '../support/docs/markdown.ts';
import {
  checkOf,
  forever,
  reserveIn,
  sentinelAddress,
  startRedisStrategy,
} from '../support/instances/redis-strategies.ts';
import { startRedisSentinel } from '../support/servers/redis-sentinel.ts';
import { eventually } from '../support/time/eventually.ts';

const guide = readPage('docs/guides/use-redis-sentinel.md');

/** Returns the settings for a file in the guide, each as a list of words. */
function settingsOf(file: string): string[][] {
  const section = guide.blocks
    .flatMap(({ text }) => text.trim().split('\n\n'))
    .find((text) => text.startsWith(`# ${file}`));
  assert.ok(section, `the guide has no ${file}`);
  return section
    .split('\n')
    .filter((line) => !line.startsWith('#'))
    .map((line) => line.split(' '));
}

it('counts after a failover, and explains the loss of the last replica', async () => {
  const args = settingsOf('redis.conf').flatMap(([name, ...values]) => [`--${name}`, ...values]);
  await using redis = await startRedisSentinel({ replicas: 2, args });
  for (const [, option, , ...values] of settingsOf('sentinel.conf')) {
    assert.ok(option);
    if (option === 'monitor') continue;
    for (const each of redis.sentinels)
      await each.cli('SENTINEL', 'SET', redis.name, option, ...values);
  }
  await using gateway = await startRedisStrategy(sentinelAddress(redis));
  const count = () => reserveIn(gateway, checkOf('one', forever(1_000_000)));
  await eventually('the primary counts', count);

  const oldPrimary = await redis.primary();
  await oldPrimary.kill9();
  await eventually('the new primary counts', count, { every: 50 });

  const primary = await eventually('the sentinels agree on the new primary', async () => {
    const named = await redis.primary();
    return named !== oldPrimary && named;
  });
  const linesBefore = gateway.logs.length;
  for (const server of redis.servers) if (server !== primary) await server.kill9();

  // Once the circuit breaker is open, only the log names the cause. It warns at most every 10 s.
  await eventually('the log has a hint', async () => {
    await assert.rejects(count);
    return /NOREPLICAS.*min-replicas-to-write/.test(gateway.logs.slice(linesBefore).join('\n'));
  });
});
