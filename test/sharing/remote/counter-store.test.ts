/** What Redis and a leader both promise about resets and restores, in every algorithm. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy, WindowedState } from '../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../../src/algorithms/sliding-window.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { Ledger, partitionOf } from '../../../src/extensions/peers/leaders/ledger.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import type { CheckReply, RestoreRequest } from '../../../src/sharing/remote/counter-store.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const DAY_MS = 24 * 60 * 60 * 1_000;
const MIDNIGHT = 20_000 * DAY_MS;
const LIMIT = 100;
const RATE = { limit: LIMIT, windowMs: DAY_MS };
const COUNTER = 'a:s:k';
const POLICIES: readonly WindowedPolicy[] = [
  { ...RATE, algorithm: 'sliding-window' },
  { ...RATE, algorithm: 'fixed-window' },
  { ...RATE, algorithm: 'token-bucket', burst: LIMIT },
  { ...RATE, algorithm: 'calendar-window', end: MIDNIGHT + DAY_MS },
];

function ledgerAt(now: () => number): Ledger {
  const clock = systemClockWith({ now, every: () => ({ cancel() {} }) });
  const telemetry = silentTelemetry;
  return new Ledger({ clock, telemetry, sharing: 'leader', maxKeys: 10, memory: undefined });
}

function redisAt(now: () => number): RedisStore {
  const data = new RedisData(now);
  return new RedisStore(
    {
      slotOf: () => 0,
      nodeOf: () => 'redis',
      onReconnect: () => {},
      together: (send) => send(),
      run: async (script, keys, args) => data.run(script, keys, args),
    },
    redisKeys('test'),
  );
}

/** One counter in a store. Each operation takes a millisecond. */
class Counter {
  now = MIDNIGHT + 1_000;
  policy: WindowedPolicy;
  readonly store: Ledger | RedisStore;

  constructor(storeAt: (now: () => number) => Ledger | RedisStore, policy: WindowedPolicy) {
    this.store = storeAt(() => this.now);
    this.policy = policy;
  }

