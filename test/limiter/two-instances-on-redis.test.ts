/** The limiter together with the Redis strategy and a real Redis. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { LimitConfig } from '../../src/config/config.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import type { CompiledLimits } from '../../src/limiter/limiter.ts';
import { createLimiter } from '../../src/limiter/limiter.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import type { Strategy } from '../../src/sharing/strategy.ts';
import { concurrency, facts, field, limit } from '../support/instances/limiter.ts';
import type { TestGateway } from '../support/instances/redis-strategies.ts';
import { startRedisStrategy } from '../support/instances/redis-strategies.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { ENDLESS_MS } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';
import { VirtualClockForSockets } from '../support/time/virtual-clock-for-sockets.ts';

const TIMEOUT_MS = 500;

describe('with a real Redis', () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(() => redis.stop());

  function connect(timeoutMs: number, clock: Clock = systemClock): Promise<TestGateway> {
    const address = { host: '127.0.0.1', port: redis.port, database: 0 };
    return startRedisStrategy(address, { clock, timeoutMs, instances: 2 });
  }

  function compile({ strategy }: TestGateway, ...limits: LimitConfig[]): CompiledLimits {
    const local = new LocalStrategy({
      clock: systemClock,
      maxKeys: 1_000,
      telemetry: silentTelemetry,
    });
    const limiter = createLimiter({
      clock: systemClock,
      telemetry: silentTelemetry,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
      strategies: new Map<SharingName, Strategy>([
        ['local', local],
        ['redis', strategy],
      ]),
      headers: 'draft',
    });
    return limiter.compile(limits);
  }

  it('two instances with two strategies allow exactly the limit, and refund denials', async () => {
    await using gateway = await connect(PATIENCE_MS);
    const own = limit({
      name: 'own',
      algorithm: 'fixed-window',
      rates: [{ count: 400, windowMs: ENDLESS_MS }],
    });
    const shared = limit({
      name: 'shared',
      sharing: 'redis',
      rates: [{ count: 100, windowMs: ENDLESS_MS }],
    });
    const held = concurrency({ name: 'held', sharing: 'redis', max: 1_000 });
    const instances = [compile(gateway, own, shared, held), compile(gateway, own, shared, held)];
    const outcomes = await Promise.all(
      instances.flatMap((compiled) => {
        const set = compiled.set([{ name: 'own' }, { name: 'shared' }, { name: 'held' }]);
        return Array.from({ length: 200 }, async () => set.decide(facts()));
      }),
    );
    const passed = outcomes.filter((outcome) => outcome.response === undefined);
    assert.equal(passed.length, 100);
    let taken = 0;
    for (const { keys } of instances)
      taken += 400 - ((await keys.peek('own', '192.0.2.1'))?.[0]?.remaining ?? 0);
    assert.equal(taken, 100);
    const keys = instances[0]?.keys;
    assert.equal((await keys?.peek('held', '192.0.2.1'))?.[0]?.remaining, 900);
    for (const outcome of passed) outcome.charges?.settle();
    await eventually(
      'all requests in flight released',
      async () => (await keys?.peek('held', '192.0.2.1'))?.[0]?.present === false,
    );
  });

  it('a frozen Redis is replaced within its timeout, and used again when it responds', async () => {
    const clock = new VirtualClockForSockets(systemClock.now());
    await using gateway = await connect(TIMEOUT_MS, clock);
    const compiled = compile(
      gateway,
      limit({ name: 'frozen', sharing: 'redis', rates: [{ count: 10, windowMs: ENDLESS_MS }] }),
    );
    const set = compiled.set([{ name: 'frozen' }]);
    redis.freeze();
    try {
      const outcomes: RequestDecision[] = [];
      for (let i = 0; i < 20; i++) {
        void Promise.resolve(set.decide(facts())).then((outcome) => outcomes.push(outcome));
      }
      await nextIteration();
      clock.advance(TIMEOUT_MS);
      await nextIteration();
      assert.equal(outcomes.length, 20);
      assert.equal(outcomes.filter((outcome) => outcome.response === undefined).length, 5);
    } finally {
      redis.thaw();
    }
    // A new key each time, because the fallback’s counter might still have units.
    let requests = 0;
    await eventually('Redis decides again', async () => {
      requests += 1;
      clock.advance(100);
      const { headers } = await set.decide(facts({ ip: `198.51.100.${requests % 256}` }));
      return field(headers, 'RateLimit')?.startsWith('"frozen";a=9;') === true;
    });
  });
});
