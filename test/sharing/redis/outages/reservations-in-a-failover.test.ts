/**
 * What happens to reservations, refunds and timed-out checks when a replica takes over. The shipped
 * scripts run in virtual time. The node keeps its name, as with Sentinel, and gets a new run ID.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { DAY_MS } from '../../../../src/base/units.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import type { ScriptRunner } from '../../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../../src/sharing/redis/redis-strategy.ts';
import type { Check, Decision } from '../../../../src/sharing/strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { RedisData } from '../../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';

const LIMIT = 100;
const STEP_MS = 10;
const TIMEOUT_MS = 50;
/** Covers the next watermark and a recovery. */
const SETTLED_MS = 4_000;
const REFUSED = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');

/** Returns the check of a new limit, by default a monthly quota. */
function limit(extra: Partial<Check>, windowMs = 30 * DAY_MS): Check {
  return check({ algorithm: 'fixed-window', limit: LIMIT, windowMs }, extra);
}

class Instance implements ScriptRunner {
  readonly strategy: RedisStrategy;
  readonly hints: string[] = [];
  readonly uncertain: Record<string, number> = {};
  rollbacks = 0;
  /** While the primary hangs, this has a function for each call that lets the primary answer it. */
  hungCalls: (() => void)[] | undefined;
  refusedScript: string | undefined;
  readonly #data: RedisData;

  constructor({ clock, data }: Fleet, number: number) {
    this.#data = data;
    this.strategy = new RedisStrategy({
      clock,
      random: seededRandom(number),
      store: new RedisStore(this, redisKeys('test')),
      instance: `instance-${number}`,
      liveProcesses: () => 2,
      timeoutMs: TIMEOUT_MS,
      telemetry: {
        ...silentTelemetry,
        storeRollback: () => {
          this.rollbacks += 1;
        },
        uncertainCharges: (reason, count) => {
          this.uncertain[reason] = (this.uncertain[reason] ?? 0) + count;
        },
      },
      logger: {
        ...silentLogger,
        warn: (fields) => this.hints.push('hint' in fields ? String(fields.hint) : ''),
      },
      errors: errorLogOf(silentLogger),
    });
  }

  slotOf(): number {
    return 0;
  }

  nodeOf(): string {
    return 'redis';
  }

  onReconnect(): void {}

  together(send: () => void): void {
    send();
  }

  readonly run: ScriptRunner['run'] = async (script, keys, args) => {
    if (script.name === this.refusedScript) throw REFUSED;

    const { hungCalls } = this;
    if (hungCalls !== undefined) await new Promise<void>((resolve) => hungCalls.push(resolve));
    return this.#data.run(script, keys, args);
  };
}

class Fleet {
  readonly clock = new VirtualClock(21_000 * DAY_MS);
  readonly data = new RedisData(() => this.clock.now());
  readonly first = new Instance(this, 1);
  readonly second = new Instance(this, 2);

  static async start(): Promise<Fleet> {
    const fleet = new Fleet();
    for (const { strategy } of [fleet.first, fleet.second]) await strategy.start();
    await fleet.pass(STEP_MS);
    return fleet;
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await new Promise((resolve) => setImmediate(resolve));
      this.clock.advance(STEP_MS);
    }
  }

  async spend({ strategy }: Instance, on: Check): Promise<Decision> {
    const reservation = strategy.reserve([on]);
    await this.pass(2 * TIMEOUT_MS);
    const [decision] = (await reservation).decisions;
    assert.ok(decision?.allowed);
    return decision;
  }

  /** Leaves 2 units in Redis. The first instance remembers 41, with a refunded reservation. */
  async reserveOnBoth(on: Check): Promise<void> {
    const ofSecond = await this.spend(this.second, on);
    const ofFirst = await this.spend(this.first, on);
    this.first.strategy.settle(on, ofFirst, 1);
    this.second.strategy.settle(on, ofSecond, 1);
    await this.pass(2 * STEP_MS);
  }

  /** Lets a replica take over that has the writes before this time. */
  failOver(replicatedUntil = Number.POSITIVE_INFINITY): void {
    this.data.undoSince(replicatedUntil);
    this.data.failOver();
    for (const { strategy } of [this.first, this.second]) strategy.watermarks.checkAll();
  }

  async settledCount(on: Check): Promise<number> {
    await this.pass(SETTLED_MS);
    return LIMIT - (await this.second.strategy.peek(on)).remaining;
  }
}