  async charge(cost: number): Promise<CheckReply> {
    const checks = [{ ...this.#next(), cost, shadow: false }];
    const [reply] = await this.store.check([{ checks, permits: undefined, leases: undefined }]);
    assert.ok(reply?.decisions[0]);
    return reply.decisions[0];
  }

  async correct(kind: 'refund' | 'charge', units: number, chargedAt: number): Promise<void> {
    await this.store.settle([{ ...this.#next(), kind, units, chargedAt }]);
  }

  async reset(): Promise<number> {
    return (await this.store.reset(this.#next())).at;
  }

  /** Restores a counter with 90 units that were charged at `stateAt`. */
  async restore(stateAt: number, more: Partial<RestoreRequest> = {}): Promise<void> {
    const request = { ...this.#next(), ...more };
    const { policy } = request;
    const state = algorithmOf(policy).decide(policy, undefined, 90, stateAt).next;
    const defaults = { state, stateAt, maxRemaining: LIMIT - 90, units: 0, unitsAt: 0 };
    await this.store.restore([{ ...defaults, log: undefined, ...request }]);
  }

  async used(): Promise<number> {
    return LIMIT - (await this.store.peek(this.#next())).remaining;
  }

  #next() {
    this.now += 1;
    return { counter: COUNTER, policy: this.policy };
  }
}

const STORES = { Redis: redisAt, 'a leader': ledgerAt };

for (const [name, storeAt] of Object.entries(STORES)) {
  for (const policy of POLICIES.filter(({ algorithm }) => algorithm !== 'token-bucket')) {
    describe(`the units of an outage in a ${policy.algorithm} in ${name}`, () => {
      /** Returns the restore that delivers five units which were allowed at `unitsAt`. */
      function deliveryAt(unitsAt: number): RestoreRequest {
        const log = algorithmOf(policy).decide(policy, undefined, 5, unitsAt).next;
        const noState = { state: undefined, stateAt: 0, maxRemaining: LIMIT };
        return { counter: COUNTER, policy, ...noState, units: 5, unitsAt, log };
      }

      it('count only in their own window', async () => {
        const counter = new Counter(storeAt, policy);
        const delivery = deliveryAt(counter.now);
        await counter.store.restore([delivery]);
        assert.equal(await counter.used(), 5);

        counter.now += DAY_MS;
        if ('end' in policy) counter.policy = { ...policy, end: policy.end + DAY_MS };
        await counter.charge(1);
        await counter.store.restore([delivery]);
        assert.equal(await counter.used(), 1);
      });

      it('are missing from the reply, too, if the counter was reset since', async () => {
        const counter = new Counter(storeAt, policy);
        const delivery = deliveryAt(counter.now);
        await counter.reset();
        const { counters } = await counter.store.restore([delivery]);
        assert.equal(counters[0]?.remaining, LIMIT);
      });
    });
  }
}

for (const [name, storeAt] of Object.entries(STORES)) {
  for (const policy of POLICIES) {
    describe(`${policy.algorithm} in ${name}`, () => {
      it('corrects only charges since the reset, also after later checks', async () => {
        const counter = new Counter(storeAt, policy);
        const before = await counter.charge(50);
        await counter.reset();
        assert.equal((await counter.charge(1)).isNew, false);
        await counter.charge(1);
        const after = await counter.charge(20);

        await counter.correct('refund', 50, before.at);
        await counter.correct('charge', 7, before.at);
        assert.equal(await counter.used(), 22);
        await counter.correct('charge', 30, after.at);
        assert.equal(await counter.used(), 52);
        await counter.correct('refund', 10, after.at);
        assert.ok((await counter.used()) <= 43);
      });

      it('adds to a charge from the millisecond of the reset', async () => {
        const counter = new Counter(storeAt, policy);
        await counter.correct('charge', 30, await counter.reset());
        assert.equal(await counter.used(), 30);
      });

      it('restores only states and units since the reset', async () => {
        const counter = new Counter(storeAt, policy);
        const { at } = await counter.charge(90);
        await counter.reset();
        await counter.restore(at, { units: 5, unitsAt: at });
        assert.equal(await counter.used(), 0);
        await counter.restore(at, { units: 5, unitsAt: counter.now });
        assert.equal(await counter.used(), 5);
        await counter.restore(counter.now);
        assert.equal(await counter.used(), 90);
      });

      it('keeps a reset for as long as the old units would count', async () => {
        const counter = new Counter(storeAt, policy);
        const { at } = await counter.charge(90);
        await counter.reset();
        await counter.charge(1);
        counter.now += DAY_MS / 2;
        await counter.restore(at);
        assert.ok((await counter.used()) <= 1);
      });

      it('corrects charges after a reset even if the clock is set back', async () => {
        const counter = new Counter(storeAt, policy);
        await counter.reset();
        counter.now -= 500;
        await counter.correct('charge', 30, (await counter.charge(1)).at);
        assert.equal(await counter.used(), 31);
      });

      it('does not restore a state that has ended', async () => {
        const counter = new Counter(storeAt, policy);
        await counter.charge(3);
        const yesterday = 'end' in policy ? { ...policy, end: MIDNIGHT } : policy;
        await counter.restore(MIDNIGHT - DAY_MS - DAY_MS / 12, { policy: yesterday });
        assert.equal(await counter.used(), 3);
      });
    });
  }
}

const SLIDING: SlidingWindowPolicy = { ...RATE, algorithm: 'sliding-window' };
const MINUTE_MS = 60_000;

/** Units by the minute of the day in which they were charged, oldest first. */
type Charges = readonly (readonly [minute: number, units: number])[];

/**
 * Restores a sliding window that has the `stored` charges from a state with the `known` charges.
 * Returns the charges that the counter has then, as the times of their expiry show.
 */
async function restoredCharges(
  storeAt: (now: () => number) => Ledger | RedisStore,
  stored: Charges,
  known: Charges,
): Promise<Charges> {
  const counter = new Counter(storeAt, SLIDING);
  const timeOf = (minute: number): number => MIDNIGHT + minute * MINUTE_MS;
  for (const [minute, units] of stored) {
    counter.now = timeOf(minute) - 1;
    await counter.charge(units);
  }

  let state: WindowedState | undefined;
  for (const [minute, units] of known) {
    state = algorithmOf(SLIDING).decide(SLIDING, state, units, timeOf(minute)).next;
  }
  const minutes = [...new Set([...stored, ...known].map(([minute]) => minute))];
  minutes.sort((a, b) => a - b);
  counter.now = timeOf(Math.max(...minutes));
  await counter.restore(counter.now, { state, maxRemaining: LIMIT - unitsOf(known) });

  const charges: [number, number][] = [];
  for (const minute of minutes) {
    // Each reading takes a millisecond, so the units of this minute expire between the two.
    counter.now = timeOf(minute) + DAY_MS - 2;
    const before = await counter.used();
    const after = await counter.used();
    if (before > after) charges.push([minute, before - after]);
  }
  return charges;
}

function unitsOf(charges: Charges): number {
  return charges.reduce((sum, [, units]) => sum + units, 0);
}

for (const [name, storeAt] of Object.entries(STORES)) {
  describe(`the restore of a sliding window in ${name}`, () => {
    const first = [10, 20] as const;
    const second = [20, 30] as const;
    const third = [30, 5] as const;

    it('keeps the times of the units that the store has', async () => {
      // The instance has learned of all 55 units from one reply.
      const charges = await restoredCharges(storeAt, [first, second], [[30, 55]]);
      assert.deepEqual(charges, [first, second, third]);
    });

    it('adds the newest known units, even if older times differ, too', async () => {
      const charges = await restoredCharges(storeAt, [second], [first, [40, 35]]);
      assert.deepEqual(charges, [second, [40, 25]]);
    });

    it('brings back lost units with their times, whichever units were lost', async () => {
      const all = [first, second, third];
      for (const stored of [[], [first], [second], [third], [first, third], [second, third]]) {
        assert.deepEqual(await restoredCharges(storeAt, stored, all), all, String(stored));
      }
    });

    it('reaches the known count even if the clock of the store was set back', async () => {
      const counter = new Counter(storeAt, SLIDING);
      await counter.charge(80);
      counter.now += 0.9 * DAY_MS;
      await counter.restore(counter.now + 0.2 * DAY_MS);
      assert.equal(await counter.used(), 90);
    });
  });
}

it('Redis and a leader restore the same units, up to the higher of the two counts', async () => {
  const charge = fc.tuple(fc.integer({ min: 1, max: 30 }), fc.integer({ min: 3, max: 10 }));
  const charges = fc
    .uniqueArray(charge, { selector: ([minute]) => minute, minLength: 1, maxLength: 10 })
    .map((each) => each.toSorted(([a], [b]) => a - b));

  await fc.assert(
    fc.asyncProperty(charges, charges, async (stored, known) => {
      const inRedis = await restoredCharges(redisAt, stored, known);
      assert.deepEqual(await restoredCharges(ledgerAt, stored, known), inRedis);
      assert.equal(unitsOf(inRedis), Math.max(unitsOf(stored), unitsOf(known)));

      const byMinute = new Map(inRedis);
      for (const [minute, units] of stored) assert.ok((byMinute.get(minute) ?? 0) >= units);
    }),
    { numRuns: randomRuns(100) },
  );
});

it('a reset moves with its counter to another leader, and wins over an older copy', async () => {
  const [policy] = POLICIES;
  assert.ok(policy);
  const first = new Counter(ledgerAt, policy);
  const second = new Counter(ledgerAt, policy);
  assert.ok(first.store instanceof Ledger && second.store instanceof Ledger);
  const { at } = await second.charge(90);
  first.now += 10;
  await first.reset();

  second.now = first.now;
  second.store.merge(partitionOf(COUNTER), [...first.store.read(partitionOf(COUNTER))], false);
  await second.restore(at);
  assert.equal(await second.used(), 0);
});
