import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy, WindowedPolicy } from '../../../src/algorithms/algorithm.ts';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import { systemClock } from '../../../src/core/clock.ts';
import { WireError } from '../../../src/core/errors.ts';
import { seededRandom } from '../../../src/core/random.ts';
import { silentTelemetry } from '../../../src/core/telemetry.ts';
import { Ledger, partitionOf } from '../../../src/sharing/leaders/ledger.ts';
import type { Json } from '../../../src/sharing/leaders/types.ts';
import type { Group, Reply } from '../../../src/sharing/redis/check-batch.ts';
import { encodeBatch, PolicyTable } from '../../../src/sharing/redis/check-batch.ts';
import { loadScript } from '../../../src/sharing/redis/lua-script.ts';
import type { Check } from '../../../src/sharing/strategy.ts';
import { RedisData } from '../../../tools/lab/simulation/redis-data.ts';
import { randomSeeds } from '../../support/random-runs.ts';

const SEEDS = randomSeeds(1_000);
const CALLS = 60;

const POLICIES: Readonly<Record<string, Policy>> = {
  'a:s:k': { algorithm: 'sliding-window', limit: 10, windowMs: 1_000, buckets: 6 },
  'b:s:k': { algorithm: 'sliding-window', limit: 30, windowMs: 5_000, buckets: 36 },
  'c:f:k': { algorithm: 'fixed-window', limit: 10, windowMs: 1_000 },
  'd:t:k': { algorithm: 'token-bucket', limit: 10, windowMs: 1_000, burst: 15 },
  'e:c:k': { algorithm: 'concurrency', limit: 3, leaseMs: 1_000 },
};
const COUNTERS = Object.keys(POLICIES);
/** Of a limit with permits. */
const PERMITS = 'e:c:k';

const OPTIONS = {
  telemetry: silentTelemetry,
  sharing: 'random-leaders',
  maxKeys: 100,
  memory: undefined,
} as const;

