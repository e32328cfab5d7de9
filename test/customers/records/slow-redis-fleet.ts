/**
 * Instances whose records are in a real Redis, which is slow by a virtual clock. The fleet counts
 * the records that pass, so tests can bound the work without measuring time.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { sleep, systemClock } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { RecordVersion } from '../../../src/customers/records/record-format.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { RedisRecordStore } from '../../../src/customers/records/redis-record-store.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import type { LuaScript, ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

/** The time that each call takes. */
export const CALL_MS = 100;

const TIMEOUT_MS = 200;
const STEP_MS = 20;
const MAX_WAIT_MS = 300_000;
const KEYS = redisKeys('team');
const LIVE = [KEYS.recordIds, KEYS.records];
const SNAPSHOT = LIVE.map((key) => `${key}:snapshot`);
const COPY = `for i = 1, 2 do redis.call('ZUNIONSTORE', KEYS[i + 2], 1, KEYS[i]) end`;
const STORED_ID = /^[cbeo]:\S+$/;
const MEMBER = /^[cbeo]:\S+ /;

/** Returns a script that takes the time of Redis, in milliseconds, from an additional argument. */
function withGivenTime({ name, source: original }: LuaScript): LuaScript {
  const time = '{ math.floor(given_ms / 1000), given_ms % 1000 * 1000 }';
  const body = original.replace(`redis.call('TIME')`, time);
  const source = `local given_ms = tonumber(table.remove(ARGV))\n${body}`;
  return { name, source, sha: createHash('sha1').update(source).digest('hex') };
}

/** One call of the script. */
export interface CountedCall {
  readonly instance: number;
  /** The IDs of the records that the call has sent, including those that it has removed. */
  readonly written: readonly string[];
  /** The number of records in the reply. */
  read: number;
}

/** What distinguishes an instance. */
interface InstanceOptions {
  /** By how much its wall clock is ahead. */
  readonly skewMs?: number;
  /** The content of its data file. */
  readonly saved?: readonly RecordVersion[];
}

/** The instances, their Redis, and their clock. */
export class SlowRedisFleet implements AsyncDisposable {
  readonly clock = new VirtualClock(systemClock.now());
  readonly instances: Records[] = [];
  /** The calls in the order in which they were sent. Tests may clear the list. */
  readonly calls: CountedCall[] = [];
  /** The most calls that one instance has had in flight. */
  mostInFlight = 0;
  /** Decides whether the connection breaks after Redis has run a call. */
  losesReply: (call: CountedCall) => boolean = () => false;
  /** Decides whether a call times out, and reaches Redis only in {@link deliverLateCalls}. */
  isLate: (call: CountedCall) => boolean = () => false;
  readonly #lateCalls: (() => Promise<unknown>)[] = [];
  readonly #redis: Redis;
  readonly #connection: RedisConnection;
  /** The calls that the real Redis is working on. No virtual time passes meanwhile. */
  readonly #executing = new Set<Promise<unknown>>();

