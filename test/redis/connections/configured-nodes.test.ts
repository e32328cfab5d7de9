/** The warning that all addresses in `redis.cluster` have left the cluster. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { ConfiguredNodes } from '../../../src/redis/connections/configured-nodes.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { NO_CREDENTIALS } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const [A, B, C, SERVICE] = ['10.0.0.1', '10.0.0.2', '10.0.0.3', '10.96.0.1'];

/** Counts the warnings if the cluster has these hosts, a primary first, for 40 seconds each. */
function warningsFor(configured: readonly string[], ...history: readonly string[][]): number {
  const clock = new VirtualClock();
  let warnings = 0;
  const logger = { ...silentLogger, warn: () => void warnings++ };
  const addresses = configured.map((host) => ({ host, port: 6379 }));
  const nodes = new ConfiguredNodes(addresses, clock, logger);
  for (const hosts of history) {
    nodes.compareWith(hosts.map((host) => `${host}:6379`));
    clock.advance(40_000);
  }
  return warnings;
}

it('warns once if all IP addresses have left', () => {
  assert.equal(warningsFor([A, B], [A, B], [B, C], [C], [C], [C], [C], [C]), 1);
});

it('does not warn while one of them is a replica', () => {
  assert.equal(warningsFor([A, B], [A, B], [C, B], [C, B], [C, B]), 0);
});

it('does not warn of a DNS name, even if the cluster has announced it', () => {
  assert.equal(warningsFor([A, 'redis-0'], [A, 'redis-0'], [C], [C], [C]), 0);
});

it('does not warn of an address that was never a member, such as that of a proxy', () => {
  assert.equal(warningsFor([SERVICE], [A], [C], [C], [C]), 0);
  assert.equal(warningsFor([SERVICE, A], [A], [C], [C], [C]), 0);
});

it('does not warn of short restarts', () => {
  assert.equal(warningsFor([A], [A, B], [B], [B], [B, A], [B], [B], [B, A]), 0);
});

it('warns while the connections to a real cluster still work', async () => {
  await using cluster = await startRedisCluster({ primaries: 1, nodeTimeoutMs: 15_000 });
  const [primary, replica] = cluster.nodes;
  assert.ok(primary && replica);
  await primary.cli('SET', 'any', '1');
  await eventually('the slot map has the replica', async () =>
    (await replica.cli('CLUSTER', 'SLOTS')).split('\n').includes(`${replica.port}`),
  );

  let skippedMs = 0;
  const clock = systemClockWith({
    monotonic: () => systemClock.monotonic() + skippedMs,
  });
  const warnings: string[] = [];
  const warn = (fields: object): void => void warnings.push(JSON.stringify(fields));
  const connection = new RedisClusterConnection({
    nodes: [{ host: '127.0.0.1', port: replica.port }],
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock,
    logger: { ...silentLogger, warn },
    fleet: { random: systemRandom, liveProcesses: () => 1 },
  });
  const script = loadScript('watermark');
  const call = () => connection.run(script, ['marks'], ['a', 0, '', 1_000]);

  try {
    await connection.start();
    await eventually('it is connected', call);
    await primary.cli('CLUSTER', 'FORGET', await replica.cli('CLUSTER', 'MYID'));
    await replica.kill9();

    await eventually('it advises a DNS name', async () => {
      skippedMs += 60_000;
      // A busy connection refreshes its slot map once per second.
      await Promise.all(Array.from({ length: 60 }, call));
      return warnings.some((warning) => warning.includes('DNS name'));
    });
  } finally {
    connection.close();
  }
});
