/** The arrows and invariants of the model, with the shipped scripts in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { RECOVERY_MS } from '../../../src/redis/recovery-timing.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { NodePhases } from '../../../src/sharing/redis/node-phases.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../src/sharing/redis/redis-strategy.ts';
import type { Phase } from '../../../src/sharing/remote/counter-store.ts';
import type { Check, Reservation } from '../../../src/sharing/strategy.ts';
import { check } from '../../support/conformance/strategy.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const NODE = 'redis';
const LIMIT = 100;
const POLICY = { algorithm: 'fixed-window', limit: LIMIT, windowMs: DAY_MS } as const;
const PERMITS = { algorithm: 'concurrency', limit: 2, permitTtlMs: 30_000 } as const;
const STEP_MS = 10;
const LATENCY_MS = 10;
/** Covers the next probe or watermark, and a recovery. */
const SETTLED_MS = 4_000;
const REFUSED = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');

function quota(cost = 1, onFailure: Check['onFailure'] = 'local', counter = 'key'): Check {
  return check(POLICY, { counter, cost, onFailure });
}

function permit(onFailure: Check['onFailure'] = 'deny'): Check {
  return check(PERMITS, { counter: 'parallel', onFailure });
}

/** One instance of a fleet of two, and its connection. */
class Instance implements ScriptRunner {
  readonly store = new RedisStore(this, redisKeys('test'));
  readonly strategy: RedisStrategy;
  /** The phases that the node has had since the start, sampled at each step. */
  readonly phases: Phase[] = ['serving'];
  /** Selects the calls that fail, by the name of their script. */
  refuses: (script: string) => boolean = () => false;
  reconnect = (): void => {};
  /** The node that serves the only slot, according to the slot map of this instance. */
  node = NODE;
  readonly #fixture: Fixture;

  constructor(fixture: Fixture, number: number) {
    this.#fixture = fixture;
    this.strategy = new RedisStrategy({
      clock: fixture.clock,
      random: seededRandom(number + 1),
      store: this.store,
      instance: `instance-${number}`,
      liveProcesses: () => 2,
      timeoutMs: 50,
      telemetry: silentTelemetry,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    });
  }

  get phase(): Phase {
    return this.store.phaseOf(0);
  }

  slotOf(): number {
    return 0;
  }

  nodeOf(): string {
    return this.node;
  }

  onReconnect(listener: (node: string) => void): void {
    this.reconnect = () => listener(NODE);
  }

  together(send: () => void): void {
    send();
  }

  readonly run: ScriptRunner['run'] = async (script, keys, args) => {
    if (this.refuses(script.name)) throw REFUSED;
    const reply = this.#fixture.data.run(script, keys, args);
    await new Promise<void>((resolve) => this.#fixture.clock.after(LATENCY_MS, resolve));
    return reply;
  };
}

class Fixture {
  readonly clock = new VirtualClock(20_000 * DAY_MS);
  readonly data = new RedisData(() => this.clock.now());
  readonly #instances: Instance[] = [];

  async add(): Promise<Instance> {
    const instance = new Instance(this, this.#instances.length);
    await this.finish(instance.strategy.start());
    this.#instances.push(instance);
    return instance;
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      this.clock.advance(STEP_MS);
      await new Promise((resolve) => setImmediate(resolve));
      for (const { phases, phase } of this.#instances) {
        if (phases.at(-1) !== phase) phases.push(phase);
      }
    }
  }

  async finish<T>(work: T | Promise<T>): Promise<T> {
    await this.pass(10 * STEP_MS);
    return work;
  }

  spend({ strategy }: Instance, on: Check): Promise<Reservation> {
    return this.finish(strategy.reserve([on]));
  }

  async used({ strategy }: Instance, on = quota()): Promise<number> {
    return LIMIT - (await this.finish(strategy.peek(on))).remaining;
  }

  /** Opens the circuit breaker, without allowing a request. */
  async cutOff(instance: Instance): Promise<void> {
    instance.refuses = () => true;
    for (let failures = 0; failures < 3; failures++) await this.spend(instance, quota(1, 'deny'));
  }

  reconnect(instance: Instance): void {
    instance.refuses = () => false;
    instance.reconnect();
  }

  /** Shows the instance that another node serves the slot. */
  replaceNode(instance: Instance, successor = 'replica'): void {
    instance.refuses = () => false;
    instance.node = successor;
  }
}

describe('a node that has lost nothing', () => {
  it('serves at once when it is new', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();

    assert.equal((await fixture.spend(instance, quota(1, 'deny'))).failure, undefined);
    assert.deepEqual(instance.phases, ['serving']);
  });

  it('is only asked after a reconnect, and `deny` rejects no request', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();
    fixture.reconnect(instance);

    assert.equal((await fixture.spend(instance, quota(1, 'deny'))).failure, undefined);
    assert.deepEqual(instance.phases, ['serving', 'asking', 'serving']);
  });

