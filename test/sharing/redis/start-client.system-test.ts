/** An instance starts and stops regardless of the state of Redis. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { TestGateway } from '../../support/instances/redis-strategies.ts';
import {
  checkOf,
  forever,
  reserveIn,
  sentinelAddress,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import { hasEnded, spawnOwned } from '../../support/machine/child.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { StoppableClock } from '../../support/time/stoppable-clock.ts';

const UNREACHED = { code: /^SLUICE_STORE_(?:CONNECTION|CIRCUIT_OPEN)$/ };
const ONE = checkOf('one', forever(1_000));

async function eventuallyCounts(gateway: TestGateway): Promise<void> {
  await eventually('it counts', async () => (await reserveIn(gateway, ONE)).allowed);
}

describe('start', { concurrency: true }, () => {
  it('continues while all sentinels are frozen, and finds the primary later', async () => {
    await using sentinel = await startRedisSentinel();
    for (const each of sentinel.sentinels) each.freeze();
    await using gateway = await startRedisStrategy(sentinelAddress(sentinel), { timeoutMs: 500 });
    await assert.rejects(reserveIn(gateway, ONE), UNREACHED);
    for (const each of sentinel.sentinels) each.thaw();
    await eventuallyCounts(gateway);
  });

  it('continues while all sentinels are down', async () => {
    await using sentinel = await startRedisSentinel();
    for (const each of sentinel.sentinels) await each.stop();
    await using gateway = await startRedisStrategy(sentinelAddress(sentinel), { timeoutMs: 500 });
    await assert.rejects(reserveIn(gateway, ONE), UNREACHED);
  });

  it('works with one of three sentinels down, without output on standard error', async (t) => {
    // The log must stay empty, so a late reply must cause neither a failover nor a timeout.
    await using sentinel = await startRedisSentinel({ downAfterMs: PATIENCE_MS });
    await sentinel.sentinels[0]?.stop();
    const error = t.mock.method(console, 'error', () => {});
    const connectionClock = new StoppableClock();
    await using gateway = await connectionClock.whileStopped(() =>
      startRedisStrategy(sentinelAddress(sentinel), { timeoutMs: PATIENCE_MS, connectionClock }),
    );
    await eventuallyCounts(gateway);
    const [, second] = sentinel.sentinels;
    await second?.stop();
    await new Promise((resolve) => setTimeout(resolve, 300));
    await eventuallyCounts(gateway);
    assert.equal(error.mock.callCount(), 0);
    assert.deepEqual(gateway.logs, []);
  });

  it('continues while the cluster is down, and uses it once it is up', async () => {
    await using cluster = await startRedisCluster({
      replicas: 0,
      nodeTimeoutMs: 1_500,
      args: ['--cluster-require-full-coverage', 'yes'],
    });
    const [lost, ...others] = cluster.nodes;
    assert.ok(lost);
    await lost.kill9();
    for (const other of others) {
      const isDown = async () => (await other.cli('CLUSTER', 'INFO')).includes('state:fail');
      await eventually('it is down', isDown, { every: 50 });
    }
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: PATIENCE_MS });
    await assert.rejects(reserveIn(gateway, ONE), UNREACHED);
    await lost.restart();
    await eventuallyCounts(gateway);
  });

  it('continues while the cluster is frozen, and uses it once it responds', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    for (const node of cluster.nodes) node.freeze();
    await using gateway = await startRedisStrategy(cluster.addresses, { timeoutMs: 500 });
    await assert.rejects(reserveIn(gateway, ONE), UNREACHED);
    for (const node of cluster.nodes) node.thaw();
    await eventuallyCounts(gateway);
  });
});

describe('close', () => {
  it('lets the process exit while it asks a frozen cluster for its topology', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const module = fileURLToPath(
      new URL('../../support/instances/redis-strategies.ts', import.meta.url),
    );
    const script = `
      import { startRedisStrategy } from ${JSON.stringify(module)};
      const addresses = ${JSON.stringify(cluster.addresses)};
      const gateway = await startRedisStrategy(addresses, { timeoutMs: 500 });
      const keepAlive = setInterval(() => {}, 1_000);
      const signaled = new Promise((resolve) => process.once('SIGUSR2', resolve));
      console.log('started');
      await signaled;
      clearInterval(keepAlive);
      await gateway[Symbol.asyncDispose]();`;
    const child = spawnOwned(process.execPath, ['--input-type=module', '-e', script], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    assert.ok(child.stdout);
    await once(child.stdout, 'data');
    for (const node of cluster.nodes) node.freeze();
    // The client requests the topology once a second, and waits 0.5 s for each of three nodes.
    await new Promise((resolve) => setTimeout(resolve, 1_500));
    child.kill('SIGUSR2');
    await eventually('it has ended', () => hasEnded(child));
    assert.equal(child.exitCode, 0);
  });
});
