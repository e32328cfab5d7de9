import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Clock } from '../../../../src/base/clock.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { FailurePolicy } from '../../../../src/base/vocabulary/limit-options.ts';
import { NotExecutedError } from '../../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { ExactCounters } from '../../../../src/extensions/envoy/counting/exact-counters.ts';
import type { HitCounter, Hits } from '../../../../src/extensions/envoy/counting/hit-counters.ts';
import { HitCounters } from '../../../../src/extensions/envoy/counting/hit-counters.ts';
import type { PrimaryAddress } from '../../../../src/redis/connections/redis-connection.ts';
import type { ScriptRunner } from '../../../../src/redis/lua-script.ts';
import { CounterMemory } from '../../../../src/sharing/counter-map.ts';
import type { TestGateway } from '../../../support/instances/redis-strategies.ts';
import { startRedisStrategy } from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { ENDLESS_MS } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { letTimePass } from '../../../support/time/let-time-pass.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';
import { StoppableClock } from '../../../support/time/stoppable-clock.ts';

/** What Envoy sends by default. */
const ENVOY_MS = 20;
const DAY_MS = 86_400_000;
/** Counters wait for Redis only twice as long as it usually takes, whatever the timeout is. */
const realClock = new StoppableClock();
let names = 0;

/** One unit of 10, on a new counter. */
function hitsOf(options: Partial<Hits> = {}): Hits {
  const flags = { isRefund: false, isForced: false, shadow: false };
  return {
    counter: `test_key_${++names}_`,
    limit: 10,
    windowMs: ENDLESS_MS,
    units: 1,
    ...flags,
    ...options,
  };
}

interface Settings {
  readonly onFailure?: FailurePolicy;
  readonly keyPrefix?: string;
}

type Source = Pick<TestGateway, 'connection' | 'strategy'>;

function optionsFor({ connection, strategy }: Source, clock: Clock = realClock) {
  return {
    ...{
      clock,
      runner: connection,
      strategy,
      telemetry: silentTelemetry,
      timeoutMs: 50,
      liveProcesses: () => 1,
    },
    ...{ logger: silentLogger, maxKeys: 1_000, memory: new CounterMemory(1_000_000) },
  };
}

const SETTINGS = { onFailure: 'local', keyPrefix: undefined } as const;

interface Instance extends AsyncDisposable {
  readonly compatible: HitCounters;
  readonly exact: HitCounters;
}

async function instanceOn(
  where: Parameters<typeof startRedisStrategy>[0],
  settings: Settings = {},
  live = 1,
): Promise<Instance> {
  const gateway = await startRedisStrategy(where, { clock: realClock, timeoutMs: PATIENCE_MS });
  const options = { ...optionsFor(gateway), liveProcesses: () => live };
  const compatible = new HitCounters({ ...SETTINGS, ...settings }, options);
  const exact = new ExactCounters({ ...SETTINGS, ...settings }, options);
  const dispose = async (): Promise<void> => {
    compatible.close();
    exact.close();
    await gateway[Symbol.asyncDispose]();
  };
  return { compatible, exact, [Symbol.asyncDispose]: dispose };
}

function addressOf({ port }: Redis): PrimaryAddress {
  return { host: '127.0.0.1', port, database: 0 };
}

async function countOf(counters: HitCounter, ...hits: readonly Hits[]): Promise<readonly number[]> {
  const counted = await realClock.whileStopped(() => counters.add(hits));
  return counted.map(({ count }) => count);
}

function keyOf({ counter, windowMs }: Hits): string {
  return `${counter}${(Math.floor(systemClock.now() / windowMs) * windowMs) / 1_000}`;
}

