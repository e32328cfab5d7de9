/** Hundreds of instances return to a node after its outage, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { reconnectDelay } from '../../../src/redis/connections/connection-options.ts';
import { heartbeatIntervalMs } from '../../../src/redis/fleet-timing.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { recoveryMs } from '../../../src/redis/recovery-timing.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../src/sharing/redis/redis-strategy.ts';
import type { Check, Reservation } from '../../../src/sharing/strategy.ts';
import { check } from '../../support/conformance/strategy.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const DAY_MS = 24 * 60 * 60 * 1_000;
const INSTANCES = 600;
/** Most tests run only this part of the fleet. It still has the timing of the whole fleet. */
const SAMPLE = 100;
const WINDOW_MS = recoveryMs(INSTANCES);
const STEP_MS = 20;
const BUCKET_MS = 100;
const REFUSED = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');

/** The longest pause before a reconnect, and half a second for the first calls. */
function reconnectedWithinMs(instances: number): number {
  const slowest = { ...seededRandom(1), next: () => 1 };
  return reconnectDelay(10, { random: slowest, liveProcesses: () => instances }) + 500;
}

function quota(counter: string, limit: number, onFailure: Check['onFailure'] = 'local'): Check {
  return check({ algorithm: 'fixed-window', limit, windowMs: DAY_MS }, { counter, onFailure });
}

/** Keys that end with 1 are on the node that stays healthy, and all others on the failing node. */
function slotOf(key: string): number {
  return /1\}?$/.test(key) ? 1 : 0;
}

/** Runs the shipped client and scripts. Connections retry like the real ones. */
class Fleet {
  readonly clock = new VirtualClock(20_000 * DAY_MS);
  readonly failing = new RedisData(() => this.clock.now());
  readonly healthy = new RedisData(() => this.clock.now());
  readonly instances: RedisStrategy[] = [];
  /** The times at which the failing node was asked, by the name of the script or the event. */
  readonly calls: { readonly name: string; readonly at: number }[] = [];
  readonly #disconnects: (() => void)[] = [];
  #isUp = true;

  static async start(running = SAMPLE): Promise<Fleet> {
    const fleet = new Fleet();
    for (let i = 0; i < running; i++) {
      await fleet.add(INSTANCES);
      // Real instances do not start at the same moment, so their timers differ.
      fleet.clock.advance((2 * INSTANCES) / running);
    }
    await fleet.pass(WINDOW_MS);
    return fleet;
  }

  /** Starts an instance that believes in a fleet of the given size. */
  async add(fleetSize: number): Promise<RedisStrategy> {
    const { clock } = this;
    const random = seededRandom(this.instances.length + 1);
    const liveProcesses = (): number => fleetSize;
    let isConnected = true;
    let onReconnect = (_node: string): void => {};

    const retry = (attempt: number): void => {
      clock.after(reconnectDelay(attempt, { random, liveProcesses }), () => {
        if (!this.#isUp) return retry(attempt + 1);
        isConnected = true;
        this.#record('connect');
        onReconnect('failing');
      });
    };
    this.#disconnects.push(() => {
      isConnected = false;
      retry(1);
    });

    const runner: ScriptRunner = {
      slotOf,
      nodeOf: (slot) => (slot === 1 ? 'healthy' : 'failing'),
      together: (send) => send(),
      onReconnect: (listener) => {
        onReconnect = listener;
      },
      run: async (script, keys, args) => {
        if (keys.some((key) => slotOf(key) === 1)) return this.healthy.run(script, keys, args);
        if (!isConnected) throw REFUSED;
        this.#record(script.name);
        return this.failing.run(script, keys, args);
      },
    };
    const strategy = new RedisStrategy({
      clock,
      random,
      liveProcesses,
      store: new RedisStore(runner, redisKeys('test')),
      instance: `instance-${this.instances.length}`,
      timeoutMs: 50,
      telemetry: silentTelemetry,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    });
    this.instances.push(strategy);
    await strategy.start();
    return strategy;
  }

  #record(name: string): void {
    this.calls.push({ name, at: this.clock.monotonic() });
  }

  crash(): void {
    this.#isUp = false;
    this.failing.delete();
    for (const disconnect of this.#disconnects) disconnect();
  }

  restart(): void {
    this.#isUp = true;
    this.calls.length = 0;
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await new Promise((resolve) => setImmediate(resolve));
      this.clock.advance(STEP_MS);
    }
  }

  /** Sends one request to each instance. */
  async request(checkOf: (index: number) => Check): Promise<readonly Reservation[]> {
    const pending = this.instances.map((instance, index) => instance.reserve([checkOf(index)]));
    await this.pass(2 * STEP_MS);
    return Promise.all(pending);
  }

  /** Returns the highest number of these calls in any bucket of time. */
  peakOf(name: string): number {
    const calls = this.calls.filter((call) => call.name === name);
    const buckets = Map.groupBy(calls, ({ at }) => Math.floor(at / BUCKET_MS));
    return Math.max(...buckets.values().map((bucket) => bucket.length));
  }
}

function countAllowed(reservations: readonly Reservation[]): number {
  return reservations.filter(({ allowed }) => allowed).length;
}