describe('a failover that leaves the watermark intact', () => {
  it('restores no refunded reservation, but is logged and counted', async () => {
    const fleet = await Fleet.start();
    const budget = limit({ cost: 40, isReservation: true });
    await fleet.reserveOnBoth(budget);
    fleet.failOver();

    assert.equal(await fleet.settledCount(budget), 2);
    assert.equal(fleet.first.rollbacks, 1);
    assert.match(fleet.first.hints.join(), /limits with reservations are not restored/);
  });

  it('restores no refunded reservation after a reply during the recovery', async () => {
    const fleet = await Fleet.start();
    const budget = limit({ cost: 40, isReservation: true, onFailure: 'allow' });
    await fleet.reserveOnBoth(budget);
    fleet.failOver();
    await fleet.spend(fleet.first, { ...budget, cost: 1 });

    assert.equal(await fleet.settledCount(budget), 3);
  });

  it('restores a limit that does not reserve', async () => {
    const fleet = await Fleet.start();
    const quota = limit({ cost: 10 });
    await fleet.spend(fleet.first, limit({ isReservation: true }));
    const { at } = await fleet.spend(fleet.first, quota);
    fleet.failOver(at);

    assert.equal(await fleet.settledCount(quota), 10);
  });
});

describe('a proven loss', () => {
  /** The new primary has 10 of the 20 units that the first instance has reserved. */
  async function loseReservation() {
    const fleet = await Fleet.start();
    const budget = limit({ cost: 10, isReservation: true, onFailure: 'allow' });
    await fleet.spend(fleet.first, budget);
    const { at } = await fleet.spend(fleet.first, budget);
    await fleet.pass(2_000);
    fleet.failOver(at);
    return { fleet, budget };
  }

  it('restores a limit that reserves, and warns that budgets may be too high', async () => {
    const { fleet, budget } = await loseReservation();

    assert.equal(await fleet.settledCount(budget), 20);
    assert.match(fleet.first.hints.join(), /budgets may be too high.*--reset/);
  });

  it('is not hidden by a reply that arrives before the restore', async () => {
    const { fleet, budget } = await loseReservation();
    // This check is sent before the reply to the watermark is handled.
    await fleet.spend(fleet.first, budget);

    assert.equal(await fleet.settledCount(budget), 30);
  });

  it('is still restored if a suspicion follows it before the restore', async () => {
    const fleet = await Fleet.start();
    const budget = limit({ cost: 10, isReservation: true });
    const { at } = await fleet.spend(fleet.first, budget);
    await fleet.pass(2_000);
    fleet.first.refusedScript = 'recover';
    fleet.failOver(at);
    await fleet.pass(STEP_MS);

    fleet.first.strategy.watermarks.announceWrite([budget.counter]);
    fleet.data.failOver();
    fleet.first.refusedScript = undefined;

    assert.equal(await fleet.settledCount(budget), 10);
    assert.equal(fleet.first.rollbacks, 2);
  });

  it('does not restore an old count because a check has timed out', async () => {
    const fleet = await Fleet.start();
    const budget = limit({ cost: 40, isReservation: true });
    await fleet.reserveOnBoth(budget);
    await fleet.pass(SETTLED_MS);

    // The watermark proves a loss from now on. The reply to the check never arrives.
    const replicatedUntil = fleet.clock.now();
    fleet.first.strategy.watermarks.checkAll();
    await fleet.pass(STEP_MS);
    await fleet.spend(fleet.first, limit({}));
    fleet.first.hungCalls = [];
    await fleet.spend(fleet.first, { ...budget, cost: 1 });
    fleet.first.hungCalls = undefined;
    fleet.failOver(replicatedUntil);

    assert.equal(await fleet.settledCount(budget), 2);
    assert.match(fleet.first.hints.join(), /budgets may be too high/);
  });
});

describe('a check that a hung primary confirms after its timeout', () => {
  async function confirmLate(on: Check) {
    const fleet = await Fleet.start();
    const hungAt = fleet.clock.now();
    const hungCalls: (() => void)[] = [];
    fleet.first.hungCalls = hungCalls;
    await fleet.spend(fleet.first, on);
    fleet.first.hungCalls = undefined;
    for (const answer of hungCalls) answer();
    await fleet.pass(STEP_MS);
    return { fleet, hungAt };
  }

  it('is reported for a quota if the primary has been replaced', async () => {
    const { fleet, hungAt } = await confirmLate(limit({}));
    fleet.failOver(hungAt);
    await fleet.pass(SETTLED_MS);

    assert.deepEqual(fleet.first.uncertain, { data_lost: 1 });
  });

  it('is not reported for a short window', async () => {
    const { fleet, hungAt } = await confirmLate(limit({}, 60_000));
    fleet.failOver(hungAt);
    await fleet.pass(SETTLED_MS);

    assert.deepEqual(fleet.first.uncertain, {});
  });

  it('is not reported if the primary stays, or is replaced much later', async () => {
    const quota = limit({});
    const { fleet } = await confirmLate(quota);
    await fleet.pass(SETTLED_MS);
    await fleet.spend(fleet.first, quota);
    fleet.failOver();

    assert.equal(await fleet.settledCount(quota), 2);
    assert.equal(fleet.first.rollbacks, 1);
    assert.deepEqual(fleet.first.uncertain, {});
  });
});
