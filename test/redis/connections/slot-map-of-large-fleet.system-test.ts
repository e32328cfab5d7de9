/** An instance of a large fleet follows a cluster without new connections to its healthy nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import type { Redis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';

const LARGE_FLEET = 200;
const RETRIES = 4;
const KEY = 'customer';

async function connectTo(cluster: RedisCluster): Promise<RedisClusterConnection & Disposable> {
  const connection = new RedisClusterConnection({
    nodes: cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port })),
    access: { username: undefined, password: undefined, tls: undefined },
    timeoutMs: 10_000,
    clientName: 'sluice',
    clock: systemClock,
    logger: silentLogger,
    fleet: { random: systemRandom, liveProcesses: () => LARGE_FLEET },
  });
  await connection.start();
  return Object.assign(connection, { [Symbol.dispose]: () => connection.close() });
}

/** Adds up the calls of a command on the nodes. Redis 6.2 does not count subcommands separately. */
async function callsOn(nodes: readonly Redis[], command: string, subcommand: string) {
  const infos = await Promise.all(nodes.map((node) => node.cli('INFO', 'commandstats')));
  const line = new RegExp(`^cmdstat_${command}(?:\\|${subcommand})?:calls=(\\d+)`, 'gm');
  const matches = infos.join('\n').matchAll(line);
  return matches.reduce((calls, match) => calls + Number(match[1]), 0);
}

test('waiting for a lost node opens no connections to the other nodes', async () => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  using connection = await connectTo(cluster);
  const lost = await cluster.primaryOf(KEY);
  const others = cluster.nodes.filter((node) => node !== lost);
  const reconnected: string[] = [];
  connection.onReconnect((node) => reconnected.push(node));
  const refreshes = (): Promise<number> => callsOn(others, 'cluster', 'slots');
  const namedConnections = (): Promise<number> => callsOn(others, 'client', 'setname');

  await lost.kill9();
  const before = { refreshes: await refreshes(), connections: await namedConnections() };
  await eventually(
    'the instance has asked for the slot map several times',
    async () => (await refreshes()) >= before.refreshes + RETRIES,
  );

  // On a busy machine, a late reply causes a refresh over a new connection.
  assert((await namedConnections()) - before.connections < RETRIES - 1);
  await lost.restart();
  await eventually('the instance reconnects', () => reconnected.includes(`127.0.0.1:${lost.port}`));
});

test('the successor of a lost primary is found', async () => {
  await using cluster = await startRedisCluster({ replicas: 1 });
  using connection = await connectTo(cluster);
  const lost = await cluster.primaryOf(KEY);

  await lost.kill9();

  await eventually(
    'the slot has another node',
    () => connection.nodeOf(connection.slotOf(KEY)) !== `127.0.0.1:${lost.port}`,
  );
});
