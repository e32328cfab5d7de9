/** What an instance decides without a call to Redis. The shipped scripts run in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { queryObjects } from 'node:v8';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { sleep } from '../../../../src/base/clock.ts';
import { StoreError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { slidingPolicy } from '../../../../src/limiter/bans/ban.ts';
import type { ScriptRunner } from '../../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import { CounterMemory } from '../../../../src/sharing/counter-map.ts';
import { RedisStore } from '../../../../src/sharing/redis/redis-store.ts';
import { Account } from '../../../../src/sharing/remote/accounts/account.ts';
import { RemoteStrategy } from '../../../../src/sharing/remote/remote-strategy.ts';
import type { Check, Decision, Reservation } from '../../../../src/sharing/strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { RedisData } from '../../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const WINDOW: Policy = { algorithm: 'fixed-window', limit: 3, windowMs: MINUTE };

class Fixture {
  /** The start of a minute. */
  readonly clock = new VirtualClock(28_333_334 * MINUTE);
  readonly #data = new RedisData(() => this.clock.now());
  isDown = false;
  /** Time until a reply arrives. */
  delayMs = 0;
  /** Matches the scripts whose calls Redis neither runs nor answers. */
  swallowed: RegExp | undefined;
  /** Matches the scripts whose calls Redis refuses after 20 ms, without running them. */
  refused: RegExp | undefined;
  /** The maximum number of accounts of each instance. */
  maxKeys = 1_000_000;
  /** The memory for the counters of each instance, in bytes. */
  memoryBytes = Number.POSITIVE_INFINITY;
  uncertainCharges = 0;
  /** Names of the called scripts, without probes. */
  readonly calls: string[] = [];
  /** The counters that were reported as missing. */
  readonly missing: string[] = [];

  async start(live = 1, seed = live): Promise<RemoteStrategy> {
    const runner: ScriptRunner = {
      slotOf: () => 0,
      nodeOf: () => 'redis',
      onReconnect: () => {},
      together: (send) => send(),
      run: async (script, keys, args) => {
        if (this.isDown) {
          throw new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');
        }
        if (this.swallowed?.test(script.name) === true) {
          await sleep(this.clock, 1_500);
          throw new StoreError('SLUICE_STORE_CONNECTION', 'redis: the connection was silent');
        }
        if (keys[0]?.includes(':c:') === true) this.calls.push(script.name);
        if (this.refused?.test(script.name) === true) {
          await sleep(this.clock, 20);
          throw new NotExecutedError('SLUICE_STORE_REPLY', 'redis: LOADING');
        }
        const reply = this.#data.run(script, keys, args);
        if (this.delayMs > 0)
          await new Promise<void>((resolve) => this.clock.after(this.delayMs, resolve));
        return reply;
      },
    };
    const strategy = new RemoteStrategy({
      clock: this.clock,
      random: seededRandom(seed),
      sharing: 'redis',
      store: new RedisStore(runner, redisKeys('test')),
      instance: `i${seed}`,
      liveProcesses: () => live,
      timeoutMs: 50,
      maxKeys: this.maxKeys,
      memory: new CounterMemory(this.memoryBytes),
      telemetry: {
        ...silentTelemetry,
        uncertainCharges: (_reason, count) => {
          this.uncertainCharges += count;
        },
      },
      onMissing: (counter) => void this.missing.push(counter),
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    });
    await strategy.start();
    return strategy;
  }

  evictCounters(): void {
    this.#data.delete(':c:');
  }

  async pass(ms: number): Promise<void> {
    // A lone check is sent in a microtask.
    await undefined;
    for (let passed = 0; passed <= ms; passed += 10) {
      this.clock.advance(Math.min(10, ms - passed));
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  async reserve(strategy: RemoteStrategy, ...checks: readonly Check[]): Promise<Reservation> {
    const reservation = strategy.reserve(checks);
    if (reservation instanceof Promise) await this.pass(this.delayMs);
    return reservation;
  }
}

/** A key that has used up its limit. */
async function denied(policy = WINDOW) {
  const fixture = new Fixture();
  const strategy = await fixture.start();
  const c = check(policy);
  await fixture.reserve(strategy, { ...c, cost: policy.limit });
  assert.equal((await fixture.reserve(strategy, c)).allowed, false);
  fixture.calls.length = 0;
  return { fixture, strategy, c };
}

function sync(reservation: Reservation | Promise<Reservation>): Reservation {
  assert.ok(!(reservation instanceof Promise), 'decided in memory');
  return reservation;
}

describe('a key that Redis has denied', () => {
  it('is denied in memory, with the time that is left', async () => {
    const { fixture, strategy, c } = await denied();
    await fixture.pass(400);
    const [decision] = sync(strategy.reserve([c])).decisions;
    assert.deepEqual([decision?.by, decision?.retryAfterMs], ['memory', MINUTE - 400]);
    assert.deepEqual(strategy.knownDenial(c), decision);
    assert.deepEqual(fixture.calls, []);
  });

  it('gets the cached denials of all its rates, so that the longest wait counts', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const rates = [check({ ...WINDOW, windowMs: 1_000 }), check(WINDOW)];
    for (let i = 0; i <= WINDOW.limit; i++) await fixture.reserve(strategy, ...rates);

    const waits = sync(strategy.reserve(rates)).decisions.map((each) => each?.retryAfterMs);
    assert.deepEqual(waits, [1_000, MINUTE]);
  });

  it('is checked again for refunds after 0.5 s, after 1 s, and then every 2 s', async () => {
    const { fixture, strategy, c } = await denied();
    for (let ms = 0; ms < 50_000; ms += 100) {
      await fixture.reserve(strategy, c);
      fixture.clock.advance(100);
    }
    assert.equal(fixture.calls.length, 26);
  });

  it('may use fewer units than were denied', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(WINDOW);
    await fixture.reserve(strategy, c);
    assert.equal((await fixture.reserve(strategy, { ...c, cost: 3 })).allowed, false);
    assert.equal(sync(strategy.reserve([{ ...c, cost: 9 }])).allowed, false);
    assert.equal((await fixture.reserve(strategy, { ...c, cost: 2 })).allowed, true);
  });

  it('is checked again after a reset, a refund, and a reload with another limit', async () => {
    const reset = await denied();
    const done = reset.strategy.reset(reset.c);
    await reset.fixture.pass(10);
    await done;
    await reset.fixture.pass(10);
    assert.equal((await reset.fixture.reserve(reset.strategy, reset.c)).allowed, true);

    const reload = await denied();
    const policy = { ...WINDOW, limit: 9 };
    assert.equal(
      (await reload.fixture.reserve(reload.strategy, { ...reload.c, policy })).allowed,
      true,
    );

    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(WINDOW);
    const large = { ...c, cost: 3 };
    const [decision] = (await fixture.reserve(strategy, large)).decisions;
    assert.ok(decision);
    assert.equal((await fixture.reserve(strategy, c)).allowed, false);
    strategy.settle(large, decision, 1);
    await fixture.pass(10);
    assert.equal((await fixture.reserve(strategy, c)).allowed, true);
  });

  it('ignores a denial that was decided before a reset', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(WINDOW);
    await fixture.reserve(strategy, { ...c, cost: 3 });
    fixture.delayMs = 20;
    const late = strategy.reserve([c]);
    await fixture.pass(10);
    strategy.forget({ counter: c.counter, at: fixture.clock.now() });
    await fixture.pass(20);
    assert.equal((await late).allowed, false);
    assert.equal(strategy.knownDenial(c), undefined);
  });

  it('gets no refund from before a reset, also after a slow reply', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(WINDOW);
    const [decision] = (await fixture.reserve(strategy, { ...c, cost: 2 })).decisions;
    assert.ok(decision);
    await strategy.reset(c);
    fixture.clock.advance(1);
    fixture.delayMs = 40;
    await fixture.reserve(strategy, c);
    strategy.settle({ ...c, cost: 2 }, decision, 0);
    await fixture.pass(10);
    assert.ok(!fixture.calls.includes('settle'));
  });

  it('gets no refund from before a reset, also after the news of an older reset', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(WINDOW);
    const older = { counter: c.counter, at: fixture.clock.now() };
    await fixture.pass(10);
    const [decision] = (await fixture.reserve(strategy, c)).decisions;
    assert.ok(decision);
    await fixture.pass(10);
    await strategy.reset(c);
    await fixture.pass(10);
    await fixture.reserve(strategy, { ...c, cost: 3 });

    strategy.forget(older);
    strategy.settle(c, decision, 0);
    fixture.isDown = true;
    assert.equal((await fixture.reserve(strategy, c)).allowed, false);
  });

  it('charges no other limit, unless it is in shadow mode', async () => {
    const { strategy, c } = await denied();
    const other = check(WINDOW);
    assert.equal(sync(strategy.reserve([other, c])).allowed, false);
    assert.equal((await strategy.peek(other)).remaining, 3);
    const { allowed, decisions } = sync(strategy.reserve([{ ...c, shadow: true }]));
    assert.deepEqual([allowed, decisions[0]?.allowed], [true, false]);
  });
});