describe('counters of envoyproxy/ratelimit', () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(async () => {
    await redis.stop();
  });

  it('have its keys, and expire up to 5 minutes after their window', async () => {
    await using instance = await instanceOn(addressOf(redis), { keyPrefix: 'compare_' });
    const hits = hitsOf({ counter: 'café_key_', windowMs: 60_000, units: 3 });
    const startedAt = systemClock.monotonic();
    const [counted] = await realClock.whileStopped(() => instance.compatible.add([hits]));
    assert.equal(counted?.count, 3);
    assert.ok((counted?.resetMs ?? 0) > 0 && (counted?.resetMs ?? 0) <= 60_000);
    const [key = ''] = (await redis.cli('KEYS', 'compare_*')).split('\n');
    assert.match(key, /^compare_café_key_\d+$/);
    const lifetime = Number(await redis.cli('TTL', key));
    const elapsedSeconds = Math.ceil((systemClock.monotonic() - startedAt) / 1_000);
    assert.ok(lifetime >= 60 - elapsedSeconds && lifetime < 360, `expires in ${lifetime} s`);
  });

  it('count what other programs add, above the limit, too', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const hits = hitsOf();
    assert.deepEqual(await countOf(instance.compatible, hits, hits), [1, 2]);
    await redis.cli('INCRBY', keyOf(hits), '10');
    assert.deepEqual(await countOf(instance.compatible, { ...hits, units: 0 }), [12]);
    await redis.cli('DEL', keyOf(hits));
    assert.deepEqual(await countOf(instance.compatible, hits), [1]);
    assert.notEqual(await redis.cli('TTL', keyOf(hits)), '-1');
  });

  it('return refunds, but never become negative', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const hits = hitsOf({ units: 3 });
    assert.deepEqual(await countOf(instance.compatible, { ...hits, isRefund: true }), [0]);
    assert.equal(await redis.cli('EXISTS', keyOf(hits)), '0');
    assert.deepEqual(
      await countOf(instance.compatible, hits, { ...hits, units: 2, isRefund: true }),
      [3, 1],
    );
    assert.deepEqual(await countOf(instance.compatible, { ...hits, isRefund: true }), [0]);
  });

  it('are sent in parts, to avoid blocking Redis', async () => {
    const parts: number[] = [];
    const run: ScriptRunner['run'] = async (_script, keys) => {
      parts.push(keys.length);
      return keys.map(() => 1);
    };
    const counters = new HitCounters(SETTINGS, optionsFor(sourceWith(run)));
    await counters.add(Array.from({ length: 1_000 }, () => hitsOf()));
    assert.deepEqual(parts, [256, 256, 256, 232]);
    counters.close();
  });

  it('report common errors, so that connections to a former primary are replaced', async () => {
    await using own = await startRedis();
    await using gateway = await startRedisStrategy(addressOf(own), {
      clock: realClock,
      timeoutMs: PATIENCE_MS,
    });
    const errors: string[] = [];
    const telemetry = {
      ...silentTelemetry,
      storeError: (kind: string): void => void errors.push(kind),
    };
    const counters = new HitCounters(SETTINGS, { ...optionsFor(gateway), telemetry });
    const hits = hitsOf();
    assert.deepEqual(await countOf(counters, hits), [1]);
    await own.cli('REPLICAOF', '127.0.0.1', '1');
    assert.deepEqual(await countOf(counters, hits), [2]);
    counters.close();
    assert.equal(errors[0], 'reply');
  });

  it('do not change if another key of the same call is unusable', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const [good, bad] = [hitsOf(), hitsOf()];
    await redis.cli('SET', keyOf(bad), 'text');
    for (let n = 1; n <= 5; n++) {
      assert.deepEqual(await countOf(instance.compatible, good, bad, good), [2 * n - 1, n, 2 * n]);
      await letTimePass(110);
    }
  });

  it('are in a Redis Cluster, too', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using instance = await instanceOn(cluster.addresses);
    const hits = ['a', 'b', 'é', '{x', '{日}', 'c'].map((name) =>
      hitsOf({ counter: `test_${name}_` }),
    );
    assert.deepEqual(
      await countOf(instance.compatible, ...hits, ...hits),
      [1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2],
    );
  });
});

describe('counters of envoyproxy/ratelimit without Redis', () => {
  it('continue with the last counts, and send their units afterwards', async () => {
    await using redis = await startRedis({
      args: ['--appendonly', 'yes', '--appendfsync', 'always'],
    });
    await using instance = await instanceOn(addressOf(redis), {}, 2);
    const hits = hitsOf();
    await countOf(instance.compatible, { ...hits, units: 7 });
    await redis.kill9();
    // Without Redis, each unit counts for both instances.
    await eventually(
      'the connection is closed',
      async () => (await countOf(instance.compatible, hitsOf()))[0] === 2,
    );
    assert.deepEqual(await countOf(instance.compatible, hits, hits), [9, 11]);
    await redis.restart();
    await eventually(
      'Redis has all units',
      async () => (await redis.cli('GET', keyOf(hits))) === '9',
    );
  });

  it('do not keep the units of evicted counters', async () => {
    const clock = new VirtualClock();
    let sent = 0;
    const run: ScriptRunner['run'] = (_script, keys) => {
      sent += keys.length;
      return Promise.reject(new NotExecutedError('SLUICE_STORE_CONNECTION', 'closed'));
    };
    const counters = new HitCounters(SETTINGS, {
      ...optionsFor(sourceWith(run), clock),
      maxKeys: 10,
    });
    const pass = async (ms: number): Promise<void> => {
      clock.advance(ms);
      await new Promise(setImmediate);
    };
    const pending = counters.add(Array.from({ length: 100 }, () => hitsOf()));
    await pass(1);
    await pending;
    await pass(100);
    counters.close();
    assert.equal(sent, 100 + 10);
  });

  for (const [onFailure, count] of [
    ['allow', 0],
    ['deny', 12],
    ['local', 8],
  ] as const) {
    it(`apply onFailure: ${onFailure}, with the units of each instance`, async () => {
      const run = (): Promise<never> =>
        Promise.reject(new NotExecutedError('SLUICE_STORE_CONNECTION', 'closed'));
      const options = { ...optionsFor(sourceWith(run)), liveProcesses: () => 4 };
      const counters = new HitCounters({ ...SETTINGS, onFailure }, options);
      const [counted] = await counters.add([hitsOf({ units: 2 })]);
      assert.equal(counted?.count, count);
      counters.close();
    });
  }
});

