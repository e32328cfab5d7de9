/**
 * The counters of Envoy's service send the units that Redis has missed. Redis is real, but the
 * counters run on a virtual clock, so each test decides when a sweep starts or a deadline passes.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { silentLogger } from '../../../../src/base/logger.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { HitCounters } from '../../../../src/extensions/envoy/counting/hit-counters.ts';
import type { ScriptRunner } from '../../../../src/redis/lua-script.ts';
import { CounterMemory } from '../../../../src/sharing/counter-map.ts';
import type { TestGateway } from '../../../support/instances/redis-strategies.ts';
import { startRedisStrategy } from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRelay } from '../../../support/stand-ins/relay.ts';
import { ENDLESS_MS } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';

const SWEEP_MS = 100;
const PAGE_SIZE = 256;
const UNITS = 3;
const COUNT_COUNTERS = "return #redis.call('KEYS', 'test_*')";

/** The counters of one instance, and the work that they give to Redis. */
class Instance implements AsyncDisposable {
  /** The number of counters in calls that have not ended, by node. */
  readonly unanswered = new Map<string | undefined, number>();
  /** The most counters that one node had to answer at the same time, since {@link missUnits}. */
  mostUnanswered = 0;
  sentCalls = 0;
  readonly #clock = new VirtualClock();
  readonly #gateway: TestGateway;
  readonly #counters: HitCounters;
  readonly #size: number;

  /** @param size the number of counters */
  constructor(gateway: TestGateway, size: number) {
    const { connection, strategy } = gateway;
    const runner: ScriptRunner = {
      slotOf: (key) => connection.slotOf(key),
      nodeOf: (slot) => connection.nodeOf(slot),
      onReconnect: () => {},
      together: (send) => connection.together(send),
      run: (script, keys, args) => this.#watch(keys, connection.run(script, keys, args)),
    };
    this.#gateway = gateway;
    this.#size = size;
    this.#counters = new HitCounters(
      { onFailure: 'local', keyPrefix: undefined },
      {
        clock: this.#clock,
        runner,
        strategy,
        telemetry: silentTelemetry,
        logger: silentLogger,
        timeoutMs: 50,
        liveProcesses: () => 1,
        maxKeys: size,
        memory: new CounterMemory(100_000_000),
      },
    );
  }

  get isIdle(): boolean {
    return this.unanswered.values().every((count) => count === 0);
  }

  /** Adds units to each counter, and returns the counts. Zero units only read them. */
  async add(units: number): Promise<number[]> {
    const flags = { isRefund: false, isForced: false, shadow: false };
    const hits = Array.from({ length: this.#size }, (_, i) => {
      return { counter: `test_${i}_`, limit: 10, windowMs: ENDLESS_MS, units, ...flags };
    });
    const counted = this.#counters.add(hits);
    this.#clock.advance(0);
    return (await counted).map(({ count }) => count);
  }

  /** Fills the memory of the nodes, so that they refuse the units of each counter. */
  async missUnits(nodes: readonly Redis[]): Promise<void> {
    for (const node of nodes) await node.cli('CONFIG', 'SET', 'maxmemory', '1');
    await this.add(UNITS);
    this.mostUnanswered = 0;
  }

  async sweep(times = 1): Promise<void> {
    for (let i = 0; i < times; i++) {
      this.#clock.advance(SWEEP_MS);
      await nextIteration();
    }
  }

  /** Sweeps until the nodes together have this many counters. */
  async sweepUntilStored(nodes: readonly Redis[], expected = this.#size): Promise<void> {
    await eventually(`${expected} counters are stored`, async () => {
      await this.sweep();
      let stored = 0;
      for (const node of nodes) stored += Number(await node.cli('EVAL', COUNT_COUNTERS, '0'));
      return stored === expected;
    });
  }

  close(): void {
    this.#counters.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
    await this.#gateway[Symbol.asyncDispose]();
  }

  #watch(keys: readonly string[], reply: Promise<unknown>): Promise<unknown> {
    const { connection } = this.#gateway;
    const node = connection.nodeOf(connection.slotOf(keys[0] ?? ''));
    const change = (by: number): void => {
      const count = (this.unanswered.get(node) ?? 0) + by;
      this.unanswered.set(node, count);
      this.mostUnanswered = Math.max(this.mostUnanswered, count);
    };
    this.sentCalls += 1;
    change(keys.length);
    return reply.finally(() => change(-keys.length));
  }
}

