/** The remote strategy with a real Redis. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import type { Check, Decision, Reservation } from '../../../src/sharing/strategy.ts';
import { TIME_KEY, virtualScripts } from '../../support/algorithms/virtual-scripts.ts';
import {
  check,
  strategyConformance,
  WINDOWED_POLICIES,
} from '../../support/conformance/strategy.ts';
import type { StrategyOptions, TestGateway } from '../../support/instances/redis-strategies.ts';
import {
  forever,
  redisKey,
  reserveIn,
  startRedisStrategy,
} from '../../support/instances/redis-strategies.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const PERMIT: Policy = { algorithm: 'concurrency', limit: 1, permitTtlMs: 60_000 };

function instanceOn({ port }: Redis, options: StrategyOptions = {}): Promise<TestGateway> {
  return startRedisStrategy(
    { host: '127.0.0.1', port, database: 0 },
    { timeoutMs: PATIENCE_MS, ...options },
  );
}

strategyConformance(
  'redis',
  async () => {
    const redis = await startRedis();
    const { strategy, connection } = await instanceOn(redis);
    const other = await instanceOn(redis);
    await other.strategy.start();
    return {
      strategy,
      other: other.strategy,
      settlesLater: true,
      close: async () => {
        await other.strategy.close();
        other.connection.close();
        connection.close();
        await redis.stop();
      },
    };
  },
  { twoInstances: true },
);

describe('the redis strategy', { concurrency: false }, () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(async () => {
    await redis.stop();
  });

  it('sends all checks of one iteration of the event loop in one script call', async () => {
    await using instance = await instanceOn(redis);
    const c = check(forever(100));
    await Promise.all(
      Array.from({ length: 40 }, () => reserveIn(instance, c, check(forever(100)))),
    );
    assert.deepEqual(instance.batches, [80]);
  });

  it('splits large batches into several calls, to avoid blocking Redis', async () => {
    await using instance = await instanceOn(redis);
    const c = check(forever(100));
    const decisions = await Promise.all(
      Array.from({ length: 1_000 }, () => reserveIn(instance, c)),
    );
    assert.equal(decisions.filter(({ allowed }) => allowed).length, 100);
    assert.deepEqual(instance.batches, [256, 256, 256, 232]);
  });

  it('refunds units before the next check', async () => {
    await using instance = await instanceOn(redis);
    await redis.cli('SCRIPT', 'FLUSH');
    const c = check(forever(1));
    for (let i = 0; i < 5; i++) {
      const { allowed, decisions } = await instance.strategy.reserve([c]);
      assert.equal(allowed, true);
      instance.strategy.settle(c, decisions[0] as Decision, 0);
    }
  });

  it('charges an enforced limit even if a shadow limit is used up', async () => {
    await using instance = await instanceOn(redis);
    const enforced = check(forever(5));
    const shadow = check(forever(1), { shadow: true });
    for (const group of [
      [enforced, shadow],
      [shadow, enforced],
    ]) {
      await instance.strategy.reserve(group);
    }
    assert.equal((await instance.strategy.peek(shadow)).remaining, 0);
    assert.equal((await instance.strategy.peek(enforced)).remaining, 3);
  });

  it('continues after SCRIPT FLUSH without losing or repeating a charge', async () => {
    await using instance = await instanceOn(redis);
    const c = check(forever(100));
    for (let i = 0; i < 5; i++) {
      await redis.cli('SCRIPT', 'FLUSH');
      assert.equal((await reserveIn(instance, c)).decisions[0]?.remaining, 99 - i);
    }
  });

  it('overwrites a key with invalid contents', async () => {
    await using instance = await instanceOn(redis);
    for (const [command = '', value = ''] of [
      ['SET', 'text'],
      ['LPUSH', 'a list'],
    ]) {
      const c = check(forever(100));
      await redis.cli(command, redisKey(c.counter), value);
      assert.equal((await reserveIn(instance, c)).decisions[0]?.remaining, 99);
      assert.equal((await reserveIn(instance, c)).decisions[0]?.remaining, 98);
    }
  });

  it('fails in time if Redis is frozen, then at once, and recovers', async () => {
    await using instance = await instanceOn(redis, { timeoutMs: 50 });
    const c = check(forever(100), { onFailure: 'deny' });
    const decide = (): Promise<Reservation> => reserveIn(instance, c);
    await eventually('it counts', decide);
    redis.freeze();
    await eventually('the circuit is open', () =>
      decide().then(
        () => false,
        ({ code }) => code === 'SLUICE_STORE_CIRCUIT_OPEN',
      ),
    );
    const timeouts = instance.errors.get('timeout');
    for (let i = 0; i < 100; i++)
      await assert.rejects(decide(), { code: 'SLUICE_STORE_CIRCUIT_OPEN' });
    assert.equal(instance.errors.get('timeout'), timeouts);
    redis.thaw();
    assert.equal((await eventually('it counts again', decide)).allowed, true);
  });

  it('fails at once if the connection is refused, and connects later', async () => {
    await using gone = await startRedis();
    await gone.kill9();
    await using instance = await instanceOn(gone);
    await assert.rejects(reserveIn(instance, check(forever(1))), { name: 'SluiceError' });
    await gone.restart();
    await eventually('Redis is found', () => reserveIn(instance, check(forever(1))));
  });

  it('detects at startup that Redis is a read-only replica, before the first request', async () => {
    await using replica = await startRedis({ args: ['--replicaof', '127.0.0.1 1'] });
    await using instance = await instanceOn(replica);
    await assert.rejects(reserveIn(instance, check(forever(1))), {
      code: 'SLUICE_STORE_CIRCUIT_OPEN',
    });
  });

  it('joins the recovery of a read-only replica without reconnecting', async () => {
    await using replica = await startRedis({ args: ['--replicaof', '127.0.0.1 1'] });
    await using instance = await instanceOn(replica);
    const keys = [redisKey('recovery')];
    const run = (): Promise<unknown> =>
      instance.connection.run(loadScript('recover'), keys, [4_200, 'restoring']);
    assert.deepEqual(await eventually('it is connected', run), [4_200, 4_200, 1]);
  });

  it('keeps naming a read-only replica as the cause of each failed call', async () => {
    await using replica = await startRedis({ args: ['--replicaof', '127.0.0.1 1'] });
    await using instance = await instanceOn(replica);
    const write = { name: 'write', source: "redis.call('SET', 'k', 1)", sha: '' };
    const run = (): Promise<unknown> => instance.connection.run(write, [], []);
    await eventually('a write is rejected', () =>
      run().then(
        () => false,
        ({ code }) => code === 'SLUICE_STORE_REPLY',
      ),
    );

    // The connection stays until a search has found a server that accepts writes.
    await assert.rejects(run(), { code: 'SLUICE_STORE_REPLY', message: /read-only replica/ });
  });

  it('limits the number of checks that wait for Redis', async () => {
    await using instance = await instanceOn(redis, { timeoutMs: 50 });
    redis.freeze();
    const flood = Array.from({ length: 25_000 }, () => reserveIn(instance, check(forever(1))));
    const codes = new Map<string, number>();
    for (const outcome of await Promise.allSettled(flood)) {
      assert.equal(outcome.status, 'rejected');
      const { code } = outcome.reason as { code: string };
      codes.set(code, (codes.get(code) ?? 0) + 1);
    }
    redis.thaw();
    assert.equal(codes.get('SLUICE_STORE_OVERLOADED'), 5_000);
  });

  it('rejects checks after close', async () => {
    const instance = await instanceOn(redis);
    await instance[Symbol.asyncDispose]();
    await assert.rejects(reserveIn(instance, check(forever(1))), {
      code: 'SLUICE_STORE_CONNECTION',
    });
  });
});

describe('keys in Redis', () => {
  it('expire when they no longer count, even if the instance has crashed', async () => {
    await using redis = await startRedis();
    await using instance = await instanceOn(redis);
    const short: string[] = [];
    for (const policy of [...WINDOWED_POLICIES, PERMIT]) {
      for (const periodMs of [50, 60_000]) {
        const period =
          policy.algorithm === 'concurrency' ? { permitTtlMs: periodMs } : { windowMs: periodMs };
        // Counters of a calendar remain for another minute.
        const end = 'end' in policy ? { end: systemClock.now() + periodMs - 60_000 } : {};
        const c = check({ ...policy, ...period, ...end, limit: 1_000 });
        const since = systemClock.monotonic();
        // A second charge keeps or renews the time to live.
        await reserveIn(instance, c);
        const { decisions } = await reserveIn(instance, c);
        if (periodMs === 50) {
          short.push(redisKey(c.counter));
          continue;
        }
        const leftMs = Number(await redis.cli('PTTL', redisKey(c.counter)));
        const resetMs = decisions[0]?.resetMs ?? Number.NaN;
        // Redis counts whole milliseconds, so one can pass for it in less than a millisecond.
        const passedMs = Math.ceil(systemClock.monotonic() - since);
        assert.ok(leftMs + passedMs >= resetMs, `${policy.algorithm}: ${leftMs} of ${resetMs} ms`);
        assert.ok(leftMs <= 4 * periodMs, `${policy.algorithm}: ${leftMs} ms`);
      }
    }
    instance.connection.close();
    await eventually(
      'those of short periods are gone',
      async () => (await redis.cli('EXISTS', ...short)) === '0',
    );
  });
});

describe('permits', () => {
  let redis: Redis;
  let clock: VirtualClock;
  before(async () => {
    redis = await startRedis();
  });
  after(async () => {
    await redis.stop();
  });
  /** Redis and the instances share a virtual clock. */
  function virtualInstance(): Promise<TestGateway> {
    return instanceOn(redis, { clock, scripts: virtualScripts() });
  }
  async function pass(ms: number): Promise<void> {
    await redis.cli('SET', TIME_KEY, String(clock.now() + ms));
    clock.advance(ms);
  }
  /** Resolves with the decision that has the permit, or with undefined after a denial. */
  async function acquire({ strategy }: TestGateway, c: Check): Promise<Decision | undefined> {
    const reservation = strategy.reserve([c]);
    clock.advance(0);
    const { allowed, decisions } = await reservation;
    return allowed ? decisions[0] : undefined;
  }

  it('are renewed while the request runs, and expire after a crash', async () => {
    clock = new VirtualClock();
    await pass(0);
    await using crashing = await virtualInstance();
    await using other = await virtualInstance();
    const c = check(PERMIT);
    assert.ok(await acquire(crashing, c));
    for (let renewals = 0; renewals < 6; renewals++) {
      await pass(20_000);
      // Responses arrive in order, so the renewal has completed, too.
      await crashing.strategy.peek(c);
      assert.equal(await acquire(other, c), undefined);
    }
    crashing.connection.close();
    await pass(59_999);
    assert.equal(await acquire(other, c), undefined);
    await pass(1);
    assert.ok(await acquire(other, c));
  });

  it('extend the TTL of their key, and never shorten it', async () => {
    const hourMs = 3_600_000;
    await using instance = await instanceOn(redis);
    const { counter } = check(PERMIT);
    const hoursOfKey: number[] = [];
    for (const hours of [1, 3, 2]) {
      const policy: Policy = { algorithm: 'concurrency', limit: 3, permitTtlMs: hours * hourMs };
      await reserveIn(instance, check(policy, { counter }));
      hoursOfKey.push(Math.round(Number(await redis.cli('PTTL', redisKey(counter))) / hourMs));
    }
    assert.deepEqual(hoursOfKey, [1, 3, 3]);
  });

  it('are registered again after Redis has restarted without data', async () => {
    await using own = await startRedis();
    await using instance = await instanceOn(own);
    const c = check({ ...PERMIT, limit: 2 });
    const [a, b] = [await reserveIn(instance, c), await reserveIn(instance, c)].map(
      ({ decisions }) => decisions[0],
    );
    assert.ok(a?.permit !== undefined && b?.permit !== undefined);
    await own.restart();
    const permits = (): Promise<string> => own.cli('ZRANGE', redisKey(c.counter), '0', '-1');
    await eventually(
      'both are registered',
      async () => (await permits()) === `${a.permit}\n${b.permit}`,
    );
    instance.strategy.settle(c, a, 1);
    await eventually('one is released', async () => (await permits()) === b.permit);
  });

  it('are renewed even above the limit, if their lease ended during an outage', async () => {
    clock = new VirtualClock();
    await pass(0);
    await using instance = await virtualInstance();
    const c = check(PERMIT);
    const long = await acquire(instance, c);
    // As if its lease had ended and another request had acquired the permit.
    await redis.cli('DEL', redisKey(c.counter));
    const next = await acquire(instance, c);
    assert.ok(long !== undefined && next !== undefined);
    await pass(20_000);
    instance.strategy.settle(c, next, 1);
    clock.advance(0);
    assert.equal(await acquire(instance, c), undefined);
    assert.equal(await redis.cli('ZRANGE', redisKey(c.counter), '0', '-1'), long.permit);
  });

  it('are released if their check timed out and denied the request', async () => {
    await using instance = await instanceOn(redis, { timeoutMs: 50 });
    const c = check(PERMIT, { onFailure: 'deny' });
    redis.freeze();
    await assert.rejects(reserveIn(instance, c));
    redis.thaw();
    await eventually('another request gets it', async () => (await reserveIn(instance, c)).allowed);
  });
});