  it('is charged after an outage, which does not disturb the other instances', async () => {
    const fixture = new Fixture();
    const [cutOff, other] = [await fixture.add(), await fixture.add()];
    await fixture.cutOff(cutOff);
    await fixture.spend(cutOff, quota(10));
    fixture.reconnect(cutOff);
    await fixture.pass(SETTLED_MS);

    assert.deepEqual(cutOff.phases, ['serving', 'down', 'asking', 'charging', 'serving']);
    assert.deepEqual(other.phases, ['serving']);
    assert.equal(await fixture.used(other), 10);
  });

  it('gets back a missing counter, and no other', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();
    const unused = quota(20, 'local', 'other');
    await fixture.spend(instance, quota(10));
    await fixture.spend(instance, unused);
    fixture.data.delete(':c:');
    await fixture.spend(instance, quota());
    await fixture.pass(SETTLED_MS);

    assert.deepEqual([await fixture.used(instance), await fixture.used(instance, unused)], [11, 0]);
    assert.deepEqual(instance.phases, ['serving']);
  });
});

describe('a node that returns empty', () => {
  /** The first instance has seen 40 units, and the second has allowed 10 without knowing them. */
  async function crash() {
    const fixture = new Fixture();
    const [knowing, charging] = [await fixture.add(), await fixture.add()];
    await fixture.spend(knowing, quota(40));
    await fixture.cutOff(knowing);
    await fixture.cutOff(charging);
    await fixture.spend(charging, quota(10));
    fixture.data.delete();
    return { fixture, knowing, charging };
  }

  it('is restored by all instances before any of them charges, and all end together', async () => {
    const { fixture, knowing, charging } = await crash();
    fixture.reconnect(charging);
    await fixture.pass(RECOVERY_MS / 2);
    fixture.reconnect(knowing);
    await fixture.pass(RECOVERY_MS / 2 - 100);
    assert.deepEqual([knowing.phase, charging.phase], ['charging', 'charging']);
    await fixture.pass(200);

    assert.deepEqual(knowing.phases.slice(-4), ['asking', 'restoring', 'charging', 'serving']);
    assert.equal(charging.phase, 'serving');
    assert.equal(await fixture.used(knowing), 50);
  });

  for (const script of ['watermark', 'recover']) {
    it(`does not serve while ${script}.lua fails, and is restored afterwards`, async () => {
      const { fixture, knowing } = await crash();
      knowing.refuses = (name) => name === script;
      knowing.reconnect();
      await fixture.pass(SETTLED_MS);
      assert.ok(!knowing.phases.slice(1).includes('serving'));

      knowing.refuses = () => false;
      await fixture.pass(SETTLED_MS);
      assert.equal(await fixture.used(knowing), 40);
    });
  }

  it('lowers no account by a reply that follows the loss status', async () => {
    const fixture = new Fixture();
    const [knowing, other] = [await fixture.add(), await fixture.add()];
    await fixture.spend(knowing, quota(40, 'allow'));
    fixture.data.delete();
    await fixture.spend(other, quota(1, 'allow'));
    fixture.reconnect(knowing);
    const { decisions } = await fixture.spend(knowing, quota(1, 'allow'));
    await fixture.pass(SETTLED_MS);

    assert.equal(decisions[0]?.remaining, LIMIT - 41);
    assert.equal(await fixture.used(knowing), 41);
  });

  it('gets no refund from the outage, because the restored count already contains it', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();
    const [decision] = (await fixture.spend(instance, quota(40))).decisions;
    assert.ok(decision);
    await fixture.cutOff(instance);
    instance.strategy.settle(quota(40), decision, 30);
    await fixture.pass(STEP_MS);
    fixture.data.delete();
    fixture.reconnect(instance);
    // A refund that arrives before the restore finds no units, and would go unnoticed.
    instance.refuses = (script) => script === 'settle' && instance.phase !== 'serving';
    await fixture.pass(SETTLED_MS);

    assert.equal(await fixture.used(instance), 30);
  });

  it('is restored again if it loses its data during the recovery', async () => {
    const { fixture, knowing } = await crash();
    fixture.reconnect(knowing);
    await fixture.pass(RECOVERY_MS - 200);
    fixture.data.delete();
    fixture.reconnect(knowing);
    await fixture.pass(SETTLED_MS);

    assert.equal(await fixture.used(knowing), 40);
  });

  it('makes an instance wait that starts during the recovery', async () => {
    const { fixture, knowing } = await crash();
    fixture.reconnect(knowing);
    await fixture.pass(100);
    const newcomer = await fixture.add();

    assert.equal((await fixture.spend(newcomer, quota(1, 'deny', 'other'))).allowed, false);
    await fixture.pass(RECOVERY_MS);
    assert.equal(newcomer.phase, 'serving');
  });
});