async function startInstance(
  where: Parameters<typeof startRedisStrategy>[0],
  size: number,
): Promise<Instance> {
  return new Instance(await startRedisStrategy(where, { timeoutMs: PATIENCE_MS }), size);
}

function addressOf({ port }: { readonly port: number }) {
  return { host: '127.0.0.1', port, database: 0 };
}

async function acceptUnits(nodes: readonly Redis[]): Promise<void> {
  for (const node of nodes) await node.cli('CONFIG', 'SET', 'maxmemory', '0');
}

describe('the units that Redis has missed', () => {
  it('are sent one page at a time, however long a reply takes, and count once', async () => {
    await using redis = await startRedis();
    await using instance = await startInstance(addressOf(redis), 5_000);
    await instance.missUnits([redis]);
    await acceptUnits([redis]);

    redis.freeze();
    await instance.sweep(10);
    redis.thaw();
    await instance.sweepUntilStored([redis]);

    assert.equal(instance.mostUnanswered, PAGE_SIZE);
    assert.deepEqual(new Set(await instance.add(0)), new Set([UNITS]));
  });

  it('reach the other nodes of a cluster while one node hangs', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const [hung, ...healthy] = cluster.nodes;
    assert.ok(hung);
    // The hung node has more counters than one sweep examines.
    const size = 7_000;
    await using instance = await startInstance(cluster.addresses, size);
    await instance.add(0);
    const ofHungNode = Number(await hung.cli('EVAL', COUNT_COUNTERS, '0'));
    await cluster.onPrimaries('FLUSHALL');
    await instance.missUnits(cluster.nodes);
    await acceptUnits(cluster.nodes);

    hung.freeze();
    await instance.sweepUntilStored(healthy, size - ofHungNode);
    hung.thaw();
    await instance.sweepUntilStored(cluster.nodes);

    assert.equal(instance.mostUnanswered, PAGE_SIZE);
    assert.deepEqual(new Set(await instance.add(0)), new Set([UNITS]));
  });

  it('need only one sweep for several pages', async () => {
    await using redis = await startRedis();
    await using instance = await startInstance(addressOf(redis), 2_000);
    await instance.missUnits([redis]);
    await acceptUnits([redis]);

    await instance.sweep();
    await eventually('all calls have ended', () => instance.isIdle);
    assert.equal(await redis.cli('EVAL', COUNT_COUNTERS, '0'), '2000');
  });

  it('are kept if Redis refuses them after a long time', async () => {
    await using redis = await startRedis();
    await using instance = await startInstance(addressOf(redis), 10);
    await instance.missUnits([redis]);

    redis.freeze();
    await instance.sweep(10);
    redis.thaw();
    await eventually('Redis has refused the units', () => instance.isIdle);
    await acceptUnits([redis]);

    assert.deepEqual(new Set(await instance.add(0)), new Set([UNITS]));
  });

  it('count in the decisions of the instance while Redis has not answered', async () => {
    await using redis = await startRedis();
    await using instance = await startInstance(addressOf(redis), 1);
    await instance.missUnits([redis]);

    redis.freeze();
    await instance.sweep();
    const counts = instance.add(1);
    await instance.sweep(2);
    assert.deepEqual(await counts, [UNITS + 1]);
  });

  it('stay unsent after the counters are closed', async () => {
    await using redis = await startRedis();
    await using instance = await startInstance(addressOf(redis), 1_000);
    await instance.missUnits([redis]);
    await acceptUnits([redis]);

    redis.freeze();
    await instance.sweep(2);
    instance.close();
    redis.thaw();
    await eventually('all calls have ended', () => instance.isIdle);
    assert.equal(await redis.cli('EVAL', COUNT_COUNTERS, '0'), String(PAGE_SIZE));
  });

  for (const sender of ['a sweep', 'a request']) {
    it(`are not repeated if the connection ends after ${sender} has sent them`, async () => {
      await using redis = await startRedis();
      await using relay = await startRelay(redis.port);
      await using instance = await startInstance(addressOf(relay), 1);
      await instance.missUnits([redis]);

      relay.cut();
      if (sender === 'a sweep') await instance.sweep();
      else void instance.add(1);
      const { sentCalls } = instance;
      relay.restore();
      await eventually('the call has failed', () => instance.isIdle);

      await instance.sweep(2);
      assert.equal(instance.sentCalls, sentCalls);
    });
  }
});
