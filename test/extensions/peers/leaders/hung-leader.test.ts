/**
 * Requests stop waiting for a leader that hangs. A quota keeps their units, and never counts them
 * twice.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { PeerStore } from '../../../../src/extensions/peers/leaders/peer-store.ts';
import { MAX_CALL_AGE_MS } from '../../../../src/extensions/peers/leaders/wire/overdue-calls.ts';
import { RemoteStrategy } from '../../../../src/sharing/remote/remote-strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import type { BenchInstance } from './protocol-bench.ts';
import { LeaderBench } from './protocol-bench.ts';

const HOUR = 3_600_000;
const QUOTA = { algorithm: 'fixed-window', limit: 30, windowMs: HOUR } as const;
const TIMEOUT_MS = 250;
const STEP_MS = 50;

/** Three instances: one receives the requests, and the test decides which of the others leads. */
class Fixture {
  readonly bench = new LeaderBench(3);
  readonly caller = this.bench.at(0);
  readonly first = this.bench.at(1);
  readonly successor = this.bench.at(2);
  readonly check;
  readonly strategy: RemoteStrategy;
  leader = this.first;
  /** The partitions that `leader` does not lead, with their leaders. */
  readonly otherLeaders = new Map<number, BenchInstance>();
  uncertainCharges = 0;

  constructor(policy: Policy = QUOTA) {
    const { clock } = this.bench;
    clock.stepWall(HOUR - (clock.now() % HOUR));
    this.check = check(policy);
    this.#storeOf(this.first);
    this.#storeOf(this.successor);
    this.strategy = new RemoteStrategy({
      clock,
      random: seededRandom(1),
      sharing: 'leader',
      store: this.#storeOf(this.caller),
      instance: this.caller.address,
      liveProcesses: () => 3,
      timeoutMs: TIMEOUT_MS,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
      telemetry: {
        ...silentTelemetry,
        uncertainCharges: (_reason, count) => {
          this.uncertainCharges += count;
        },
      },
    });
  }

  #storeOf(instance: BenchInstance): PeerStore {
    const leaderOf = (partition: number) => this.otherLeaders.get(partition) ?? this.leader;
    return new PeerStore({
      ...instance.context,
      link: instance.peerLink,
      errors: errorLogOf(silentLogger),
      timeoutMs: TIMEOUT_MS,
      leadership: {
        leads: (partition) => leaderOf(partition) === instance,
        leaderOf: (partition) => leaderOf(partition).address,
        claim: () => undefined,
        redirected() {},
        async verify() {},
      },
    });
  }

  async pass(ms: number, stepMs = STEP_MS): Promise<void> {
    for (let passed = 0; passed < ms; passed += stepMs) {
      this.bench.clock.advance(stepMs);
      await this.bench.settle();
    }
  }

  /** Sends requests at the same time, and resolves with how many are allowed. */
  async burst(count: number, cost = 1): Promise<number> {
    const checks = [{ ...this.check, cost }];
    const requests = Array.from({ length: count }, () => this.strategy.reserve(checks));
    const reservations = await this.bench.wait(Promise.all(requests));
    return reservations.filter(({ allowed }) => allowed).length;
  }

  /** Lets the successor take over from the first leader, which returns after 13 seconds. */
  async replaceAndWake(): Promise<void> {
    await this.replace();
    this.wake();
    await this.pass(4_000);
  }

  /** Lets 13 seconds pass, in which the successor takes over from the first leader. */
  async replace(): Promise<void> {
    await this.pass(5_000);
    this.first.memberState = 'dead';
    this.leader = this.successor;
    await this.pass(8_000);
  }

  wake(): void {
    this.first.link = 'up';
    this.first.memberState = 'alive';
  }

  /** The units that the current leader has counted. */
  get used(): number {
    return QUOTA.limit - this.remaining;
  }

  /** The units that the current leader still allows. */
  get remaining(): number {
    return this.leader.context.ledger.peek(this.check).remaining;
  }
}

it('only three requests wait for a leader that hangs, and other leaders still decide', async () => {
  const fixture = new Fixture();
  const { bench, strategy } = fixture;
  const use = (counter: string) =>
    bench.wait(Promise.resolve(strategy.reserve([check(QUOTA, { counter })])));
  const otherCounter = 'limit:f:other';
  fixture.otherLeaders.set(partitionOf(otherCounter), fixture.successor);
  const counters = Array.from({ length: 100 }, (_, i) => `limit:f:client-${i}`)
    .filter((counter) => !fixture.otherLeaders.has(partitionOf(counter)))
    .slice(0, 40);
  fixture.first.link = 'cut-off';

  const waitsMs: number[] = [];
  for (const counter of counters) {
    const sentAt = bench.clock.monotonic();
    assert.equal((await use(counter)).decisions[0]?.by, 'local');
    waitsMs.push(bench.clock.monotonic() - sentAt);
    // Some requests arrive while a probe of the circuit breaker waits for its reply.
    await fixture.pass(STEP_MS);
  }

  assert.deepEqual(waitsMs, [...Array(3).fill(TIMEOUT_MS), ...Array(37).fill(0)]);
  assert.equal((await use(otherCounter)).failure, undefined);
});