  private constructor(redis: Redis) {
    this.#redis = redis;
    this.#connection = new RedisConnection({
      address: { host: '127.0.0.1', port: redis.port, database: 0 },
      access: NO_CREDENTIALS,
      timeoutMs: PATIENCE_MS,
      clientName: 'test',
      clock: systemClock,
      logger: silentLogger,
    });
  }

  /** Starts a Redis with the customers `c:0`, `c:1` and so on, which are older than any change. */
  static async start(customers: number): Promise<SlowRedisFleet> {
    const fleet = new SlowRedisFleet(await startRedis());
    await fleet.#connection.start();
    const add = `for i = 0, ARGV[1] - 1 do redis.call('ZADD', KEYS[1], i + 1, 'c:' .. i .. ' {}') end`;
    await fleet.#redis.cli('EVAL', add, '1', KEYS.records, String(customers));
    return fleet;
  }

  get written(): number {
    return this.calls.reduce((sum, { written }) => sum + written.length, 0);
  }

  get read(): number {
    return this.calls.reduce((sum, { read }) => sum + read, 0);
  }

  /** Starts an instance, and waits until it has loaded its records. */
  async join(options: InstanceOptions = {}): Promise<Records> {
    const records = this.launch(options);
    await this.runUntil('the instance has its records', () => !records.awaitsFirstSync);
    return records;
  }

  /** Starts an instance, without letting time pass. */
  launch({ skewMs = 0, saved = [] }: InstanceOptions = {}): Records {
    const { instances } = this;
    const clock = systemClockWith({
      now: () => this.clock.now() + skewMs,
      monotonic: () => this.clock.monotonic(),
      after: (ms, fn) => this.clock.after(ms, fn),
      every: (ms, fn) => this.clock.every(ms, fn),
      endOfIteration: (fn) => this.clock.endOfIteration(fn),
    });
    // Without heartbeats, each instance syncs twice a second.
    const heartbeat = {
      carry() {},
      isRunning: false,
      live: 1,
      get instances() {
        return instances.length;
      },
    };
    const random = seededRandom(instances.length + 1);
    const runner = this.#runnerOf(instances.length);
    const store = new RedisRecordStore({ clock, random, runner, keys: KEYS, heartbeat });
    store.replica.merge(saved);

    const records = new Records(clock, store);
    instances.push(records);
    void records.start(silentLogger, errorLogOf(silentLogger));
    return records;
  }

  #runnerOf(instance: number): ScriptRunner {
    let inFlight = 0;
    const run: ScriptRunner['run'] = async (script, keys, args) => {
      // In the arguments of a write, the ID is followed by a version and by a string.
      const isWritten = (arg: string | number, at: number): arg is string =>
        STORED_ID.test(String(arg)) && /^(\{|null$|$)/.test(String(args[at + 2]));
      const call = { instance, written: args.filter(isWritten), read: 0 };
      const execute = () =>
        this.#connection.run(withGivenTime(script), keys, [...args, Math.floor(this.clock.now())]);
      this.calls.push(call);
      if (this.isLate(call)) {
        this.#lateCalls.push(execute);
        await sleep(this.clock, TIMEOUT_MS);
        throw new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
      }

      this.mostInFlight = Math.max(this.mostInFlight, ++inFlight);

      const executed = execute();
      this.#executing.add(executed);
      const reply = await executed.finally(() => this.#executing.delete(executed));
      await sleep(this.clock, CALL_MS);
      inFlight -= 1;

      if (this.losesReply(call)) throw new StoreError('SLUICE_STORE_CONNECTION', 'closed');
      assert(Array.isArray(reply));
      call.read = reply.filter((each) => MEMBER.test(String(each))).length;
      return reply;
    };
    return { run, slotOf: () => 0, nodeOf: () => 'redis', onReconnect() {}, together() {} };
  }

  /** Lets virtual time pass until the condition holds. Resolves with the milliseconds. */
  async runUntil(condition: string, isMet: () => boolean): Promise<number> {
    const start = this.clock.monotonic();
    while (!isMet()) {
      assert(this.clock.monotonic() - start < MAX_WAIT_MS, `not in time: ${condition}`);
      this.clock.advance(STEP_MS);
      do {
        await Promise.allSettled(this.#executing);
        await nextIteration();
      } while (this.#executing.size > 0);
    }
    return this.clock.monotonic() - start;
  }

  async runFor(ms: number): Promise<void> {
    const end = this.clock.monotonic() + ms;
    await this.runUntil('the time has passed', () => this.clock.monotonic() >= end);
  }

  /** Lets virtual time pass until `work` has ended. Resolves with the milliseconds. */
  async finish(work: Promise<unknown>): Promise<number> {
    let hasEnded = false;
    const ended = work.finally(() => {
      hasEnded = true;
    });
    const [ms] = await Promise.all([this.runUntil('the work ends', () => hasEnded), ended]);
    return ms;
  }

  /** Lets virtual time pass until no call has moved a record for longer than a repair waits. */
  async runUntilQuiet(): Promise<void> {
    const start = this.clock.monotonic();
    let work: number;
    do {
      assert(this.clock.monotonic() - start < MAX_WAIT_MS, 'the work does not end');
      work = this.written + this.read;
      await this.runFor(6_000);
    } while (this.written + this.read > work);
  }

  /** Heals the network, which then delivers the calls that have timed out. */
  async deliverLateCalls(): Promise<void> {
    this.isLate = () => false;
    for (const deliver of this.#lateCalls.splice(0)) await deliver();
  }

  /** Saves the records, and returns what makes Redis lose all later changes. */
  async snapshot(): Promise<() => Promise<void>> {
    await this.#redis.cli('EVAL', COPY, '4', ...LIVE, ...SNAPSHOT);
    return async () => {
      await this.#redis.cli('EVAL', COPY, '4', ...SNAPSHOT, ...LIVE);
    };
  }

  async loseAll(): Promise<void> {
    await this.#redis.cli('FLUSHALL');
  }

  /** Makes Redis refuse all writes that need memory. */
  async fill(): Promise<void> {
    await this.#redis.cli('CONFIG', 'SET', 'maxmemory', '1');
  }

  /** Removes a record from Redis, as if it had never arrived there. */
  async lose(member: string): Promise<void> {
    await this.#redis.cli('ZREM', KEYS.records, member);
    // The script computes the IDs and the digest again.
    await this.#redis.cli('DEL', KEYS.recordIds);
  }

  /** Adds a record to Redis before any instance starts. */
  async add(version: number, member: string): Promise<void> {
    await this.#redis.cli('ZADD', KEYS.records, String(version), member);
  }

  async has(member: string): Promise<boolean> {
    return (await this.#redis.cli('ZSCORE', KEYS.records, member)) !== '';
  }

  /** Asserts that Redis and all instances have the same records, and how many. */
  async assertAgreement(size: number): Promise<void> {
    assert.equal(Number(await this.#redis.cli('ZCARD', KEYS.records)), size);
    const digest = Number(await this.#redis.cli('ZSCORE', KEYS.recordIds, 'fingerprints'));
    for (const records of this.instances) assert.equal(records.digest, digest);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#connection.close();
    await this.#redis.stop();
  }
}