describe('a large fleet whose node restarts empty', () => {
  it('reconnects, restores and charges at staggered times, and loses no unit', async () => {
    const fleet = await Fleet.start(INSTANCES);
    const limit = 10 * INSTANCES;
    const own = (index: number): Check => quota(`own-${index}-key`, limit);
    await fleet.request(own);
    fleet.crash();
    await fleet.pass(3_000);
    assert.equal(countAllowed(await fleet.request(own)), INSTANCES);
    fleet.restart();
    await fleet.pass(WINDOW_MS + 1_500);

    for (const name of ['connect', 'recover', 'restore']) {
      const peak = fleet.peakOf(name);
      assert.ok(peak > 0 && peak <= INSTANCES / 3, `${peak} times ${name} in ${BUCKET_MS} ms`);
    }
    const restores = fleet.calls.filter(({ name }) => name === 'restore');
    assert.equal(restores.length, 3 * INSTANCES, 'each instance restores, charges and reads once');
    for (const reservation of await fleet.request(own)) {
      assert.equal(reservation.failure, undefined);
      assert.equal(reservation.decisions[0]?.remaining, limit - 3);
    }
  });

  it('keeps the limit, although a new instance believes that it is alone', async () => {
    const fleet = await Fleet.start();
    const limit = 3 * SAMPLE;
    const shared = (): Check => quota('shared', limit);
    // An instance that has seen the last unit knows that nothing is left.
    for (let round = 0; round < 4; round++) await fleet.request(shared);
    fleet.crash();
    await fleet.pass(1_000);
    fleet.restart();
    await fleet.add(1);
    fleet.instances.pop();

    for (let passed = 0; passed < WINDOW_MS + 1_000; passed += 500) {
      assert.equal(countAllowed(await fleet.request(shared)), 0);
      await fleet.pass(460);
      if (passed !== 1_500) continue;

      const newcomer = await fleet.add(1);
      const reservation = newcomer.reserve([quota('unknown', limit)]);
      await fleet.pass(2 * STEP_MS);
      assert.notEqual((await reservation).failure, undefined, 'the newcomer waits for the fleet');
      fleet.instances.pop();
    }
  });

  it('gives out no quota with `deny` before the instance that knows it has restored', async () => {
    const fleet = await Fleet.start();
    const used = (index: number): Check => quota(`used-${index % SAMPLE}-key`, 1, 'deny');
    await fleet.request(used);
    fleet.crash();
    await fleet.pass(1_000);
    fleet.restart();

    for (let round = 1; round * 500 < WINDOW_MS + 1_000; round++) {
      await fleet.pass(460);
      assert.equal(countAllowed(await fleet.request((index) => used(index + round))), 0);
    }
  });

  it('starts over if the node restarts again', async () => {
    const fleet = await Fleet.start();
    const used = (index: number): Check => quota(`used-${index % SAMPLE}-key`, 1, 'deny');
    await fleet.request(used);
    for (const upMs of [WINDOW_MS - 800, WINDOW_MS + 1_000]) {
      fleet.crash();
      fleet.restart();
      await fleet.pass(upMs);
    }

    const reservations = await fleet.request((index) => used(index + 1));
    assert.ok(reservations.every(({ allowed, failure }) => !allowed && failure === undefined));
  });

  it('gets the units of instances that stop while the fleet restores', async () => {
    const fleet = await Fleet.start();
    const limit = 10 * INSTANCES;
    const own = (index: number): Check => quota(`own-${index}-key`, limit);
    await fleet.request(own);
    fleet.crash();
    await fleet.request(own);
    fleet.restart();
    await fleet.pass(reconnectedWithinMs(INSTANCES));

    const closed = fleet.instances.splice(0).map((instance) => instance.close());
    await fleet.pass(2 * STEP_MS);
    await Promise.all(closed);

    const observer = await fleet.add(1);
    for (let index = 0; index < SAMPLE; index++) {
      assert.equal((await observer.peek(own(index))).remaining, limit - 2);
    }
  });

  it('lets the other node decide all the time', async () => {
    const fleet = await Fleet.start();
    fleet.failing.delete();
    for (const instance of fleet.instances) instance.watermarks.checkAll();

    for (let round = 0; round < 3; round++) {
      const reservations = await fleet.request(() => quota('key-1', 100 * INSTANCES));
      assert.ok(reservations.every(({ failure }) => failure === undefined));
      await fleet.pass(500);
    }
  });
});

describe('the recovery of a fleet', () => {
  it('has the documented duration', () => {
    const sizes = [1, 100, 250, 1_000, 10_000, 20_000, 100_000];
    assert.deepEqual(sizes.map(recoveryMs), [1_500, 1_500, 1_950, 4_200, 31_200, 60_000, 60_000]);
  });

  it('restores until the slowest instance has noticed the loss', () => {
    for (const instances of [500, 1_000, 10_000, 20_000, 39_000]) {
      const noticedMs = Math.max(heartbeatIntervalMs(instances), reconnectedWithinMs(instances));
      assert.ok(noticedMs < (recoveryMs(instances) * 2) / 3, `${instances} instances`);
    }
  });

  it('varies the reconnects of a small fleet without delaying them', () => {
    const fleet = { random: seededRandom(1), liveProcesses: () => 3 };
    for (const attempt of [1, 3, 10]) {
      const delays = Array.from({ length: 100 }, () => reconnectDelay(attempt, fleet));
      assert.ok(new Set(delays).size > 10);
      assert.ok(Math.max(...delays) <= reconnectDelay(attempt));
    }
  });
});
