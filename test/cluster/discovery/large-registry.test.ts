/** Discovery through Redis stays bounded in calls and bytes, however large the fleet is. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RegistryStore } from '../../../src/cluster/discovery/registry-discovery.ts';
import { RegistryDiscovery } from '../../../src/cluster/discovery/registry-discovery.ts';
import { systemClock } from '../../../src/core/clock.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { seededRandom } from '../../../src/core/random.ts';
import { VirtualClock } from '../../../src/core/virtual-clock.ts';
import { PeerRegistry } from '../../../src/sharing/redis/peer-registry.ts';
import { RedisConnection } from '../../../src/sharing/redis/redis-connection.ts';
import { redisKeys } from '../../../src/sharing/redis/redis-keys.ts';
import { eventually } from '../../support/eventually.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/redis.ts';

const keys = redisKeys('team');
const LONG_LEASE_MS = 600_000;
const addressesOf = (count: number) => Array.from({ length: count }, (_, i) => `peer-${i}:7946`);

/** Starts a Redis in which `count` peers are registered. */
async function redisWith(count: number) {
  const redis = await startRedis();
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port: redis.port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: 20_000,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  const others = new PeerRegistry(connection, keys);
  await Promise.all(addressesOf(count).map((address) => others.beat(address, LONG_LEASE_MS)));

  const sentBytes = async () =>
    Number(/total_net_output_bytes:(\d+)/.exec(await redis.cli('INFO', 'stats'))?.[1]);
  return {
    redis,
    others,
    registry: new PeerRegistry(connection, keys),
    /** Returns the average size of the reply to `call`. */
    async bytesPerCall(call: () => Promise<unknown>): Promise<number> {
      const calls = 100;
      const before = await sentBytes();
      for (let i = 0; i < calls; i++) await call();
      return ((await sentBytes()) - before) / calls;
    },
    async [Symbol.asyncDispose]() {
      connection.close();
      await redis.stop();
    },
  };
}

describe('the registry in Redis', { timeout: 120_000 }, () => {
  it('sends a complete list only after a change', async () => {
    await using fleet = await redisWith(400);
    const { registry, others, redis } = fleet;
    const listed = async () => (await registry.beat('me:1', LONG_LEASE_MS)).addresses.length;
    assert.equal(await listed(), 401);
    assert.ok((await fleet.bytesPerCall(listed)) < 150);
    assert.equal(await listed(), 401);

    await others.leave('peer-0:7946');
    await others.beat('new:1', LONG_LEASE_MS);
    const { addresses } = await registry.beat('me:1', LONG_LEASE_MS);
    assert.ok(addresses.includes('new:1') && !addresses.includes('peer-0:7946'));

    await others.beat('new:1', 1);
    await eventually('the lease has expired', async () => (await listed()) === 400);
    assert.ok(Number(await redis.cli('PTTL', keys.peers)) > LONG_LEASE_MS, 'the others stay');

    await redis.cli('FLUSHALL');
    assert.equal(await listed(), 1);
  });

  it('sends a sample of a large fleet, and says which addresses are not registered', async () => {
    await using fleet = await redisWith(3_000);
    const beat = () => fleet.registry.beat('me:1', 5_000, ['peer-7:7946', 'gone:1']);
    const { addresses, sample } = await beat();
    assert.equal(addresses.length, 16);
    assert.deepEqual(sample, { registered: 3_001, unregistered: ['gone:1'] });
    assert.ok((await fleet.bytesPerCall(beat)) < 600);
  });
});

describe('discovery in a large fleet', () => {
  /** Starts an instance whose store lists `fleet.registered`, by the rules of Redis. */
  async function discoverAmong(count: number) {
    const clock = new VirtualClock();
    const random = seededRandom(1);
    const fleet = { registered: addressesOf(count), hasLostData: false };
    const beats: { at: number; leaseMs: number }[] = [];
    const store: RegistryStore = {
      beat: async (_address, leaseMs, toVerify = []) => {
        beats.push({ at: clock.monotonic(), leaseMs });
        const { registered, hasLostData: joined } = fleet;
        fleet.hasLostData = false;
        if (registered.length <= 500) return { addresses: registered, joined };

        const first = random.below(registered.length - 16);
        const unregistered = toVerify.filter((address) => !registered.includes(address));
        const sample = { registered: registered.length, unregistered };
        return { addresses: registered.slice(first, first + 16), joined, sample };
      },
      leave: async () => {},
    };

    const options = { source: 'redis', store, address: 'me:1', clock, random };
    const discovery = new RegistryDiscovery({ ...options, logger: silentLogger });
    let found: readonly string[] = [];
    await discovery.start((addresses) => {
      found = addresses;
    });
    const pass = async (seconds: number) => {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1_000);
        await new Promise(setImmediate);
      }
    };
    return { discovery, fleet, beats, pass, found: () => found };
  }

  for (const size of [500, 501, 2_000, 10_000]) {
    it(`makes about 500 calls per second with ${size} instances, within each lease`, async () => {
      const { beats, pass, found, discovery } = await discoverAmong(size);
      await pass(4_000);
      assert.ok((beats.length / 4_000) * size < 550, `${beats.length} calls`);
      beats.reduce((previous, beat) => {
        assert.ok(beat.at < previous.at + previous.leaseMs);
        return beat;
      });
      assert.equal(found().length, 500);
      assert.equal(discovery.sampledFrom, size > 500 ? size : undefined);
    });
  }

  it('removes only addresses that are not registered, when it changes to samples', async () => {
    const { fleet, pass, found } = await discoverAmong(400);
    const [stopped = '', ...running] = found();
    fleet.registered = addressesOf(2_000).filter((address) => address !== stopped);
    await pass(300);
    assert.ok(!found().includes(stopped));
    assert.ok(running.every((address) => found().includes(address)));
  });

  it('keeps its addresses and its interval for a long lease after a loss of data', async () => {
    const { fleet, beats, pass, found } = await discoverAmong(10_000);
    await pass(200);
    const known = found();
    const beatsBefore = beats.length;

    fleet.registered = [];
    fleet.hasLostData = true;
    await pass(90);
    assert.deepEqual(found(), known);
    assert.ok(beats.length - beatsBefore < 10);
  });
});