/** A Redis that only runs scripts. */
function sourceWith(run: ScriptRunner['run']): Source {
  const connection = {
    ...{ run, slotOf: () => 0, nodeOf: () => 'node', onReconnect: () => {} },
    ...{ together: (send: () => void) => send(), start: async () => {}, close: () => {} },
  };
  return { connection, strategy: undefined as never };
}

describe('the time that counters wait for Redis', () => {
  /** Who decides, and after how many milliseconds, for several requests in a row. */
  async function decisions(
    delayMs: number,
    count: number,
  ): Promise<readonly (readonly [string, number])[]> {
    const clock = new VirtualClock();
    const run: ScriptRunner['run'] = (_script, keys) =>
      new Promise((resolve) => void clock.after(delayMs, () => resolve(keys.map(() => 7))));
    const counters = new HitCounters(SETTINGS, optionsFor(sourceWith(run), clock));
    const seen: (readonly [string, number])[] = [];
    for (let i = 0; i < count; i++) {
      const sentAt = clock.monotonic();
      const pending = counters.add([hitsOf()], ENVOY_MS).then(([counted]) => {
        seen.push([counted?.count === 7 ? 'redis' : 'local', clock.monotonic() - sentAt]);
      });
      for (let ms = 0; ms < 30; ms++) {
        clock.advance(1);
        await new Promise(setImmediate);
      }
      await pending;
    }
    counters.close();
    return seen;
  }

  it('is at most three quarters of what Envoy waits, if Redis hangs', async () => {
    assert.deepEqual(await decisions(60_000, 1), [['local', 15]]);
  });

  it('is longer if Redis is usually slower', async () => {
    assert.deepEqual(await decisions(12, 3), [
      ['redis', 12],
      ['redis', 12],
      ['redis', 12],
    ]);
  });
});

describe('exact counters', () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(async () => {
    await redis.stop();
  });

  it('charge nothing if one limit denies the request', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const [day, endless, tight] = [
      hitsOf({ windowMs: DAY_MS }),
      hitsOf(),
      hitsOf({ windowMs: DAY_MS, limit: 1 }),
    ];
    assert.deepEqual(await countOf(instance.exact, day, endless, tight), [1, 1, 1]);
    for (let i = 0; i < 3; i++)
      assert.equal((await countOf(instance.exact, day, endless, tight))[2], 2);
    const full = { ...endless, units: 10 };
    assert.deepEqual((await countOf(instance.exact, day, full))[1], 11);
    await eventually('all is refunded', async () => {
      const checks = [day, endless].map((hits) => ({ ...hits, units: 0 }));
      assert.deepEqual(await countOf(instance.exact, ...checks), [1, 1]);
      return true;
    });
  });

  it('are separate for each key prefix', async () => {
    await using staging = await instanceOn(addressOf(redis), { keyPrefix: 'staging_' });
    await using production = await instanceOn(addressOf(redis), { keyPrefix: 'production_' });
    const hits = hitsOf({ windowMs: DAY_MS });
    assert.deepEqual(await countOf(staging.exact, hits), [1]);
    assert.deepEqual(await countOf(production.exact, hits), [1]);
    assert.deepEqual(await countOf(staging.exact, hits), [2]);
  });

  it('charge own costs above the limit, and return refunds', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const own = hitsOf({ windowMs: DAY_MS, isForced: true });
    // Own costs are charged after the answer.
    const counts = (count: number): Promise<unknown> =>
      eventually(`${count} units are charged`, async () => {
        return (await countOf(instance.exact, { ...own, units: 0 }))[0] === count;
      });
    assert.deepEqual(await countOf(instance.exact, { ...own, units: 9 }), [9]);
    await counts(9);
    assert.deepEqual(await countOf(instance.exact, { ...own, units: 5 }), [14]);
    await counts(11);
    assert.deepEqual(await countOf(instance.exact, { ...own, units: 5 }), [15]);
    await countOf(instance.exact, { ...own, units: 12, isForced: false, isRefund: true });
    await counts(7);
  });

  it('keep the counters of envoyproxy/ratelimit for windows longer than a day', async () => {
    await using instance = await instanceOn(addressOf(redis));
    const hits = hitsOf();
    await countOf(instance.compatible, { ...hits, units: 4 });
    assert.deepEqual(await countOf(instance.exact, hits), [5]);
  });
});
