/** The order in which an instance asks the sentinels for the primary. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { sentinelAddress, startRedisStrategy } from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisSentinel, startSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';

const hasGateway = async (server: Redis): Promise<boolean> =>
  (await server.cli('CLIENT', 'LIST')).includes(' name=test ');

/** Closes the connection of the gateway, and waits until it returns to the same server. */
async function assertReturnsTo(primary: Redis): Promise<void> {
  await eventually('the gateway is connected', () => hasGateway(primary));
  await primary.cli('CLIENT', 'KILL', 'TYPE', 'normal');
  await eventually('the gateway has returned', () => hasGateway(primary));
}

it('stays with its primary if discovered sentinels now serve another installation', async () => {
  await using ours = await startRedisSentinel({ replicas: 0 });
  await using theirs = await startRedis();
  const primary = await ours.primary();
  // A sentinel is skipped after 500 ms, which a busy machine can miss. Each copy adds that time.
  const addresses = Array.from({ length: 6 }, () => ours.addresses.slice(0, 1)).flat();
  await using _gateway = await startRedisStrategy(sentinelAddress({ ...ours, addresses }));

  for (const discovered of ours.sentinels.slice(1)) {
    await discovered.cli('SENTINEL', 'REMOVE', ours.name);
    await discovered.cli('SENTINEL', 'MONITOR', ours.name, '127.0.0.1', `${theirs.port}`, '2');
  }

  // Searches that continued where the previous one has ended would reach a discovered sentinel.
  for (let search = 0; search <= addresses.length; search++) await assertReturnsTo(primary);
  assert.equal(await theirs.cli('DBSIZE'), '0');
});

it('asks discovered sentinels if no configured sentinel responds', async () => {
  await using ours = await startRedisSentinel({ replicas: 0 });
  const primary = await ours.primary();
  const addresses = ours.addresses.slice(0, 1);
  await using _gateway = await startRedisStrategy(sentinelAddress({ ...ours, addresses }));

  ours.sentinels[0]?.freeze();

  await assertReturnsTo(primary);
  await assertReturnsTo(primary);
});

it('asks the next sentinel if an outdated one names a replica', async (t) => {
  await using primary = await startRedis();
  // The replica follows no server, so the two sentinels do not learn of each other.
  await using demoted = await startRedis({ args: ['--replicaof', '127.0.0.1', '0'] });
  const nodes = [];
  for (const monitored of [demoted, primary]) {
    const sentinel = await startSentinel(monitored, 600_000);
    t.after(() => sentinel.stop());
    nodes.push({ host: '127.0.0.1', port: sentinel.port });
  }
  await using _gateway = await startRedisStrategy({
    sentinel: { name: 'main', nodes, username: undefined, password: undefined },
  });

  await eventually('the gateway has found the primary', () => hasGateway(primary));
  assert.doesNotMatch(await demoted.cli('INFO', 'commandstats'), /cmdstat_eval/);
});