describe('a busy key in a month of the calendar', () => {
  const DAY = 86_400_000;
  const LIMIT = 100_000;
  /** Sends 1,000 requests in one second, and returns how many were allowed. */
  async function send(fixture: Fixture, strategy: RemoteStrategy, c: Check): Promise<number> {
    let allowed = 0;
    for (let i = 0; i < 1_000; i++) {
      if ((await fixture.reserve(strategy, c)).allowed) allowed += 1;
      if (i % 10 === 9) await fixture.pass(10);
    }
    assert.ok(fixture.calls.length < 50, 'most requests are decided in memory');
    fixture.calls.length = 0;
    return allowed;
  }

  it('gets back the units that were leased, but not used', async () => {
    const fixture = new Fixture();
    // Expired leases are found up to 50 ms later, here after the end of their bucket.
    fixture.clock.advance(30);
    const strategy = await fixture.start();
    const end = fixture.clock.now() + DAY;
    const c = check(
      { algorithm: 'calendar-window', limit: LIMIT, windowMs: 31 * DAY, end },
      { lease: true },
    );
    // Leases end every quarter of an hour.
    fixture.clock.advance(MINUTE - 1_330);
    const allowed = await send(fixture, strategy, c);
    await fixture.pass(1_000);
    assert.equal((await strategy.peek(c)).remaining, LIMIT - allowed);
  });

  it('cannot use or return them in the next month, even with a slow clock', async () => {
    for (const slowMs of [0, 200]) {
      const fixture = new Fixture();
      const strategy = await fixture.start();
      const end = fixture.clock.now() + MINUTE;
      const month = {
        algorithm: 'calendar-window',
        limit: LIMIT,
        windowMs: 31 * DAY,
        end,
      } as const;
      const c = check(month, { lease: true });
      fixture.clock.advance(MINUTE - 1_000 + slowMs);
      await send(fixture, strategy, c);
      const next = { ...c, policy: { ...month, windowMs: 28 * DAY, end: end + 28 * DAY } };
      const allowed = await send(fixture, strategy, next);
      await fixture.pass(1_000);
      assert.equal((await strategy.peek(next)).remaining, LIMIT - allowed);
    }
  });
});