/** Random calls at random times, which go to the ledger and to the Lua scripts. */
class Calls {
  now = 1_700_000_000_000;
  readonly #random;
  readonly #redis = new RedisData(() => this.now);
  readonly #ledger = new Ledger({
    ...OPTIONS,
    clock: { ...systemClock, now: () => this.now, every: () => ({ cancel() {} }) },
  });
  readonly #permits: string[] = [];
  readonly #charges: { readonly check: Check; readonly at: number }[] = [];
  readonly log: unknown[] = [];
  /** Changed by a reload. */
  #factor = 1;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  next(): void {
    this.#move();
    const kind = this.#below(20);
    if (kind === 0) this.#factor = [1, 0.5, 2][this.#below(3)] ?? 1;
    if (kind === 1) this.#peek(this.#counter());
    else if (kind === 2) this.#reset(this.#counter());
    else if (kind === 3) this.#restore();
    else if (kind < 8) this.#settle();
    else this.#check();
  }

  #below(end: number): number {
    return this.#random.below(end);
  }

  #counter(): string {
    return COUNTERS[this.#below(COUNTERS.length)] ?? '';
  }

  #policyOf(counter: string): Policy {
    const policy = POLICIES[counter] as Policy;
    return algorithmOf(policy).scale(policy, (units) => Math.ceil(units * this.#factor));
  }

  #move(): void {
    const steps = [0, 0, 1, 20, 200, 201, 1_000, 7_000];
    this.now += this.#below((steps[this.#below(steps.length)] ?? 0) + 1);
  }

  /** Runs a call in both, and returns the replies. */
  #run(script: string, keys: readonly string[], args: readonly (string | number)[]) {
    this.log.push([this.now, script, keys, args]);
    const expected = this.#redis.run(loadScript(script), keys, args);
    const reply = this.#ledger.run(script, keys, args);
    return { expected, reply };
  }

  #check(): void {
    const isSingle = this.#below(3) === 0;
    const single = this.#policyOf('a:s:k');
    const groups = Array.from({ length: 1 + this.#below(4) }, (): Group => {
      const counters = isSingle ? ['a:s:k'] : COUNTERS.filter(() => this.#below(3) === 0);
      if (counters.length === 0) counters.push(this.#counter());
      const checks = counters.map((counter): Check => {
        const policy = isSingle ? single : this.#policyOf(counter);
        const cost = isSingle || policy.algorithm === 'concurrency' ? 1 : this.#below(5);
        return {
          limit: '',
          counter,
          policy,
          cost,
          shadow: this.#below(4) === 0,
          onFailure: 'local',
          lease: false,
        };
      });
      const permits = checks.map(({ policy }) =>
        policy.algorithm === 'concurrency' ? this.#permit() : undefined,
      );
      const leases = checks.map(({ policy }) =>
        !isSingle && least(policy) === 0 && this.#below(3) === 0
          ? { units: 2 + this.#below(10), parts: 1 + this.#below(8), share: this.#below(3) }
          : undefined,
      );
      return { checks, permits, leases: isSingle ? undefined : leases, deadline: undefined };
    });
    const batch = encodeBatch(groups, '');
    const { expected, reply } = this.#run(
      batch.script === 'check' ? 'check' : 'check_single',
      batch.keys,
      batch.args,
    );
    const replies = batch.decode(reply);
    for (const [i, { allowed, decisions }] of batch.decode(expected).entries()) {
      const group = replies[i];
      assert.equal(group?.allowed, allowed);
      for (const [j, decision] of decisions.entries()) {
        const { isNew, ...rest } = decision as Reply;
        const { isNew: isNewHere, ...here } = group.decisions[j] as Reply;
        assert.deepEqual(here, rest);
        const check = groups[i]?.checks[j] as Check;
        // Redis keeps counters a little longer, and deletes them at a reset.
        const hadUnits =
          rest.remaining + check.cost < algorithmOf(check.policy).capacity(check.policy);
        if (hadUnits) assert.equal(isNewHere, isNew);
        if (allowed && rest.allowed) this.#charges.push({ check, at: rest.at });
      }
    }
  }

  #permit(): string {
    if (this.#below(5) > 0) this.#permits.push(`p${this.#permits.length}`);
    return (
      this.#permits[this.#permits.length - 1 - this.#below(Math.min(6, this.#permits.length))] ??
      'p'
    );
  }

  #settle(): void {
    const policies = new PolicyTable();
    const keys: string[] = [];
    const args: (string | number)[] = [];
    for (let i = this.#below(4); i >= 0; i--) {
      const charge = this.#charges[this.#charges.length - 1 - this.#below(20)];
      const kind = this.#below(4);
      if (kind < 2) {
        keys.push(PERMITS);
        if (kind === 0) args.push('r', this.#permit());
        else args.push('n', policies.indexOf(this.#policyOf(PERMITS)), this.#permit());
      } else if (charge !== undefined && charge.check.policy.algorithm !== 'concurrency') {
        const { counter } = charge.check;
        keys.push(counter);
        const policy = policies.indexOf(this.#policyOf(counter));
        if (kind === 2) args.push('g', policy, 1 + this.#below(5), charge.at);
        else args.push('u', policy, 1 + this.#below(5), charge.at);
      }
    }
    if (keys.length === 0) return;
    this.#run('settle', keys, [...policies.arguments, ...args]);
  }

  #restore(): void {
    const counter = COUNTERS[this.#below(4)] ?? '';
    const policy = this.#policyOf(counter) as WindowedPolicy;
    const algorithm = algorithmOf(policy);
    let state = algorithm.decide(
      policy,
      undefined,
      this.#below(10),
      this.now - this.#below(1_500),
    ).next;
    const later = algorithm.decide(policy, state, this.#below(10), this.now);
    if (later.allowed) state = later.next;
    const { remaining } = algorithm.decide(policy, state, 0, this.now);
    const numbers = this.#below(4) === 0 ? [] : algorithm.luaState(state);
    const args = [
      1,
      ...algorithm.luaArguments(policy),
      1,
      this.#below(6),
      remaining,
      numbers.length,
      ...numbers,
    ];
    const { expected, reply } = this.#run('restore', [counter], args);
    assert.deepEqual(reply, expected);
  }

  #peek(counter: string): void {
    const policy = this.#policyOf(counter);
    const { expected, reply } = this.#run(
      'peek',
      [counter],
      [1, ...algorithmOf(policy).luaArguments(policy)],
    );
    const [present, ...rest] = expected as number[];
    const [presentHere, ...here] = reply as number[];
    assert.deepEqual(here, rest);
    if (Number(rest[1]) > 0) assert.equal(presentHere, present);
  }

  #reset(counter: string): void {
    this.#run('reset', [counter], []);
    this.#peek(counter);
  }
}

/** The lowest cost of a check. */
function least(policy: Policy): number {
  return policy.algorithm.endsWith('window') ? 0 : 1;
}

describe('Ledger', () => {
  it(`replies like the Lua scripts to random calls (${SEEDS.length} histories)`, () => {
    for (const seed of SEEDS) {
      const calls = new Calls(seed);
      try {
        for (let i = 0; i < CALLS; i++) calls.next();
      } catch (cause) {
        const last = calls.log.slice(-20).map((call) => JSON.stringify(call));
        throw new Error(`history ${seed} ends with\n${last.join('\n')}`, { cause });
      }
    }
  });

  it('has all counters of a key in one partition', () => {
    assert.equal(partitionOf('a:w36.1m:ip=1::2'), partitionOf('b:t.1h:ip=1::2'));
  });

  it('charges nothing if a call is malformed', () => {
    const ledger = new TestLedger();
    const valid = [2, 's', 10, 60_000, 36, 's', 10, 60_000, 36, 18, 34];
    for (const args of [
      valid.with(2, 0),
      valid.with(3, 0),
      valid.with(4, 1),
      valid.with(1, 'x'),
      valid.with(10, 50),
      valid.with(10, -34),
      valid.with(10, '34'),
      valid.slice(0, -1),
      valid.slice(0, 3),
    ]) {
      assert.throws(() => ledger.run('check', [KEY, KEY], args), WireError, JSON.stringify(args));
    }
    assert.equal(ledger.size, 0);
    assert.throws(() => ledger.run('check_single', [KEY], [10, 60_000]), WireError);
    assert.throws(() => ledger.run('unknown', [KEY], []), WireError);
  });
});

const KEY = 'a:s:k';
const PARTITION = partitionOf(KEY);

/** Decides on one counter with 10 units per minute. */
class TestLedger extends Ledger {
  constructor() {
    super({ ...OPTIONS, clock: systemClock });
    this.close();
  }

  charge(units: number): void {
    this.run('settle', [KEY], [1, 's', 10, 60_000, 36, 'u', 1, units, Date.now()]);
  }

  refund(units: number): void {
    this.run('settle', [KEY], [1, 's', 10, 60_000, 36, 'g', 1, units, Date.now()]);
  }

  get remaining(): unknown {
    return (this.run('peek', [KEY], [1, 's', 10, 60_000, 36]) as readonly Json[])[1];
  }

  /** Gives the partition to another instance. */
  moveTo(other: Ledger, isHolder = true): void {
    const counters = [...this.read(PARTITION)];
    this.release(PARTITION);
    other.merge(PARTITION, JSON.parse(JSON.stringify(counters)), isHolder);
  }
}

describe('counters of a ledger that move to another instance', () => {
  it('keep their units', () => {
    const [a, b] = [new TestLedger(), new TestLedger()];
    a.charge(7);
    a.run('settle', [PERMITS], [1, 'c', 3, 10_000, 0, 'n', 1, 'permit']);
    a.moveTo(b);
    assert.equal(b.remaining, 3);
    assert.deepEqual(b.run('peek', [PERMITS], [1, 'c', 3, 10_000, 0]), [1, 2, 10_000]);
  });

  it('replace an older copy, also with fewer units', () => {
    const [a, b] = [new TestLedger(), new TestLedger()];
    a.charge(9);
    b.merge(PARTITION, [...a.read(PARTITION)], true);
    a.refund(5);
    a.moveTo(b);
    assert.equal(b.remaining, 6);
  });

  it('do not replace a higher count of an instance that has decided, too', () => {
    const [a, b, c] = [new TestLedger(), new TestLedger(), new TestLedger()];
    a.charge(6);
    b.charge(4);
    a.moveTo(c);
    b.moveTo(c, false);
    assert.equal(c.remaining, 4);
    c.charge(2);
    b.moveTo(c);
    assert.equal(c.remaining, 2);
  });

  it('stay reset, and are not new', () => {
    const [a, b] = [new TestLedger(), new TestLedger()];
    a.charge(10);
    assert.equal(a.run('reset', [KEY], []), 1);
    assert.equal(a.run('reset', [KEY], []), 0);
    assert.deepEqual(a.run('peek', [KEY], [1, 's', 10, 60_000, 36]), [0, 10, 0]);
    a.moveTo(b);
    assert.deepEqual((b.run('check_single', [KEY], [10, 60_000, 36]) as readonly Json[])[1], 9);
  });

  it('are reported as changed once', () => {
    const [a, b] = [new TestLedger(), new TestLedger()];
    a.charge(1);
    a.charge(1);
    const changed = a.takeChanged(PARTITION);
    assert.deepEqual(changed, [...a.read(PARTITION)]);
    assert.deepEqual(a.takeChanged(PARTITION), []);
    b.merge(PARTITION, changed, false);
    assert.deepEqual(b.takeChanged(PARTITION), changed);
  });
});
