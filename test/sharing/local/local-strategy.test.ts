import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { CounterMemory } from '../../../src/sharing/counter-map.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { Check, Reservation } from '../../../src/sharing/strategy.ts';
import { check, release, strategyConformance } from '../../support/conformance/strategy.ts';

const PER_MINUTE: Policy = { algorithm: 'fixed-window', limit: 3, windowMs: 60_000 };

function setup(
  maxKeys: number,
  memory?: CounterMemory,
): {
  clock: VirtualClock;
  strategy: LocalStrategy;
  evicted: () => number;
} {
  const clock = new VirtualClock(1_700_000_040_000); // the start of a minute
  let evicted = 0;
  const telemetry = { ...silentTelemetry, evicted: () => void evicted++ };
  const strategy = new LocalStrategy({ clock, maxKeys, memory, telemetry });
  return { clock, strategy, evicted: () => evicted };
}

/** `local` decides synchronously. */
function send(strategy: LocalStrategy, c: Check): Reservation {
  return strategy.reserve([c]);
}

strategyConformance('local', async () => ({
  strategy: new LocalStrategy({ clock: systemClock, maxKeys: 10_000, telemetry: silentTelemetry }),
}));

describe('the local strategy', () => {
  it('decides synchronously', () => {
    const { strategy } = setup(10);
    assert.equal(send(strategy, check(PER_MINUTE)).allowed, true);
  });

  it('starts a new window when the old one has ended', () => {
    const { clock, strategy } = setup(10);
    const c = check(PER_MINUTE);
    const allowed = (): boolean => send(strategy, c).allowed;
    assert.deepEqual([allowed(), allowed(), allowed(), allowed()], [true, true, true, false]);
    clock.advance(59_999);
    assert.equal(allowed(), false);
    clock.advance(1);
    assert.equal(allowed(), true);
  });

  it('shows a counter whose units were all refunded as absent, like Redis', async () => {
    const { strategy } = setup(10);
    const c = check(PER_MINUTE);
    const [decision] = send(strategy, c).decisions;
    assert.ok(decision);
    strategy.settle(c, decision, 0);
    assert.deepEqual(await strategy.peek(c), { present: false, remaining: 3, resetMs: 0 });
  });

  it('removes expired counters', async () => {
    const { clock, strategy } = setup(100_000);
    await strategy.start();
    for (let i = 0; i < 20_000; i++) send(strategy, check(PER_MINUTE));
    assert.equal(strategy.size, 20_000);
    clock.advance(70_000);
    assert.equal(strategy.size, 0);
    await strategy.close();
  });

  it('limits the number of counters, and reports evictions', () => {
    const { strategy, evicted } = setup(1_000);
    for (let i = 0; i < 5_000; i++) send(strategy, check(PER_MINUTE));
    assert.equal(strategy.size, 1_000);
    assert.equal(evicted(), 4_000);
  });

  it('evicts counters that have grown beyond the memory for counters', async (t) => {
    const { clock, strategy, evicted } = setup(100, new CounterMemory(10_000));
    await strategy.start();
    t.after(() => strategy.close());
    const perHour: Policy = { algorithm: 'sliding-window', limit: 100, windowMs: 3_600_000 };
    const checks = Array.from({ length: 10 }, () => check(perHour));
    const sendRound = (): void => {
      for (const c of checks) send(strategy, c);
      clock.advance(30_000);
    };

    sendRound();
    assert.equal(evicted(), 0);

    // A sliding window stores the times of its requests, so each request makes its counter grow.
    for (let round = 1; round < 100; round++) sendRound();
    assert.ok(evicted() > 0);
  });

  it('keeps counters in use during a flood of new keys', () => {
    const { strategy } = setup(1_000);
    const busy = Array.from({ length: 100 }, () => check({ ...PER_MINUTE, limit: 1_000_000 }));
    let remaining = 0;
    for (let round = 0; round < 50; round++) {
      for (const c of busy) remaining = send(strategy, c).decisions[0]?.remaining ?? -1;
      for (let i = 0; i < 200; i++) send(strategy, check(PER_MINUTE));
    }
    assert.equal(remaining, 1_000_000 - 50);
  });

  it('never evicts a counter with requests in progress', () => {
    const { strategy } = setup(10);
    const held = check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 30_000 });
    const reservation = send(strategy, held);
    for (let i = 0; i < 1_000; i++) send(strategy, check(PER_MINUTE));
    assert.equal(send(strategy, held).allowed, false);
    release(strategy, held, reservation);
    assert.equal(send(strategy, held).allowed, true);
  });

  it('exceeds the maximum number of counters only for requests in progress', () => {
    const { strategy } = setup(10);
    for (let i = 0; i < 50; i++) send(strategy, check(PER_MINUTE));
    assert.equal(strategy.size, 10);

    for (let i = 0; i < 50; i++)
      send(strategy, check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 1_000 }));
    assert.equal(strategy.size, 50);
  });

  it('refunds no units of a counter that was evicted since', () => {
    const { clock, strategy } = setup(1);
    const c = check(PER_MINUTE, { cost: 2 });
    const [decision] = send(strategy, c).decisions;
    assert.ok(decision);
    send(strategy, check(PER_MINUTE));
    clock.advance(1);
    assert.equal(send(strategy, c).decisions[0]?.remaining, 1);
    strategy.settle(c, decision, 0);
    assert.equal(send(strategy, { ...c, cost: 1 }).decisions[0]?.remaining, 0);
  });

  it('goes on counting after close', async () => {
    const { strategy } = setup(10);
    await strategy.close();
    const whole = check(PER_MINUTE, { cost: PER_MINUTE.limit, onFailure: 'deny' });
    assert.deepEqual([send(strategy, whole).allowed, send(strategy, whole).allowed], [true, false]);
  });
});