describe('a check that needs only a part of its cost', () => {
  const TOKENS: Policy = { ...WINDOW, limit: 1_000 };
  const GUESS = { cost: 500, needs: 1 };

  it('is denied in memory whatever it costs, after a denial for the same needs', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(TOKENS);
    await fixture.reserve(strategy, { ...c, cost: 1_000 });
    assert.equal((await fixture.reserve(strategy, { ...c, ...GUESS })).allowed, false);
    for (const cost of [0, 1]) assert.equal(strategy.knownDenial({ ...c, cost })?.by, 'memory');
  });

  it('can use the last units although a lease of this instance holds them', async () => {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(), await fixture.start(2)];
    const c = check(TOKENS, { lease: true });
    const requests = 20;
    for (let i = 0; i < requests; i++) await fixture.reserve(strategy, c);
    const { remaining } = await other.peek(c);
    assert.ok(remaining < 1_000 - requests, 'units are leased');
    await fixture.reserve(other, { ...c, cost: remaining, lease: false });

    const guess = { ...c, ...GUESS };
    assert.equal((await fixture.reserve(strategy, guess)).allowed, true);
    assert.equal((await fixture.reserve(strategy, c)).allowed, false);
  });

  it('gives a lease no units by its refund if the counter stays above the limit', async () => {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(), await fixture.start(2)];
    const c = check(TOKENS, { lease: true });
    for (let i = 0; i < 20; i++) await fixture.reserve(strategy, c);
    const { remaining } = await other.peek(c);
    await fixture.reserve(other, { ...c, cost: remaining, lease: false });
    const guess = { ...c, ...GUESS };
    const [decision] = (await fixture.reserve(strategy, guess)).decisions;
    assert.ok(decision?.allowed);

    strategy.settle(guess, decision, guess.cost - 1);
    assert.equal((await fixture.reserve(strategy, c)).allowed, false);
  });

  it('takes the rest while Redis is down, and Redis gets the corrected charge', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start(2);
    const c = check(TOKENS);
    const guess = { ...c, ...GUESS };
    await fixture.reserve(strategy, { ...c, cost: 900 });

    fixture.isDown = true;
    const [decision] = (await fixture.reserve(strategy, guess)).decisions;
    assert.ok(decision?.allowed);
    assert.equal((await fixture.reserve(strategy, guess)).allowed, false);
    strategy.settle(guess, decision, 10);
    assert.equal((await fixture.reserve(strategy, c)).decisions[0]?.remaining, 39);

    fixture.isDown = false;
    await fixture.pass(10_000);
    assert.equal((await strategy.peek(c)).remaining, 89);
  });

  it('leaves no additional units for an outage after its refund', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check(TOKENS);
    const guess = { ...c, ...GUESS };
    await fixture.reserve(strategy, { ...c, cost: 900 });
    const [decision] = (await fixture.reserve(strategy, guess)).decisions;
    assert.ok(decision?.allowed);
    assert.equal((await fixture.reserve(strategy, guess)).allowed, false);
    strategy.settle(guess, decision, 10);
    await fixture.pass(10);

    fixture.isDown = true;
    assert.equal((await fixture.reserve(strategy, c)).decisions[0]?.remaining, 89);
  });
});

describe('a new instance', () => {
  it('lets Redis decide, even if the first reply was late', async () => {
    const fixture = new Fixture();
    fixture.delayMs = 60;
    const started = fixture.start();
    fixture.delayMs = 0;
    await fixture.pass(60);
    assert.equal((await fixture.reserve(await started, check(WINDOW))).failure, undefined);
  });
});

describe('a check whose reply is late', () => {
  const WIDE: Policy = { ...WINDOW, limit: 100 };

  it('is decided by the deadline of its caller, also after waiting for a lease', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check({ ...WINDOW, limit: 1_000 }, { lease: true });
    await fixture.reserve(strategy, c);
    fixture.swallowed = /^check/;
    for (let i = 0; i < 5; i++) void strategy.reserve([c]);

    const reserved = strategy.reserve([c], fixture.clock.monotonic() + 30);
    await fixture.pass(40);
    assert.equal((await Promise.race([reserved, undefined]))?.decisions[0]?.by, 'local');
  });

  for (const [when, ms] of [
    ['before', 0],
    ['after', 30],
  ] as const) {
    it(`gets back the unused units of a request that ends ${when} the reply`, async () => {
      const fixture = new Fixture();
      const strategy = await fixture.start();
      fixture.delayMs = 70;
      const c = check(WIDE, { cost: 10, onFailure: 'local' });
      const reserved = strategy.reserve([c]);
      await fixture.pass(50);
      const [decision] = (await reserved).decisions;
      assert.equal(decision?.by, 'local');
      fixture.delayMs = 0;
      await fixture.pass(ms);
      strategy.settle(c, decision, 4);
      await fixture.pass(500);
      assert.equal((await strategy.peek(c)).remaining, 96);
    });
  }

  it('gets back all units if it was denied', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    fixture.delayMs = 70;
    const c = check(WIDE, { cost: 10, onFailure: 'deny' });
    const reserved = strategy.reserve([c]);
    await fixture.pass(50);
    assert.equal((await reserved).allowed, false);
    fixture.delayMs = 0;
    await fixture.pass(500);
    assert.equal((await strategy.peek(c)).remaining, 100);
  });
});

