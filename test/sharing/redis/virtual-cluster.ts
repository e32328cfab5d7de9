/** A fleet on a Redis Cluster of three shards. The shipped client and scripts run in virtual time. */
import assert from 'node:assert/strict';
import type { WindowedPolicy } from '../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import { sleep } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { CounterMemory } from '../../../src/sharing/counter-map.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../src/sharing/redis/redis-strategy.ts';
import type { Check, Decision, Reservation } from '../../../src/sharing/strategy.ts';
import { check } from '../../support/conformance/strategy.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

export const CLUSTER_TIMEOUT_MS = 100;
/** Covers the next probe or watermark, and a recovery. */
export const SETTLED_MS = 4_000;

const SLOTS_PER_SHARD = 5_462;
const KEYS = redisKeys('test');
const REFUSED = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');
const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'redis: the connection was closed');

/** The primary of one third of the slots. */
export class Shard {
  name: string;
  readonly data: RedisData;
  /** The error with which the shard refuses all calls. */
  refusal: StoreError | undefined;
  /** The time from a call to its reply. The shard executes the call immediately. */
  replyMs = 1;
  /** Keeps the restores of clients on their way to the shard, while other calls pass. */
  restoresWaitFor: Promise<void> | undefined;
  /** The executed calls that concern counters. */
  readonly calls: { readonly script: string; readonly keys: readonly string[] }[] = [];
  #hang: PromiseWithResolvers<void> | undefined;
  readonly #clock: VirtualClock;

  constructor(name: string, clock: VirtualClock) {
    this.name = name;
    this.data = new RedisData(() => clock.now());
    this.#clock = clock;
  }

  crash(): void {
    this.refusal = REFUSED;
  }

  hang(): void {
    this.#hang = Promise.withResolvers();
    this.#hang.promise.catch(() => {});
  }

  /** Ends a crash or a hang. The shard has its data, and executes the calls that have waited. */
  resume(): void {
    this.refusal = undefined;
    this.#hang?.resolve();
    this.#hang = undefined;
  }

  /** Ends a hang. The shard refuses the calls that have waited, without executing them. */
  refuseWaitingCalls(): void {
    this.#hang?.reject(REFUSED);
    this.resume();
  }

  /**
   * A replica with the same data takes over. The calls that have waited are lost. The instances see
   * another run of Redis, so they restore the counters that they have used most recently.
   */
  takeOver(): void {
    this.#hang?.reject(CLOSED);
    this.resume();
    this.name = `replica of ${this.name}`;
    this.data.failOver();
  }

  readonly run: ScriptRunner['run'] = async (script, keys, args) => {
    if (this.refusal !== undefined) throw this.refusal;
    if (this.#hang !== undefined) await this.#hang.promise;

    const isRestore = script.name === 'restore' && keys.some((key) => key.includes('client-'));
    if (isRestore && this.restoresWaitFor !== undefined) await this.restoresWaitFor;

    if (keys[0]?.includes(':c:') === true) this.calls.push({ script: script.name, keys });
    const reply = this.data.run(script, keys, args);
    await sleep(this.#clock, this.replyMs);
    return reply;
  };
}

/** Instances are known by their numbers. The counters of a client are on `home` by default. */
export class VirtualCluster {
  readonly clock = new VirtualClock(20_000 * DAY_MS);
  readonly home = new Shard('a', this.clock);
  readonly others = [new Shard('b', this.clock), new Shard('c', this.clock)] as const;
  readonly shards = [this.home, ...this.others];
  /** The numbers of all instances. */
  readonly all: number[] = [];
  /** What all instances have reported to their operators. */
  readonly reported = { restored: 0, missing: 0, uncertain: 0 };
  readonly #instances: RedisStrategy[] = [];
  readonly #runner: ScriptRunner = {
    slotOf: hashSlot,
    nodeOf: (slot) => this.#shardOf(slot).name,
    onReconnect: () => {},
    together: (send) => send(),
    run: (script, keys, args) => {
      const slots = new Set(keys.map(hashSlot));
      assert.equal(slots.size, 1, 'the keys of a call share a slot');
      return this.#shardOf(hashSlot(keys[0] ?? '')).run(script, keys, args);
    },
  };
  readonly #store = new RedisStore(this.#runner, KEYS);
  #lastClient = 0;

  /** @param memory holds the accounts of all instances */
  static async start(instances = 3, memory?: CounterMemory): Promise<VirtualCluster> {
    const cluster = new VirtualCluster();
    for (let number = 0; number < instances; number++) {
      await cluster.#add(number, instances, memory);
    }
    return cluster;
  }

  async #add(number: number, instances: number, memory?: CounterMemory): Promise<void> {
    const { reported } = this;
    const strategy = new RedisStrategy({
      clock: this.clock,
      random: seededRandom(number + 1),
      store: new RedisStore(this.#runner, KEYS),
      instance: `instance-${number}`,
      liveProcesses: () => instances,
      timeoutMs: CLUSTER_TIMEOUT_MS,
      memory,
      telemetry: {
        ...silentTelemetry,
        counterRestored: () => void reported.restored++,
        uncertainCharges: (_reason, count) => {
          reported.uncertain += count;
        },
      },
      onMissing: () => void reported.missing++,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    });
    this.all.push(number);
    this.#instances.push(strategy);
    await this.finish(strategy.start());
  }

  #shardOf(slot: number): Shard {
    return this.shards[Math.floor(slot / SLOTS_PER_SHARD)] ?? assert.fail(`no slot ${slot}`);
  }