describe('a node that takes over while permits are held', () => {
  /** Each of two instances holds one of the two permits. */
  async function holdAll() {
    const fixture = new Fixture();
    const [first, second] = [await fixture.add(), await fixture.add()];
    for (const instance of [first, second]) await fixture.spend(instance, permit());
    await fixture.pass(SETTLED_MS);
    return { fixture, first, second };
  }

  it('decides at once after a handover', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();
    await fixture.spend(instance, permit());
    fixture.replaceNode(instance);

    assert.equal((await fixture.spend(instance, permit())).allowed, true);
    assert.equal((await fixture.spend(instance, permit())).allowed, false);
    assert.deepEqual(instance.phases, ['serving']);
  });

  it('gets the permits of an instance before its first check', async () => {
    const fixture = new Fixture();
    const instance = await fixture.add();
    for (let held = 0; held < PERMITS.limit; held++) await fixture.spend(instance, permit());
    fixture.data.delete(':c:');
    fixture.replaceNode(instance);

    assert.equal((await fixture.spend(instance, permit())).allowed, false);
  });

  for (const [failures, pauseMs] of [
    [1, 0],
    [3, 0],
    // A probe removes the failed node before a request finds its successor.
    [3, 500],
  ] as const) {
    it(`waits for all permits ${pauseMs} ms after ${failures} failed checks`, async () => {
      const { fixture, first, second } = await holdAll();
      first.refuses = () => true;
      for (let failed = 0; failed < failures; failed++) await fixture.spend(first, permit());
      await fixture.cutOff(second);
      // The permits have expired. The watermarks are intact, so the loss status is `unchanged`.
      fixture.data.delete(':c:');
      fixture.replaceNode(first);
      await fixture.pass(pauseMs);
      assert.equal((await fixture.spend(first, permit())).allowed, false);

      fixture.replaceNode(second);
      await fixture.spend(second, permit());
      await fixture.pass(SETTLED_MS);
      const { allowed, failure } = await fixture.spend(first, permit());
      assert.deepEqual({ allowed, failure }, { allowed: false, failure: undefined });

      fixture.replaceNode(first, 'repaired');
      assert.equal((await fixture.spend(first, permit())).failure, undefined, 'a handover follows');
    });
  }

  it('waits for all permits if it takes over during a recovery', async () => {
    const { fixture, first } = await holdAll();
    fixture.data.delete(':c:');
    fixture.reconnect(first);
    await fixture.pass(100);
    fixture.replaceNode(first);

    assert.equal((await fixture.spend(first, permit())).allowed, false);
  });

  it('is restored if it has lost data, even though no check has failed', async () => {
    const { fixture, first } = await holdAll();
    fixture.data.delete();
    fixture.replaceNode(first);
    await fixture.spend(first, quota(1, 'deny'));

    assert.equal(first.phase, 'restoring');
    assert.equal((await fixture.spend(first, permit())).allowed, false);
  });
});

describe('the timer of a node', () => {
  it('starts over for a loss only once, and keeps the longest duration', async () => {
    const fixture = new Fixture();
    const { store } = await fixture.add();
    const timers = [];
    for (const [needed, durationMs] of [
      ['serving', 1_500],
      ['charging', 3_000],
      ['serving', 1_500],
      ['restoring', 1_500],
      ['restoring', 1_500],
    ] as const) {
      const timer = await fixture.finish(store.joinRecovery(NODE, needed, durationMs));
      timers.push([timer.leftMs, timer.hasRestores]);
    }

    assert.deepEqual(timers, [
      [0, false],
      [3_000, false],
      [2_900, false],
      [3_000, true],
      [2_900, true],
    ]);
  });
});

describe('the phases of a node', () => {
  it('cannot skip the loss status after an outage, or the charges after a restore', () => {
    const phases = new NodePhases();
    phases.enter(NODE, 'down');
    assert.throws(() => phases.enter(NODE, 'serving'), /cannot go from down to serving/);
    assert.throws(() => phases.enter(NODE, 'charging'), /cannot go from down to charging/);
    phases.enter(NODE, 'restoring');
    assert.throws(() => phases.enter(NODE, 'serving'), /cannot go from restoring to serving/);
  });
});
