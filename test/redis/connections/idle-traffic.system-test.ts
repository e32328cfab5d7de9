/** What a connection sends on its own. The servers are real, and the time is virtual. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { ManagedConnection } from '../../../src/redis/connections/connect.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import { MAX_RECONNECT_MS } from '../../../src/redis/recovery-timing.ts';
import { sentinelAddress } from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { COUNT, KEY, slotMapsSentBy } from './cluster-client.ts';

const STEP_MS = 25;

/** Returns the options of a connection, and records the sockets that the process opens. */
function observe(t: TestContext) {
  const clock = new VirtualClock();
  const sockets: Socket[] = [];
  const onSocket = (message: unknown) => sockets.push((message as { socket: Socket }).socket);
  subscribe('net.client.socket', onSocket);
  t.after(() => unsubscribe('net.client.socket', onSocket));

  const options = {
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock,
    logger: silentLogger,
    fleet: { random: seededRandom(1), liveProcesses: () => 1 },
  };
  const traffic = () => ({
    attempts: sockets.length,
    bytes: sockets.reduce((sum, socket) => sum + (socket.bytesWritten ?? 0), 0),
  });
  /** An attempt to connect takes no virtual time, so that a busy machine changes no count. */
  const pass = async (seconds: number, isDone = () => false): Promise<void> => {
    for (let ms = 0; ms < seconds * 1_000 && !isDone(); ms += STEP_MS) {
      clock.advance(STEP_MS);
      do await nextIteration();
      while (sockets.some((socket) => socket.connecting && !socket.destroyed));
    }
  };
  const start = async (connection: ManagedConnection): Promise<void> => {
    t.after(() => connection.close());
    await connection.start();
  };
  return { options, traffic, pass, start };
}

describe('an idle connection sends nothing for a minute', () => {
  async function assertSilent({ traffic, pass }: ReturnType<typeof observe>): Promise<void> {
    const before = traffic();
    assert.ok(before.bytes > 0);
    await pass(60);
    assert.deepEqual(traffic(), before);
  }

  it('to a server', async (t) => {
    await using redis = await startRedis();
    const observer = observe(t);
    const address = { host: '127.0.0.1', port: redis.port, database: 0 };
    await observer.start(new RedisConnection({ ...observer.options, address }));
    await assertSilent(observer);
  });

  it('to sentinels and their primary', async (t) => {
    await using redis = await startRedisSentinel({ replicas: 0 });
    const observer = observe(t);
    const address = sentinelAddress(redis);
    await observer.start(new RedisConnection({ ...observer.options, address }));
    for (const sentinel of redis.sentinels) {
      await eventually('it has subscribed', async () =>
        / name=test .* sub=1 /.test(await sentinel.cli('CLIENT', 'LIST')),
      );
    }
    await assertSilent(observer);
  });

  it('to a cluster', async (t) => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const observer = observe(t);
    const nodes = cluster.addresses;
    await observer.start(new RedisClusterConnection({ ...observer.options, nodes }));
    await untilConnected(cluster.nodes);
    await assertSilent(observer);
  });
});

it('a dead cluster gets fewer than 10 attempts a second, and is found again', async (t) => {
  // All nodes are configured, and one attempt at each of them per pause would be too many.
  await using cluster = await startRedisCluster({ primaries: 9, replicas: 0 });
  const { options, traffic, pass, start } = observe(t);
  const connection = new RedisClusterConnection({ ...options, nodes: cluster.addresses });
  await start(connection);
  await untilConnected(cluster.nodes);
  await Promise.all(cluster.nodes.map((node) => node.kill9()));

  const before = traffic().attempts;
  await pass(60);
  const perSecond = (traffic().attempts - before) / 60;
  assert.ok(perSecond >= 1 && perSecond < 10, `${perSecond} attempts a second`);

  const reconnected = new Set<string>();
  connection.onReconnect((node) => reconnected.add(node));
  await Promise.all(cluster.nodes.map((node) => node.restart()));
  const { attempts } = traffic();
  // The next attempt comes within the longest pause, and no node needs a further one.
  await pass(MAX_RECONNECT_MS / 1_000, () => traffic().attempts > attempts);
  await eventually(
    'all primaries have reconnected',
    () => reconnected.size === cluster.nodes.length,
  );
});

for (const [instances, maxPerSecond] of [
  [1, 1.8],
  [10_000, 0.8],
] as const) {
  it(`five dead shards of six cause few attempts, in a fleet of ${instances}`, async (t) => {
    await using cluster = await startRedisCluster({ primaries: 6, replicas: 0 });
    const [survivor, ...dead] = cluster.nodes;
    assert.ok(survivor);
    // Like a DNS name, the relay is a configured address that the slot map does not have.
    await using relay = await startRelay(survivor.port);
    const { options, traffic, pass, start } = observe(t);
    const connection = new RedisClusterConnection({
      ...options,
      fleet: { ...options.fleet, liveProcesses: () => instances },
      nodes: [{ host: '127.0.0.1', port: relay.port }],
    });
    await start(connection);
    await untilConnected(cluster.nodes);
    await Promise.all(dead.map((node) => node.kill9()));

    const seconds = 30;
    const before = { ...traffic(), maps: await slotMapsSentBy(survivor) };
    for (let step = 0; step < (seconds * 1_000) / STEP_MS; step++) {
      await pass(STEP_MS / 1_000);
      // The reply to this call follows the slot map, which thus takes no virtual time.
      await connection.run(COUNT, [KEY], []).catch(() => {});
    }
    const maps = ((await slotMapsSentBy(survivor)) - before.maps) / seconds;
    const attempts = (traffic().attempts - before.attempts) / seconds;
    t.diagnostic(`${maps} slot maps and ${attempts} attempts a second`);
    assert.ok(maps > 0 && maps < maxPerSecond, `${maps} slot maps a second`);
    assert.ok(attempts < dead.length * maxPerSecond, `${attempts} attempts a second`);
  });
}

/** Waits until each primary has replied to INFO, the last command of the handshake. */
async function untilConnected(primaries: readonly Redis[]): Promise<void> {
  for (const primary of primaries) {
    await eventually('it has connected', async () =>
      / name=test .* cmd=info/.test(await primary.cli('CLIENT', 'LIST')),
    );
  }
  await nextIteration();
}