  instance(number: number): RedisStrategy {
    return this.#instances[number] ?? assert.fail(`no instance ${number}`);
  }

  /** Returns the check of a new client. */
  client(policy: Check['policy'], more: Partial<Check> = {}, shard = this.home): Check {
    for (;;) {
      this.#lastClient += 1;
      const counter = `limit:state:client-${this.#lastClient}`;
      const isOnShard = this.#shardOf(this.#store.slotOf(counter)) === shard;
      if (isOnShard) return check(policy, { counter, ...more });
    }
  }

  /** Returns the shard that has the substitute of a client's counter. */
  substituteShardOf({ counter }: Check): Shard {
    const name = this.#store.substituteOf(counter) ?? assert.fail('no substitute');
    return this.#shardOf(this.#store.slotOf(name));
  }

  async pass(ms: number, stepMs = 10): Promise<void> {
    for (let left = ms; left > 0; left -= stepMs) {
      await new Promise((resolve) => setImmediate(resolve));
      this.clock.advance(Math.min(left, stepMs));
    }
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Lets time pass until the work is done. */
  async finish<T>(work: T | Promise<T>): Promise<T> {
    let isDone = false;
    const result = Promise.resolve(work).finally(() => {
      isDone = true;
    });
    result.catch(() => {});
    await this.pass(0);
    while (!isDone) await this.pass(1);
    return result;
  }

  reserve(instance: number, ...checks: Check[]): Promise<Reservation> {
    return this.finish(this.instance(instance).reserve(checks));
  }

  /** Returns the decision on a request with one check. */
  async decide(instance: number, client: Check): Promise<Decision> {
    const { decisions } = await this.reserve(instance, client);
    return decisions[0] ?? assert.fail('no decision');
  }

  /** Sends requests to the instances in turn, `gapMs` apart. Returns how many were allowed. */
  async send(count: number, instances: number[], client: Check, gapMs = 0): Promise<number> {
    let allowed = 0;
    for (let i = 0; i < count; i++) {
      const nextAt = this.clock.now() + gapMs;
      const reservation = await this.reserve(instances[i % instances.length] ?? 0, client);
      if (reservation.allowed) allowed += 1;
      await this.pass(nextAt - this.clock.now(), CLUSTER_TIMEOUT_MS / 2);
    }
    return allowed;
  }

  /** Sends the three requests to each instance that open its circuit breaker for `home`. */
  async noticeFailure(): Promise<void> {
    const policy: WindowedPolicy = { algorithm: 'fixed-window', limit: 1, windowMs: 1_000 };
    await this.send(3 * this.all.length, this.all, this.client(policy, { onFailure: 'allow' }));
  }

  /** Ends all failures, and waits until the instances have sent everything. */
  async recover(): Promise<void> {
    for (const shard of this.shards) shard.resume();
    await this.pass(SETTLED_MS);
  }

  /** Returns the units of a client's real counter, up to its capacity. */
  async used(client: Check): Promise<number> {
    const { remaining } = await this.finish(this.#store.peek(client));
    return algorithmOf(client.policy).capacity(client.policy) - remaining;
  }
}