describe('while Redis is down', () => {
  for (const limit of [12, 18]) {
    it(`ten instances together allow a limit of ${limit} on average`, async () => {
      const fixture = new Fixture();
      const fleet = await Promise.all(Array.from({ length: 10 }, (_, i) => fixture.start(10, i)));
      const policy = { ...WINDOW, limit };
      const keys = 100;
      fixture.isDown = true;

      // Each instance has a share of one request, may win a second, and must deny the third.
      let allowed = 0;
      for (let key = 0; key < keys; key++) {
        const c = check(policy, { counter: `key-${key}`, onFailure: 'local' });
        for (const strategy of [...fleet, ...fleet, ...fleet]) {
          if ((await fixture.reserve(strategy, c)).allowed) allowed += 1;
        }
      }

      // The seeds are fixed. Over all seeds, the average has a standard deviation of 0.13.
      assert.equal(Math.round(allowed / keys), limit);
    });
  }

  /** The number of requests that an instance allows for a key. */
  async function allowed(fixture: Fixture, strategy: RemoteStrategy, c: Check): Promise<number> {
    let count = 0;
    for (let i = 0; i < c.policy.limit; i++)
      if ((await fixture.reserve(strategy, c)).allowed) count += 1;
    return count;
  }

  it('each instance allows its share of the rest, at least 1 for an unused key', async () => {
    const c = check({ ...WINDOW, limit: 100 });
    const fixture = new Fixture();
    const fleet = [await fixture.start(2), await fixture.start(2)] as const;
    for (const [by, cost] of [
      [0, 20],
      [1, 19],
      [0, 1],
    ] as const) {
      await fixture.reserve(fleet[by], { ...c, cost });
    }
    fixture.isDown = true;
    const counts = [await allowed(fixture, fleet[0], c), await allowed(fixture, fleet[1], c)];
    assert.ok(
      counts.every((count) => count === 30 || count === 31),
      `${counts}`,
    );
    for (const [live, share] of [
      [3, 33],
      [1_000, 1],
    ] as const) {
      const unused = { ...c, counter: `unused by ${live}` };
      fixture.isDown = false;
      const strategy = await fixture.start(live);
      fixture.isDown = true;
      const count = await allowed(fixture, strategy, unused);
      assert.ok(count === share || count === share + 1, `${count} with ${live} instances`);
    }
  });

  describe('the share of a short sliding window', () => {
    const SHORT: Policy = { algorithm: 'sliding-window', limit: 12, windowMs: MINUTE };
    /** The instance looks for finished fallbacks once in this time. */
    const PAUSE_MS = 1_000;

    /** One of three instances, which has allowed one request. Its circuit breaker is closed. */
    async function afterFirstRequest() {
      const fixture = new Fixture();
      const strategy = await fixture.start(3);
      const c = check(SHORT);
      fixture.isDown = true;
      assert.equal((await fixture.reserve(strategy, c)).decisions[0]?.by, 'local');
      return { fixture, strategy, c };
    }

    it('includes the requests before a pause of the client', async () => {
      const { fixture, strategy, c } = await afterFirstRequest();
      await fixture.pass(PAUSE_MS);
      assert.equal(await allowed(fixture, strategy, c), 3);
    });

    it('includes the requests after a late reply, if Redis has failed again', async () => {
      const { fixture, strategy, c } = await afterFirstRequest();
      fixture.isDown = false;
      fixture.delayMs = 100;
      await fixture.pass(PAUSE_MS + fixture.delayMs);
      assert.deepEqual(fixture.calls, ['restore']);

      fixture.isDown = true;
      await fixture.reserve(strategy, c);
      await fixture.pass(PAUSE_MS);
      assert.equal(await allowed(fixture, strategy, c), 2);
    });

    it('ends with one call when Redis is back, and a relapse gets a share of the rest', async () => {
      const { fixture, strategy, c } = await afterFirstRequest();
      fixture.isDown = false;
      await fixture.pass(3 * PAUSE_MS);
      assert.deepEqual(fixture.calls, ['restore']);
      assert.equal((await strategy.peek(c)).remaining, 11);

      fixture.isDown = true;
      // The share of 11 units is 3 or 4, by lot.
      assert.ok([3, 4].includes(await allowed(fixture, strategy, c)));
    });

    it('is empty in a relapse if others have used the rest, also after only denials', async () => {
      const fixture = new Fixture();
      const [strategy, other] = [await fixture.start(3), await fixture.start(3, 4)];
      const c = check(SHORT);
      await fixture.reserve(strategy, c);
      await fixture.reserve(other, { ...c, cost: 11 });
      fixture.isDown = true;
      assert.equal((await fixture.reserve(strategy, { ...c, cost: 12 })).allowed, false);
      fixture.isDown = false;
      await fixture.pass(3 * PAUSE_MS);

      fixture.isDown = true;
      assert.equal(await allowed(fixture, strategy, c), 0);
    });
  });

  describe('again and again, the share of an instance', () => {
    const SHARE = 10;
    const RECOVERY_MS = 3_000;

    /** One of four instances, and a counter whose window outlasts each test. */
    async function flapping() {
      const fixture = new Fixture();
      const strategy = await fixture.start(4);
      const c = check({ algorithm: 'sliding-window', limit: 4 * SHARE, windowMs: 10 * MINUTE });

      async function recover(ms = RECOVERY_MS): Promise<void> {
        fixture.isDown = false;
        await fixture.pass(ms);
      }

      return {
        fixture,
        strategy,
        c,
        recover,
        /** Returns how many requests pass in a failure, after which Redis works for `pauseMs`. */
        async allowedInFailure(pauseMs = RECOVERY_MS): Promise<number> {
          fixture.isDown = true;
          const count = await allowed(fixture, strategy, c);
          await recover(pauseMs);
          return count;
        },
        /** Returns whether a request passes whose reply is late. Redis then works for `pauseMs`. */
        async passesTimeout(pauseMs = RECOVERY_MS): Promise<boolean> {
          fixture.delayMs = 60;
          const late = await fixture.reserve(strategy, c);
          assert.equal(late.decisions[0]?.by, 'local');
          fixture.delayMs = 0;
          await fixture.reserve(strategy, check(WINDOW));
          await fixture.pass(pauseMs);
          return late.allowed;
        },
        /** Reserves units, and returns a function that refunds them. */
        async reserve(cost: number): Promise<() => void> {
          const [decision] = (await fixture.reserve(strategy, { ...c, cost })).decisions;
          assert.ok(decision?.allowed);
          return () => strategy.settle({ ...c, cost }, decision, 0);
        },
      };
    }

    it('is a part of what the earlier failures have left', async () => {
      const { allowedInFailure } = await flapping();
      let left = 4 * SHARE;
      for (let failure = 0; failure < 20; failure++) {
        const count = await allowedInFailure();
        assert.ok(count <= Math.ceil(left / 4), `${count} of ${left}`);
        assert.ok(count >= Math.floor(left / 4), `${count} of ${left}`);
        left -= count;
      }
    });

    it('is not used up by single timeouts', async () => {
      const { passesTimeout } = await flapping();
      for (let i = 0; i < 3 * SHARE; i++) assert.ok(await passesTimeout(), `timeout ${i}`);
    });

    it('gets the refunds of requests from Redis and from an earlier failure', async () => {
      const { fixture, reserve, recover, allowedInFailure } = await flapping();
      const refundFromRedis = await reserve(8);
      fixture.isDown = true;
      const refundFromShare = await reserve(4);
      await recover();

      fixture.isDown = true;
      await reserve(1);
      refundFromRedis();
      refundFromShare();
      assert.equal(await allowedInFailure(), SHARE - 1);
    });
  });

  it('a denial asks for a retry in a few seconds, unless the whole quota is spent', async () => {
    for (const used of [50, 99, 100]) {
      const fixture = new Fixture();
      const strategy = await fixture.start(2);
      const c = check({ ...WINDOW, limit: 100 });
      await fixture.reserve(strategy, { ...c, cost: used });
      fixture.isDown = true;
      const own = await allowed(fixture, strategy, c);
      const [denial] = (await fixture.reserve(strategy, c)).decisions;
      assert.equal(denial?.retryAfterMs, used + own < 100 ? 3_000 : MINUTE, `${used} + ${own}`);
    }
  });

  it('a ban is denied until its end, and is charged afterwards', async () => {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(2), await fixture.start(3)];
    const ban = check(slidingPolicy(1, 10 * MINUTE));
    fixture.isDown = true;
    await fixture.reserve(strategy, ban);
    const [denial] = (await fixture.reserve(strategy, ban)).decisions;
    assert.ok(denial && denial.retryAfterMs >= 10 * MINUTE);

    fixture.isDown = false;
    await fixture.pass(5_000);
    assert.equal((await other.peek(ban)).remaining, 0);
  });

  it('a client at 80% of its limit is not denied, neither then nor afterwards', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const c = check({ algorithm: 'sliding-window', limit: 50, windowMs: 10_000 });
    for (let ms = 0; ms < 25_000; ms += 250) {
      fixture.isDown = ms < 10_000;
      assert.ok((await fixture.reserve(strategy, c)).allowed, `after ${ms} ms`);
      await fixture.pass(250);
    }
  });

  it('charges more units of a request later, although another is refunded', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start(2);
    const c = check({ ...WINDOW, limit: 100 });
    const [first] = (await fixture.reserve(strategy, c)).decisions;
    fixture.delayMs = 60;
    assert.equal((await fixture.reserve(strategy, c)).decisions[0]?.by, 'local');
    fixture.delayMs = 0;
    const [second] = (await fixture.reserve(strategy, { ...c, cost: 9 })).decisions;
    assert.ok(first && second);
    strategy.settle(c, first, 5);
    strategy.settle({ ...c, cost: 9 }, second, 0);
    await fixture.pass(1_500);
    assert.equal((await strategy.peek(c)).remaining, 94);
  });

  it('allows requests whose units are refunded after the outage', async () => {
    const c = check({ ...WINDOW, limit: 100 }, { cost: 40 });
    const fixture = new Fixture();
    const strategy = await fixture.start();
    fixture.isDown = true;
    const [decision] = (await fixture.reserve(strategy, c)).decisions;
    assert.ok(decision?.allowed);
    fixture.isDown = false;
    await fixture.pass(3_000);
    assert.equal((await strategy.peek(c)).remaining, 60);
    strategy.settle(c, decision, 10);
    await fixture.pass(10);
    assert.equal((await strategy.peek(c)).remaining, 90);
  });

  it('keeps permits spare within the share of an instance', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start(2);
    fixture.isDown = true;
    const c = check({ algorithm: 'concurrency', limit: 6, permitTtlMs: 3_000 });
    assert.equal(await allowed(fixture, strategy, { ...c, needs: 2 }), 2);
    assert.equal(await allowed(fixture, strategy, c), 1);
  });

  it('deny and allow decide without counting', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    fixture.isDown = true;
    const deny = await fixture.reserve(strategy, check(WINDOW, { onFailure: 'deny' }));
    assert.deepEqual([deny.allowed, deny.decisions[0]?.by], [false, 'deny']);
    const allow = check(WINDOW, { onFailure: 'allow' });
    for (let i = 0; i < 9; i++)
      assert.equal((await fixture.reserve(strategy, allow)).allowed, true);
  });

  it('permits count afterwards, whatever the policy is', async () => {
    for (const onFailure of ['allow', 'local'] as const) {
      const fixture = new Fixture();
      const strategy = await fixture.start();
      fixture.isDown = true;
      const c = check({ algorithm: 'concurrency', limit: 2, permitTtlMs: 3_000 }, { onFailure });
      const [decision] = (await fixture.reserve(strategy, c)).decisions;
      assert.ok(decision?.permit !== undefined);
      fixture.isDown = false;
      await fixture.pass(3_000);
      assert.equal((await strategy.peek(c)).remaining, 1);
      strategy.settle(c, decision, 1);
      await fixture.pass(10);
      assert.equal((await strategy.peek(c)).remaining, 2);
    }
  });
});

