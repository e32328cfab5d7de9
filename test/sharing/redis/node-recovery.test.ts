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
  readonly #scene: Scene;

  constructor(scene: Scene, number: number) {
    this.#scene = scene;
    this.strategy = new RedisStrategy({
      clock: scene.clock,
      random: seededRandom(number + 1),
      store: this.store,
      instance: `instance-${number}`,
      liveInstances: () => 2,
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
    const reply = this.#scene.data.run(script, keys, args);
    await new Promise<void>((resolve) => this.#scene.clock.after(LATENCY_MS, resolve));
    return reply;
  };
}

class Scene {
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
    const scene = new Scene();
    const instance = await scene.add();

    assert.equal((await scene.spend(instance, quota(1, 'deny'))).failure, undefined);
    assert.deepEqual(instance.phases, ['serving']);
  });

  it('is only asked after a reconnect, and `deny` rejects no request', async () => {
    const scene = new Scene();
    const instance = await scene.add();
    scene.reconnect(instance);

    assert.equal((await scene.spend(instance, quota(1, 'deny'))).failure, undefined);
    assert.deepEqual(instance.phases, ['serving', 'asking', 'serving']);
  });

  it('is charged after an outage, which does not disturb the other instances', async () => {
    const scene = new Scene();
    const [cutOff, other] = [await scene.add(), await scene.add()];
    await scene.cutOff(cutOff);
    await scene.spend(cutOff, quota(10));
    scene.reconnect(cutOff);
    await scene.pass(SETTLED_MS);

    assert.deepEqual(cutOff.phases, ['serving', 'down', 'asking', 'charging', 'serving']);
    assert.deepEqual(other.phases, ['serving']);
    assert.equal(await scene.used(other), 10);
  });

  it('gets back a missing counter, and no other', async () => {
    const scene = new Scene();
    const instance = await scene.add();
    const unused = quota(20, 'local', 'other');
    await scene.spend(instance, quota(10));
    await scene.spend(instance, unused);
    scene.data.delete(':c:');
    await scene.spend(instance, quota());
    await scene.pass(SETTLED_MS);

    assert.deepEqual([await scene.used(instance), await scene.used(instance, unused)], [11, 0]);
    assert.deepEqual(instance.phases, ['serving']);
  });
});

describe('a node that returns empty', () => {
  /** The first instance has seen 40 units, and the second has allowed 10 without knowing them. */
  async function crash() {
    const scene = new Scene();
    const [knowing, charging] = [await scene.add(), await scene.add()];
    await scene.spend(knowing, quota(40));
    await scene.cutOff(knowing);
    await scene.cutOff(charging);
    await scene.spend(charging, quota(10));
    scene.data.delete();
    return { scene, knowing, charging };
  }

  it('is restored by all instances before any of them charges, and all end together', async () => {
    const { scene, knowing, charging } = await crash();
    scene.reconnect(charging);
    await scene.pass(RECOVERY_MS / 2);
    scene.reconnect(knowing);
    await scene.pass(RECOVERY_MS / 2 - 100);
    assert.deepEqual([knowing.phase, charging.phase], ['charging', 'charging']);
    await scene.pass(200);

    assert.deepEqual(knowing.phases.slice(-4), ['asking', 'restoring', 'charging', 'serving']);
    assert.equal(charging.phase, 'serving');
    assert.equal(await scene.used(knowing), 50);
  });

  for (const script of ['mark', 'recover']) {
    it(`does not serve while ${script}.lua fails, and is restored afterwards`, async () => {
      const { scene, knowing } = await crash();
      knowing.refuses = (name) => name === script;
      knowing.reconnect();
      await scene.pass(SETTLED_MS);
      assert.ok(!knowing.phases.slice(1).includes('serving'));

      knowing.refuses = () => false;
      await scene.pass(SETTLED_MS);
      assert.equal(await scene.used(knowing), 40);
    });
  }

  it('lowers no account by a reply that follows the loss status', async () => {
    const scene = new Scene();
    const [knowing, other] = [await scene.add(), await scene.add()];
    await scene.spend(knowing, quota(40, 'allow'));
    scene.data.delete();
    await scene.spend(other, quota(1, 'allow'));
    scene.reconnect(knowing);
    const { decisions } = await scene.spend(knowing, quota(1, 'allow'));
    await scene.pass(SETTLED_MS);

    assert.equal(decisions[0]?.remaining, LIMIT - 41);
    assert.equal(await scene.used(knowing), 41);
  });

  it('gets no refund from the outage, because the restored count already contains it', async () => {
    const scene = new Scene();
    const instance = await scene.add();
    const [decision] = (await scene.spend(instance, quota(40))).decisions;
    assert.ok(decision);
    await scene.cutOff(instance);
    instance.strategy.settle(quota(40), decision, 30);
    await scene.pass(STEP_MS);
    scene.data.delete();
    scene.reconnect(instance);
    // A refund that arrives before the restore finds no units, and would go unnoticed.
    instance.refuses = (script) => script === 'settle' && instance.phase !== 'serving';
    await scene.pass(SETTLED_MS);

    assert.equal(await scene.used(instance), 30);
  });

  it('is restored again if it loses its data during the recovery', async () => {
    const { scene, knowing } = await crash();
    scene.reconnect(knowing);
    await scene.pass(RECOVERY_MS - 200);
    scene.data.delete();
    scene.reconnect(knowing);
    await scene.pass(SETTLED_MS);

    assert.equal(await scene.used(knowing), 40);
  });

  it('makes an instance wait that starts during the recovery', async () => {
    const { scene, knowing } = await crash();
    scene.reconnect(knowing);
    await scene.pass(100);
    const newcomer = await scene.add();

    assert.equal((await scene.spend(newcomer, quota(1, 'deny', 'other'))).allowed, false);
    await scene.pass(RECOVERY_MS);
    assert.equal(newcomer.phase, 'serving');
  });
});