describe('after a leader has hung, and has dropped its calls', () => {
  for (const algorithm of ['fixed-window', 'sliding-window'] as const) {
    it(`its successor counts the first requests of a client once: ${algorithm}`, async () => {
      const fixture = new Fixture({ ...QUOTA, algorithm });
      fixture.first.link = 'cut-off';
      assert.equal(await fixture.burst(9), 9);

      await fixture.replaceAndWake();

      assert.equal(fixture.used, 9);
      assert.equal(fixture.uncertainCharges, 0);
    });
  }

  it('its successor adds the requests to its copy of the counter', async () => {
    const fixture = new Fixture();
    await fixture.burst(1);
    const partition = partitionOf(fixture.check.counter);
    const copy = [...fixture.first.context.ledger.read(partition)];
    fixture.successor.context.ledger.merge(partition, copy, true);
    fixture.first.link = 'cut-off';
    assert.equal(await fixture.burst(9), 9);

    await fixture.replaceAndWake();

    assert.equal(fixture.used, 10);
  });

  it('its successor counts the requests that were being delivered', async () => {
    const fixture = new Fixture();
    fixture.first.memberState = 'dead';
    assert.equal(await fixture.burst(9), 9);
    fixture.first.memberState = 'alive';
    fixture.first.link = 'cut-off';

    await fixture.replaceAndWake();

    assert.equal(fixture.used, 9);
  });

  it('only the used part of a reservation counts', async () => {
    const fixture = new Fixture();
    const reserving = { ...fixture.check, cost: 8 };
    fixture.first.link = 'cut-off';
    const reservation = Promise.resolve(fixture.strategy.reserve([reserving]));
    const [decision] = (await fixture.bench.wait(reservation)).decisions;
    assert(decision);
    fixture.strategy.settle(reserving, decision, 3);

    await fixture.replaceAndWake();

    assert.equal(fixture.used, 3);
  });

  it('the next outage gives a client a share of what the first has left', async () => {
    const fixture = new Fixture();
    fixture.first.link = 'cut-off';
    await fixture.burst(4);
    await fixture.replaceAndWake();

    fixture.successor.memberState = 'dead';

    assert.equal(await fixture.burst(10), Math.ceil((QUOTA.limit - 4) / 3));
  });

  it('the requests do not count in the next window', async () => {
    const fixture = new Fixture();
    fixture.bench.clock.stepWall(HOUR - 2_000);
    fixture.first.link = 'cut-off';
    await fixture.burst(9);
    await fixture.pass(3_000);
    fixture.leader = fixture.successor;
    await fixture.pass(3_000);
    assert.equal(await fixture.burst(12), 12);

    await fixture.replaceAndWake();

    assert.equal(fixture.used, 12);
  });

  it('the requests do not count in a token bucket that has refilled since', async () => {
    const fixture = new Fixture({
      algorithm: 'token-bucket',
      limit: 30,
      windowMs: 10_000,
      burst: 30,
    });
    fixture.first.link = 'cut-off';
    await fixture.burst(9);
    await fixture.replace();
    await fixture.pass(14_000);

    fixture.wake();

    // The bucket would refill again within 3 seconds, so it is read all the time.
    for (let passed = 0; passed < 10_000; passed += 500) {
      await fixture.pass(500);
      assert.equal(fixture.remaining, 30);
    }
  });

  it('the requests count in a token bucket that takes a day to refill', async () => {
    const limit = 100_000;
    const windowMs = 24 * HOUR;
    const fixture = new Fixture({ algorithm: 'token-bucket', limit, windowMs, burst: limit });
    fixture.first.link = 'cut-off';
    // A bucket that lacks only one of these requests regains its units during the hang.
    await fixture.burst(200, 5);

    await fixture.replaceAndWake();

    // The bucket regains about 20 units in the 17 seconds.
    const used = limit - fixture.remaining;
    assert.ok(used >= 980 && used <= 1_000, `${used} units are used`);
  });
});

describe('a charge is reported as uncertain, and is not sent again', () => {
  it('if only the answer of the leader was lost', async () => {
    const fixture = new Fixture();
    fixture.caller.link = 'cut-off';
    await fixture.burst(1, 5);
    fixture.caller.link = 'up';

    await fixture.pass(10_000);

    assert.equal(fixture.used, 5);
    assert.equal(fixture.uncertainCharges, 1);
  });

  it('if the leader never returns', async () => {
    const fixture = new Fixture();
    fixture.first.link = 'cut-off';
    await fixture.burst(1, 5);
    fixture.first.memberState = 'dead';
    fixture.leader = fixture.successor;

    await fixture.pass(MAX_CALL_AGE_MS + 2_000, 500);

    assert.equal(fixture.used, 0);
    assert.equal(fixture.uncertainCharges, 1);
  });
});