describe('a reservation that was allowed without Redis', () => {
  const LIMIT = 1_000;
  const TOKENS: Policy = { ...WINDOW, limit: LIMIT };
  const SLIDING: Policy = {
    algorithm: 'sliding-window',
    limit: LIMIT,
    windowMs: HOUR,
  };
  /** It refills so slowly that no unit returns while a test waits for the delivery. */
  const BUCKET: Policy = {
    algorithm: 'token-bucket',
    limit: LIMIT,
    burst: LIMIT,
    windowMs: 20 * HOUR,
  };

  /** Two instances, and one counter. */
  async function fleet(policy: Policy = TOKENS) {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(2), await fixture.start(3)];
    const c = check(policy);

    async function reserve(cost: number, instance = strategy): Promise<Decision> {
      const reserved = instance.reserve([{ ...c, cost }]);
      if (reserved instanceof Promise) await fixture.pass(50);
      const [decision] = (await reserved).decisions;
      assert.ok(decision?.allowed);
      // Worker processes and Envoy's service settle a copy.
      return { ...decision };
    }

    return {
      fixture,
      strategy,
      other,
      c,
      reserve,
      settle: (decision: Decision, cost: number, units: number, instance = strategy) =>
        instance.settle({ ...c, cost }, decision, units),
      /** Ends all failures, and returns the units in Redis when nothing is left to send. */
      async charged(): Promise<number> {
        fixture.isDown = false;
        fixture.swallowed = undefined;
        fixture.delayMs = 0;
        await fixture.pass(5_000);
        return LIMIT - (await other.peek(c)).remaining;
      },
    };
  }

  it('takes no units of other requests if Redis never ran its check', async () => {
    const { fixture, reserve, settle, charged } = await fleet();
    fixture.swallowed = /^check/;
    const neverRan = await reserve(100);
    fixture.isDown = true;
    await reserve(150);
    settle(neverRan, 100, 10);
    // The counter is missing, so the instance restores it with what the first request has used.
    assert.equal(await charged(), 150 + 10);
  });

  it('gets no refund in Redis if Redis never ran its check', async () => {
    const { fixture, other, reserve, settle, charged } = await fleet();
    await reserve(150, other);
    fixture.swallowed = /^check/;
    const neverRan = await reserve(100);
    assert.equal(await charged(), 150);
    settle(neverRan, 100, 10);
    assert.equal(await charged(), 150);
  });

  it('is reported, and neither sent again nor refunded, if Redis never ran its restore', async () => {
    const { fixture, other, reserve, settle, charged } = await fleet();
    await reserve(150, other);
    fixture.isDown = true;
    const decision = await reserve(100);
    fixture.isDown = false;
    fixture.uncertainCharges = 0;
    fixture.swallowed = /^restore/;
    await fixture.pass(3_000);
    settle(decision, 100, 10);
    assert.equal(await charged(), 150);
    assert.equal(fixture.uncertainCharges, 1);
  });

  it('is refunded after the late reply to its restore', async () => {
    const { fixture, reserve, settle, charged } = await fleet();
    fixture.isDown = true;
    const decision = await reserve(100);
    fixture.isDown = false;
    fixture.delayMs = 2_000;
    while (!fixture.calls.includes('restore')) await fixture.pass(100);
    await fixture.pass(100);
    settle(decision, 100, 10);
    assert.equal(await charged(), 10);
  });

  it('is refunded after Redis has refused its first restores', async () => {
    const { fixture, reserve, settle, charged } = await fleet();
    fixture.isDown = true;
    const [early, late] = [await reserve(100), await reserve(100)];
    await fixture.pass(2_500);
    settle(early, 100, 10);
    assert.equal(await charged(), 110);
    settle(late, 100, 20);
    assert.equal(await charged(), 30);
  });

  it('is refunded in the bucket of its decision, long before its delivery', async () => {
    const { fixture, reserve, settle, charged } = await fleet(SLIDING);
    fixture.isDown = true;
    const decision = await reserve(100);
    fixture.clock.advance(4 * MINUTE);
    assert.equal(await charged(), 100);
    settle(decision, 100, 10);
    assert.equal(await charged(), 10);
  });

  it('is charged to a short sliding window, and its refund takes no units of other requests', async () => {
    const { fixture, other, reserve, settle, charged } = await fleet({
      ...SLIDING,
      windowMs: MINUTE,
    });
    await reserve(30, other);
    fixture.isDown = true;
    const decision = await reserve(100);
    assert.equal(await charged(), 130);
    settle(decision, 100, 10);
    assert.equal(await charged(), 40);
  });

  it('is refunded at its own time after the late reply to its restore', async () => {
    const { fixture, reserve, settle, charged } = await fleet(SLIDING);
    fixture.isDown = true;
    const decision = await reserve(100);
    fixture.clock.advance(4 * MINUTE);
    fixture.isDown = false;
    fixture.delayMs = 2_000;
    while (!fixture.calls.includes('restore')) await fixture.pass(100);
    settle(decision, 100, 10);
    assert.equal(await charged(), 10);
  });

  it('keeps its time if Redis refuses its restore, and so does a higher cost', async () => {
    const { fixture, reserve, settle, charged } = await fleet(SLIDING);
    fixture.isDown = true;
    const decision = await reserve(100);
    fixture.clock.advance(40 * MINUTE);
    settle(decision, 100, 150);
    fixture.isDown = false;
    fixture.refused = /^restore/;
    while (!fixture.calls.includes('restore')) await fixture.pass(100);
    fixture.refused = undefined;
    assert.equal(await charged(), 150);

    fixture.clock.advance(20 * MINUTE);
    assert.equal(await charged(), 0);
  });

  it('is not charged after its window, and takes no units of later requests', async () => {
    for (const endsInOutage of [true, false]) {
      const { fixture, reserve, settle, charged } = await fleet(SLIDING);
      fixture.isDown = true;
      const old = await reserve(100);
      fixture.clock.advance(40 * MINUTE);
      await reserve(30);
      fixture.clock.advance(25 * MINUTE);
      if (!endsInOutage) assert.equal(await charged(), 30);
      settle(old, 100, 10);
      assert.equal(await charged(), 30);
    }
  });

  it('is charged less the refill of its bucket, and takes no units of later requests', async () => {
    const { fixture, reserve, settle, charged } = await fleet(BUCKET);
    fixture.isDown = true;
    const old = await reserve(100);
    // The share of this instance gets back 75 units. A full bucket would end the fallback.
    fixture.clock.advance(3 * HOUR);
    await reserve(30);
    assert.equal(await charged(), 25 + 30);

    // The whole bucket gets back 150 units in that time, so nothing is left to refund.
    settle(old, 100, 10);
    assert.equal(await charged(), 25 + 30);
  });

  it('is charged afterwards if Redis has denied it too late', async () => {
    const { fixture, other, reserve, settle, charged } = await fleet();
    const large = await reserve(950, other);
    fixture.delayMs = 70;
    await reserve(100);
    fixture.delayMs = 0;
    await fixture.pass(30);
    settle(large, 950, 0, other);
    assert.equal(await charged(), 100);
  });

  it('is charged after a late denial, although older units were reset', async () => {
    const { fixture, other, c, reserve, settle, charged } = await fleet();
    fixture.isDown = true;
    settle(await reserve(10), 10, 0);
    fixture.isDown = false;
    await fixture.pass(10);
    await other.reset(c);
    await fixture.pass(10);

    const large = await reserve(950, other);
    fixture.delayMs = 70;
    await reserve(100);
    fixture.delayMs = 0;
    await fixture.pass(30);
    settle(large, 950, 0, other);
    assert.equal(await charged(), 100);
  });

  it('does not undo a reset of which it hears while Redis refuses its restore', async () => {
    const { fixture, strategy, other, c, reserve, charged } = await fleet();
    fixture.isDown = true;
    await reserve(100);
    fixture.isDown = false;
    await fixture.pass(10);
    const reset = { counter: c.counter, at: fixture.clock.now() };
    await other.reset(c);

    fixture.refused = /^restore/;
    while (!fixture.calls.includes('restore')) await fixture.pass(10);
    strategy.forget(reset);
    fixture.refused = undefined;
    assert.equal(await charged(), 0);
  });

  it('is added to a counter whose loss is noticed while it is on its way', async () => {
    const { fixture, strategy, c, reserve, charged } = await fleet();
    await reserve(300);
    fixture.isDown = true;
    await reserve(100);
    fixture.isDown = false;
    fixture.evictCounters();

    fixture.delayMs = 20;
    const createsCounter = strategy.reserve([c]);
    await fixture.pass(10);
    strategy.sendAfterTakeover();
    await fixture.pass(30);
    await createsCounter;
    assert.equal(await charged(), 300 + 100 + 1);
  });

  it('returns a raise completely, although Redis never ran its check', async () => {
    for (const endsInOutage of [true, false]) {
      const { fixture, other, reserve, settle, charged } = await fleet();
      await reserve(150, other);
      fixture.swallowed = /^check/;
      const decision = await reserve(10);
      settle(decision, 10, 300);
      if (!endsInOutage) assert.equal(await charged(), 150 + 290);
      settle(decision, 300, 0);
      assert.equal(await charged(), 150);
    }
  });

  it('gives the share of this instance back, even if its check has timed out', async () => {
    const { fixture, reserve, settle } = await fleet();
    fixture.swallowed = /^check/;
    settle(await reserve(500), 500, 0);
    fixture.isDown = true;
    assert.equal((await reserve(1)).remaining, 499);
  });
});

