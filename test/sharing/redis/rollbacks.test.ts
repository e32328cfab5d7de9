/** What an instance does if a node has, or only seems to have, gone back in time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../src/sharing/redis/redis-strategy.ts';
import type { Check, Decision } from '../../../src/sharing/strategy.ts';
import { check } from '../../support/conformance/strategy.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const DAY_MS = 24 * 60 * 60 * 1_000;
const LIMIT = 100;
const STEP_MS = 10;
/** Covers the next watermark and a recovery. */
const SETTLED_MS = 5_000;
const REFUSED = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');

function quota(counter: string): Check {
  const policy = { algorithm: 'fixed-window', limit: LIMIT, windowMs: DAY_MS } as const;
  return check(policy, { counter, onFailure: 'allow' });
}

const FIRST = quota('first');
const SECOND = quota('second');

/** Runs the shipped scripts in virtual time. Slot 1 has `SECOND`, and slot 0 all other keys. */
class Fixture implements ScriptRunner {
  readonly clock = new VirtualClock(20_000 * DAY_MS);
  readonly firstSlot = new RedisData(() => this.clock.now());
  readonly secondSlot = new RedisData(() => this.clock.now());
  readonly warnings: { readonly fields: object; readonly message: string }[] = [];
  /** The nodes by slot, as the client knows them. */
  readonly nodes = ['a', 'b'];
  /** The server that has slot 0. If it is not the known node, a call is redirected. */
  #firstServer = 'a';
  /** Whether an outdated slot map undoes each redirection before the reply arrives. */
  isMapOutdated = false;
  /** Selects the calls to slot 0 that fail, by the name of their script. */
  refuses: (script: string) => boolean = () => false;

  slotOf(key: string): number {
    return key.endsWith(`{${SECOND.counter}}`) ? 1 : 0;
  }

  nodeOf(slot: number): string | undefined {
    return this.nodes[slot];
  }

  onReconnect(): void {}

  together(send: () => void): void {
    send();
  }

  readonly run: ScriptRunner['run'] = async (script, keys, args, onSent) => {
    if (keys.some((key) => this.slotOf(key) === 1)) return this.secondSlot.run(script, keys, args);
    if (this.refuses(script.name)) throw REFUSED;

    if (!this.isMapOutdated) this.nodes[0] = this.#firstServer;
    onSent?.(this.#firstServer);
    return this.firstSlot.run(script, keys, args);
  };

  /** Lets another server take over slot 0, without telling the client. */
  replaceFirstServer(): void {
    this.#firstServer = 'c';
    this.firstSlot.failOver();
  }

  async start(): Promise<RedisStrategy> {
    const strategy = new RedisStrategy({
      clock: this.clock,
      random: seededRandom(1),
      store: new RedisStore(this, redisKeys('test')),
      instance: 'instance',
      liveProcesses: () => 1,
      timeoutMs: 50,
      telemetry: silentTelemetry,
      logger: {
        ...silentLogger,
        warn: (fields, message) => this.warnings.push({ fields, message }),
      },
      errors: errorLogOf(silentLogger),
    });
    await strategy.start();
    await this.pass(SETTLED_MS);
    return strategy;
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await new Promise((resolve) => setImmediate(resolve));
      this.clock.advance(STEP_MS);
    }
  }

  async spend(strategy: RedisStrategy, on: Check, cost: number): Promise<Decision> {
    const reservation = strategy.reserve([{ ...on, cost }]);
    await this.pass(2 * STEP_MS);
    const [decision] = (await reservation).decisions;
    assert.ok(decision?.allowed);
    return decision;
  }
}

async function used(strategy: RedisStrategy, on: Check): Promise<number> {
  return LIMIT - (await strategy.peek(on)).remaining;
}

describe('a refund that waits for a node which has gone back in time', () => {
  it('is subtracted once, even if another node is repaired first', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    await fixture.spend(strategy, SECOND, 1);
    await fixture.spend(strategy, FIRST, 60);
    const snapshotAt = fixture.clock.now();
    await fixture.pass(SETTLED_MS);
    const decision = await fixture.spend(strategy, FIRST, 30);

    // The circuit breaker opens, and stays open while the watermarks reveal the rollback.
    fixture.refuses = (script) => script !== 'watermark';
    for (let failures = 0; failures < 5; failures++)
      await fixture.spend(strategy, quota('other'), 1);
    strategy.settle({ ...FIRST, cost: 30 }, decision, 10);
    fixture.firstSlot.undoSince(snapshotAt);
    await fixture.pass(SETTLED_MS);

    fixture.secondSlot.delete();
    await fixture.spend(strategy, SECOND, 1);
    await fixture.pass(SETTLED_MS);
    assert.equal(await used(strategy, SECOND), 2);

    fixture.refuses = () => false;
    await fixture.pass(3 * SETTLED_MS);
    assert.equal(await used(strategy, FIRST), 70);
  });
});

describe('a charge in the same millisecond as the last watermark that a node has kept', () => {
  it('is restored, because it may have come after the watermark', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    const watermarkAt = fixture.clock.now();
    strategy.watermarks.checkAll();
    const decision = await fixture.spend(strategy, FIRST, 10);
    assert.equal(decision.at, watermarkAt);
    await fixture.pass(SETTLED_MS);

    // The snapshot has the watermark, but not the charge.
    fixture.firstSlot.undoSince(watermarkAt + 1);
    fixture.firstSlot.delete(`{${FIRST.counter}}`);
    assert.equal(await used(strategy, FIRST), 0);
    strategy.watermarks.checkAll();
    await fixture.pass(SETTLED_MS);

    assert.equal(await used(strategy, FIRST), 10);
  });
});

describe('a watermark that is redirected to another node', () => {
  it('is no rollback if that node has all writes', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    fixture.replaceFirstServer();
    strategy.watermarks.checkAll();
    await fixture.pass(SETTLED_MS);

    assert.deepEqual(fixture.warnings, []);
  });

  it('is no rollback if the slot map names the previous node again', async () => {
    const fixture = new Fixture();
    const strategy = await fixture.start();
    fixture.replaceFirstServer();
    fixture.isMapOutdated = true;
    strategy.watermarks.checkAll();
    await fixture.pass(SETTLED_MS);
    fixture.isMapOutdated = false;
    await fixture.spend(strategy, FIRST, 1);
    await fixture.pass(SETTLED_MS);

    assert.deepEqual(fixture.warnings, []);
  });

  for (const isMapOutdated of [false, true]) {
    const map = isMapOutdated ? 'an outdated' : 'a current';
    it(`reveals the rollback of that node if writes are missing, with ${map} map`, async () => {
      const fixture = new Fixture();
      const strategy = await fixture.start();
      const snapshotAt = fixture.clock.now();
      await fixture.spend(strategy, FIRST, 10);
      await fixture.pass(SETTLED_MS);
      fixture.firstSlot.undoSince(snapshotAt);
      fixture.replaceFirstServer();
      fixture.isMapOutdated = isMapOutdated;
      strategy.watermarks.checkAll();
      await fixture.pass(SETTLED_MS);

      assert.equal(await used(strategy, FIRST), 10);
    });
  }
});