describe('a node that takes over while permits are held', () => {
  /** Each of two instances holds one of the two permits. */
  async function holdAll() {
    const scene = new Scene();
    const [first, second] = [await scene.add(), await scene.add()];
    for (const instance of [first, second]) await scene.spend(instance, permit());
    await scene.pass(SETTLED_MS);
    return { scene, first, second };
  }

  it('decides at once after a handover', async () => {
    const scene = new Scene();
    const instance = await scene.add();
    await scene.spend(instance, permit());
    scene.replaceNode(instance);

    assert.equal((await scene.spend(instance, permit())).allowed, true);
    assert.equal((await scene.spend(instance, permit())).allowed, false);
    assert.deepEqual(instance.phases, ['serving']);
  });

  it('gets the permits of an instance before its first check', async () => {
    const scene = new Scene();
    const instance = await scene.add();
    for (let held = 0; held < PERMITS.limit; held++) await scene.spend(instance, permit());
    scene.data.delete(':c:');
    scene.replaceNode(instance);

    assert.equal((await scene.spend(instance, permit())).allowed, false);
  });

  for (const [failures, pauseMs] of [
    [1, 0],
    [3, 0],
    // A probe removes the failed node before a request finds its successor.
    [3, 500],
  ] as const) {
    it(`waits for all permits ${pauseMs} ms after ${failures} failed checks`, async () => {
      const { scene, first, second } = await holdAll();
      first.refuses = () => true;
      for (let failed = 0; failed < failures; failed++) await scene.spend(first, permit());
      await scene.cutOff(second);
      // The permits have expired. The watermarks are intact, so the loss status is `unchanged`.
      scene.data.delete(':c:');
      scene.replaceNode(first);
      await scene.pass(pauseMs);
      assert.equal((await scene.spend(first, permit())).allowed, false);

      scene.replaceNode(second);
      await scene.spend(second, permit());
      await scene.pass(SETTLED_MS);
      const { allowed, failure } = await scene.spend(first, permit());
      assert.deepEqual({ allowed, failure }, { allowed: false, failure: undefined });

      scene.replaceNode(first, 'repaired');
      assert.equal((await scene.spend(first, permit())).failure, undefined, 'a handover follows');
    });
  }

  it('waits for all permits if it takes over during a recovery', async () => {
    const { scene, first } = await holdAll();
    scene.data.delete(':c:');
    scene.reconnect(first);
    await scene.pass(100);
    scene.replaceNode(first);

    assert.equal((await scene.spend(first, permit())).allowed, false);
  });

  it('is restored if it has lost data, even though no check has failed', async () => {
    const { scene, first } = await holdAll();
    scene.data.delete();
    scene.replaceNode(first);
    await scene.spend(first, quota(1, 'deny'));

    assert.equal(first.phase, 'restoring');
    assert.equal((await scene.spend(first, permit())).allowed, false);
  });
});

describe('the timer of a node', () => {
  it('starts over for a loss only once, and keeps the longest duration', async () => {
    const scene = new Scene();
    const { store } = await scene.add();
    const timers = [];
    for (const [needed, durationMs] of [
      ['serving', 1_500],
      ['charging', 3_000],
      ['serving', 1_500],
      ['restoring', 1_500],
      ['restoring', 1_500],
    ] as const) {
      const timer = await scene.finish(store.joinRecovery(NODE, needed, durationMs));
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