describe('the memory for counters', () => {
  const QUOTA: Policy = { algorithm: 'fixed-window', limit: 3, windowMs: HOUR };
  /** This is enough for 100 accounts, but not for a fallback in each. */
  const MEMORY_BYTES = 50_000;

  async function start(): Promise<{ fixture: Fixture; strategy: RemoteStrategy }> {
    const fixture = new Fixture();
    fixture.memoryBytes = MEMORY_BYTES;
    return { fixture, strategy: await fixture.start() };
  }

  const checksOf = (keys: number): Check[] => Array.from({ length: keys }, () => check(QUOTA));

  it('reports each counter that it evicts with unsent units, and no other', async () => {
    const { fixture, strategy } = await start();
    const checks = checksOf(100);
    fixture.isDown = true;
    for (const each of checks) await fixture.reserve(strategy, each);
    fixture.isDown = false;
    await fixture.pass(10_000);

    let lost = 0;
    for (const each of checks) {
      const { decisions } = await fixture.reserve(strategy, { ...each, cost: 0 });
      if (decisions[0]?.remaining === QUOTA.limit) lost++;
    }
    assert.ok(lost > 0 && lost < checks.length, `${lost} counters lack their unit`);
    assert.equal(fixture.uncertainCharges, lost);

    for (const each of checksOf(200)) await fixture.reserve(strategy, each);
    assert.equal(fixture.uncertainCharges, lost);
  });

  it('reports no evicted fallback whose units were refunded', async () => {
    const { fixture, strategy } = await start();
    fixture.isDown = true;
    for (const each of checksOf(100)) {
      const [decision] = (await fixture.reserve(strategy, each)).decisions;
      assert.ok(decision?.allowed);
      strategy.settle(each, decision, 0);
    }
    assert.equal(fixture.uncertainCharges, 0);
  });

  it('is free again when the fallbacks have ended', async () => {
    const { fixture, strategy } = await start();
    const checks = checksOf(110).map((each) => ({ ...each, cost: QUOTA.limit }));
    fixture.isDown = true;
    for (const each of checks.slice(0, 60)) await fixture.reserve(strategy, each);
    fixture.isDown = false;
    await fixture.pass(10_000);
    for (const each of checks.slice(60)) await fixture.reserve(strategy, each);

    // Only an account that is still in memory knows that its quota is spent.
    fixture.isDown = true;
    const { decisions } = await fixture.reserve(
      strategy,
      ...checks.map((each) => ({ ...each, shadow: true })),
    );
    assert.deepEqual(
      decisions.map((decision) => decision?.allowed),
      checks.map(() => false),
    );
  });
});

