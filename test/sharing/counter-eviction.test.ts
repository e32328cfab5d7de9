/** When memory is full, long quotas outlast short windows, and short windows still count. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import { DAY_MS } from '../../src/base/units.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { Ledger } from '../../src/extensions/peers/leaders/ledger.ts';
import { Replica } from '../../src/extensions/peers/replicated/replica.ts';
import { CounterMemory } from '../../src/sharing/counter-map.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import { AccountTable } from '../../src/sharing/remote/accounts/account-table.ts';
import { check } from '../support/conformance/strategy.ts';

const MINUTE: WindowedPolicy = { algorithm: 'sliding-window', limit: 10, windowMs: 60_000 };
const DAY: WindowedPolicy = { ...MINUTE, windowMs: DAY_MS };
const MONTH: WindowedPolicy = { ...MINUTE, windowMs: 30 * DAY_MS };

interface Bounds {
  readonly maxKeys: number;
  readonly memory: CounterMemory | undefined;
}

/** Something that keeps counters in memory. */
interface Holder {
  charge(counter: string, policy: WindowedPolicy): void;
  has(counter: string, policy: WindowedPolicy): boolean;
}

function local(bounds: Bounds): Holder {
  const clock = new VirtualClock();
  const strategy = new LocalStrategy({ ...bounds, clock, telemetry: silentTelemetry });
  return {
    charge: (counter, policy) => void strategy.reserve([check(policy, { counter })]),
    has: (counter) => [...strategy.read()].some(([name]) => name === counter),
  };
}

function leader(bounds: Bounds): Holder {
  const clock = new VirtualClock();
  const ledger = new Ledger({ ...bounds, clock, telemetry: silentTelemetry, sharing: 'leader' });
  return {
    charge(counter, policy) {
      const checks = [check(policy, { counter })];
      ledger.check([{ checks, permits: undefined, leases: undefined }]);
    },
    has: (counter, policy) => ledger.peek({ counter, policy }).present,
  };
}

function replica({ maxKeys, memory }: Bounds): Holder {
  const counters = new Replica({
    self: { address: '192.0.2.1:7946', incarnation: 1 },
    maxCounters: maxKeys,
    memory,
    relays: false,
    onEvict: () => {},
    onMerge: () => {},
  });
  return {
    charge(counter, policy) {
      const { bucketMs, bucketCount } = algorithmOf(policy).replicaBuckets(policy, 100);
      counters.counter(counter, bucketMs, bucketCount);
    },
    has: (counter) => counters.find(counter) !== undefined,
  };
}

function accounts(bounds: Bounds): Holder {
  const nodes = { isUsable: () => false, phaseOf: () => 'down' as const, timeIn: () => 0 };
  const table = new AccountTable({ ...bounds, nodes, slotOf: () => 0 }, () => {});
  return {
    charge: (counter, policy) => void table.open(counter, policy),
    has: (counter) => table.get(counter) !== undefined,
  };
}

/** Charges new keys once each. Returns a function that counts how many are still in memory. */
function visit(holder: Holder, policy: WindowedPolicy, keys: number): () => number {
  const counters = Array.from({ length: keys }, (_, i) => `limit:${policy.windowMs}:${i}`);
  for (const counter of counters) holder.charge(counter, policy);
  return () => counters.filter((counter) => holder.has(counter, policy)).length;
}

const BOUNDS: Readonly<Record<string, () => Bounds>> = {
  'the number of counters': () => ({ maxKeys: 200, memory: undefined }),
  'the memory': () => ({ maxKeys: 1_000_000, memory: new CounterMemory(120_000) }),
};

for (const [name, bounds] of Object.entries(BOUNDS)) {
  describe(`a flood of new keys that exceeds ${name}`, () => {
    for (const create of [local, leader, replica, accounts]) {
      it(`evicts no idle monthly counter if its windows are shorter: ${create.name}`, () => {
        const holder = create(bounds());
        const customers = visit(holder, MONTH, 70);
        visit(holder, MINUTE, 2_000);
        visit(holder, DAY, 2_000);

        assert.equal(customers(), 70);
      });

      it(`leaves room for short windows if its windows are long: ${create.name}`, () => {
        const holder = create(bounds());
        const before = visit(holder, MINUTE, 10);
        const strangers = visit(holder, MONTH, 1_000);

        assert.equal(before(), 10);
        assert.ok(strangers() < 500);
      });
    }
  });
}

describe('strategies that share the memory for counters', () => {
  it('evict the short windows of one before the quotas of another', () => {
    const bounds = { maxKeys: 1_000_000, memory: new CounterMemory(40_000) };
    const customers = visit(local(bounds), MONTH, 100);
    visit(leader(bounds), MINUTE, 1_000);

    assert.equal(customers(), 100);
  });

  it('stay within it if all short counters are pinned by permits', () => {
    const memory = new CounterMemory(40_000);
    const options = { clock: new VirtualClock(), telemetry: silentTelemetry };
    const strategy = new LocalStrategy({ ...options, maxKeys: 1_000_000, memory });
    for (let i = 0; i < 40; i++) {
      strategy.reserve([check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 30_000 })]);
    }
    for (let i = 0; i < 1_000; i++) strategy.reserve([check(MONTH)]);

    assert.ok(strategy.size < 150, `${strategy.size} counters`);
  });
});