describe('an account that is evicted after an outage', () => {
  const KEYS = 50;
  // The restores are sent after 1,000 ms, and their replies take 40 ms.
  const MOMENTS = { 'during its restore': 1_010, 'after its restore': 3_000 };

  for (const [when, ms] of Object.entries(MOMENTS)) {
    it(`leaves the heap if that happens ${when}`, async () => {
      const fixture = new Fixture();
      fixture.maxKeys = KEYS;
      const strategy = await fixture.start();
      async function floodInOutage(): Promise<void> {
        fixture.isDown = true;
        const checks = Array.from({ length: KEYS }, () => check(WINDOW));
        const reserved = strategy.reserve(checks);
        await fixture.pass(0);
        await reserved;
        fixture.isDown = false;
      }

      await floodInOutage();
      const before = queryObjects(Account, { format: 'count' });
      fixture.delayMs = 40;
      await fixture.pass(ms);
      assert.deepEqual(fixture.calls, ['restore']);
      await floodInOutage();
      await fixture.pass(3_000);

      const growth = queryObjects(Account, { format: 'count' }) - before;
      assert.ok(growth <= 0, `${growth} evicted accounts are still in memory`);
      await strategy.close();
    });
  }
});

describe('a missing counter', () => {
  const SLIDING: Policy = { algorithm: 'sliding-window', limit: 9, windowMs: 1_000 };

  it('is reported before its expiry, but not after it', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    await fixture.reserve(strategy, check(SLIDING, { counter: 'k' }));
    await fixture.pass(3_000);
    await fixture.reserve(strategy, check(SLIDING, { counter: 'k' }));
    assert.deepEqual(fixture.missing, []);

    fixture.evictCounters();
    await fixture.reserve(strategy, check(SLIDING, { counter: 'k' }));
    assert.deepEqual(fixture.missing, ['k']);
  });

  it('gets back the units that were leased from it, because no request uses them', async () => {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(), await fixture.start(2)];
    const limit = 1_000;
    const c = check({ ...WINDOW, limit }, { lease: true });
    for (let i = 0; i < 20; i++) await fixture.reserve(strategy, c);

    fixture.evictCounters();
    // A restore would hide the leased units behind the count that the instance knows.
    fixture.refused = /restore/;
    // The requests use the old lease, until its refill finds the counter missing.
    for (let i = 0; i < limit && fixture.missing.length === 0; i++)
      await fixture.reserve(strategy, c);
    await fixture.pass(10);

    assert.deepEqual(fixture.missing, [c.counter]);
    assert.equal((await other.peek(c)).remaining, limit);
  });

  it('is not reported if its first charge is still on the way', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const free = check(WINDOW, { cost: 0 });
    const [decision] = (await fixture.reserve(strategy, free)).decisions;
    assert.ok(decision);

    fixture.isDown = true;
    strategy.settle(free, decision, 1);
    await fixture.pass(10);
    fixture.isDown = false;
    await fixture.reserve(strategy, free);
    assert.deepEqual(fixture.missing, []);
  });
});

describe('a sliding window that two instances use', () => {
  /** Its buckets last one second. */
  const POLICY = { algorithm: 'sliding-window', limit: 1_000, windowMs: 35_000 } as const;

  async function fleet() {
    const fixture = new Fixture();
    const [strategy, other] = [await fixture.start(2), await fixture.start(3)];
    const c = check(POLICY, { lease: true });
    return { fixture, strategy, other, c };
  }

  /** Sends requests until the instance has a lease, and returns their number. */
  async function acquireLease(
    fixture: Fixture,
    strategy: RemoteStrategy,
    c: Check,
  ): Promise<number> {
    for (let requests = 1; requests < 20; requests++) {
      const reservation = strategy.reserve([c]);
      if (!(reservation instanceof Promise)) return requests;
      await fixture.pass(0);
    }
    assert.fail('the instance has got no lease');
  }

  it('counts leased units for a whole window after their use', async () => {
    const { fixture, strategy, other, c } = await fleet();
    await acquireLease(fixture, strategy, c);
    fixture.clock.advance(300);
    assert.ok(sync(strategy.reserve([{ ...c, cost: 2 }])).allowed);
    await fixture.pass(1_000);

    fixture.clock.advance(POLICY.windowMs - 1_001);
    assert.ok((await other.peek(c)).remaining <= POLICY.limit - 2);
  });

  it('does not add units from before a lease to it, because they expire earlier', async () => {
    const { fixture, strategy, other, c } = await fleet();
    // This cost closes its entry, which therefore does not move with the lease.
    const early = { ...c, cost: 30, lease: false };
    const [decision] = (await fixture.reserve(strategy, early)).decisions;
    assert.ok(decision);
    fixture.clock.advance(100);
    let used = await acquireLease(fixture, strategy, c);
    assert.ok(sync(strategy.reserve([{ ...c, cost: 5 }])).allowed);
    used += 5;

    strategy.settle(early, decision, 25);
    await fixture.pass(1_000);

    // The early request has left the window, and all others are still in it.
    fixture.clock.advance(POLICY.windowMs - 1_050);
    assert.equal((await other.peek(c)).remaining, POLICY.limit - used);
  });

  it('is not taken for lost when units expire that an instance has only read', async () => {
    const { fixture, strategy, other } = await fleet();
    const c = check({ ...POLICY, limit: 10 });
    await fixture.reserve(strategy, c);
    await fixture.reserve(other, { ...c, cost: 8 });
    fixture.clock.advance(20_000);
    await fixture.reserve(strategy, { ...c, cost: 0, onlyReads: true });

    fixture.clock.advance(20_000);
    assert.ok((await fixture.reserve(strategy, { ...c, cost: 10 })).allowed);
  });
});
