/** What an instance delivers and reports in an outage. The shipped scripts run in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RemoteStrategy } from '../../../src/sharing/remote/remote-strategy.ts';
import type { Check, Decision, Reservation } from '../../../src/sharing/strategy.ts';
import { check } from '../../support/conformance/strategy.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const TIMEOUT_MS = 50;
const LIMIT = 100;
const QUOTA: Policy = { algorithm: 'sliding-window', limit: LIMIT, windowMs: HOUR };
const RATE: Policy = { algorithm: 'sliding-window', limit: LIMIT, windowMs: MINUTE };
const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'redis: the connection was closed');

type NodeName = 'a' | 'b';

/** An instance, and a Redis Cluster with two nodes. */
class Fixture {
  /** A node that is down refuses calls. A hung node neither runs nor answers them. */
  readonly health: Record<NodeName, 'up' | 'down' | 'hung'> = { a: 'up', b: 'up' };
  /** Redis runs the next call of this script, but the connection breaks before the reply. */
  losesReplyTo: string | undefined;
  /** Whether Redis runs calls, but withholds their replies. */
  withholdsReplies = false;
  /** The number of uncertain charges in the metric, by reason. */
  readonly uncertain: Record<string, number> = {};
  /** The numbers in each warning about uncertain charges. */
  readonly warnings: { charges: unknown; units: unknown }[] = [];
  readonly #clock = new VirtualClock(472_223 * HOUR);
  readonly #data = new RedisData(() => this.#clock.now());
  readonly #hungCalls: ((error: Error) => void)[] = [];
  readonly #withheldReplies: (() => void)[] = [];
  /** The server that is the primary of each node. */
  readonly #primaries: Record<NodeName, string> = { a: 'a', b: 'b' };
  readonly #store = new RedisStore(this.#runner(), redisKeys('test'));
  #lastClient = 0;

  readonly strategy = new RemoteStrategy({
    clock: this.#clock,
    random: seededRandom(1),
    sharing: 'redis',
    store: this.#store,
    instance: 'instance',
    liveProcesses: () => 1,
    timeoutMs: TIMEOUT_MS,
    telemetry: {
      ...silentTelemetry,
      uncertainCharges: (reason, count) => {
        this.uncertain[reason] = (this.uncertain[reason] ?? 0) + count;
      },
    },
    logger: {
      ...silentLogger,
      warn: (fields, message) => {
        if (message !== 'redis: some counters may be wrong') return;
        assert.ok('charges' in fields);
        const units = 'units' in fields ? fields.units : undefined;
        this.warnings.push({ charges: fields.charges, units });
      },
    },
    errors: errorLogOf(silentLogger),
  });

  static async start(): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.strategy.start();
    return fixture;
  }

  #runner(): ScriptRunner {
    const nodeOf = (slot: number): NodeName => (slot % 2 === 0 ? 'a' : 'b');
    return {
      slotOf: hashSlot,
      nodeOf: (slot) => this.#primaries[nodeOf(slot)],
      onReconnect: () => {},
      together: (send) => send(),
      run: async (script, keys, args) => {
        const health = this.health[nodeOf(hashSlot(keys[0] ?? ''))];
        if (health === 'hung') return new Promise((_, reject) => this.#hungCalls.push(reject));
        if (health === 'down') {
          throw new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');
        }

        const reply = this.#data.run(script, keys, args);
        if (this.withholdsReplies) {
          return new Promise((resolve, reject) => {
            this.#withheldReplies.push(() => resolve(reply));
            this.#hungCalls.push(reject);
          });
        }
        if (script.name !== this.losesReplyTo) return reply;
        this.losesReplyTo = undefined;
        throw CLOSED;
      },
    };
  }

  /** Returns the check of a new client whose counter is on this node. */
  clientOn(node: NodeName, policy: Policy = QUOTA): Check {
    for (;;) {
      this.#lastClient += 1;
      const counter = `limit:{client-${this.#lastClient}}`;
      const isOnNode = this.#store.nodeOf(this.#store.slotOf(counter)) === node;
      if (isOnNode) return check(policy, { counter });
    }
  }

  /** Sends a request with these checks, and waits for its decision. */
  reserve(...checks: Check[]): Promise<Reservation> {
    return this.#waitFor(this.strategy.reserve(checks));
  }

  /** Sends requests one after the other, and returns the last decision. All must be allowed. */
  async allow(client: Check, requests = 1): Promise<Decision> {
    let decision: Decision | undefined;
    for (let i = 0; i < requests; i++) {
      [decision] = (await this.reserve(client)).decisions;
      assert.equal(decision?.allowed, true);
    }
    assert.ok(decision);
    return decision;
  }

  /** Returns the units that Redis has counted for a client. */
  async charged(client: Check): Promise<number> {
    return LIMIT - (await this.#store.peek(client)).remaining;
  }

  /** Stops the instance as the gateway does: the connections are closed after the strategy. */
  async stop(): Promise<void> {
    await this.#waitFor(this.strategy.close());
    await this.breakConnections();
  }

  async breakConnections(): Promise<void> {
    for (const reject of this.#hungCalls.splice(0)) reject(CLOSED);
    await this.pass(1);
  }

  /** Promotes the replica of a node. The writes of the last `lagMs` are lost, on both nodes. */
  failOver(node: NodeName, lagMs: number): void {
    this.#data.undoSince(this.#clock.now() - lagMs);
    this.#primaries[node] = `replica of ${node}`;
  }

  sendWithheldReplies(): void {
    for (const send of this.#withheldReplies.splice(0)) send();
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed++) {
      this.#clock.advance(1);
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  async #waitFor<T>(work: T | Promise<T>): Promise<T> {
    let isDone = false;
    const done = Promise.resolve(work).finally(() => {
      isDone = true;
    });
    for (let passed = 0; !isDone; passed++) {
      assert.ok(passed < 2 * TIMEOUT_MS, 'the instance waits for at most one timeout');
      await this.pass(1);
    }
    return done;
  }
}

describe('a request that one limit denies in an outage', () => {
  for (const onFailure of ['local', 'deny'] as const) {
    it(`takes no units of its other limit, with onFailure: ${onFailure}`, async () => {
      const fixture = await Fixture.start();
      // Both counters have the same key, so they are in one slot, and one fallback decides both.
      const quota = check(QUOTA, { counter: 'quota:state:client' });
      const strict = check({ ...QUOTA, limit: 1 }, { counter: 'strict:state:client', onFailure });
      Object.assign(fixture.health, { a: 'down', b: 'down' });
      await fixture.reserve(strict);

      for (let i = 0; i < 8; i++)
        assert.equal((await fixture.reserve(quota, strict)).allowed, false);
      assert.equal((await fixture.allow(quota)).remaining, LIMIT - 1);

      Object.assign(fixture.health, { a: 'up', b: 'up' });
      await fixture.pass(5_000);
      assert.equal(await fixture.charged(quota), 1);
    });
  }
});

describe('a check that has timed out', () => {
  for (const onFailure of ['local', 'allow', 'deny'] as const) {
    it(`releases the permit that Redis has granted, with onFailure: ${onFailure}`, async () => {
      const fixture = await Fixture.start();
      const policy: Policy = { algorithm: 'concurrency', limit: LIMIT, permitTtlMs: HOUR };
      const client = check(policy, { onFailure });

      fixture.withholdsReplies = true;
      const reserved = fixture.reserve(client);
      await fixture.pass(1);
      fixture.withholdsReplies = false;
      assert.equal(await fixture.charged(client), 1);

      const { allowed, failure } = await reserved;
      assert.ok(failure instanceof StoreError);
      assert.equal(failure.code, 'SLUICE_STORE_TIMEOUT');
      await fixture.pass(5_000);
      // A request that the fallback allows holds a permit of its own.
      assert.equal(await fixture.charged(client), allowed ? 1 : 0);
    });
  }
});

describe('a node that was overloaded with checks that failed', () => {
  const MAX_WAITING = 20_000;

  for (const health of ['down', 'hung'] as const) {
    it(`decides again after it was ${health}`, async () => {
      const fixture = await Fixture.start();
      const flooding: Check = { ...fixture.clientOn('a'), onFailure: 'allow' };
      fixture.health.a = health;
      const waiting = Array.from({ length: MAX_WAITING }, () =>
        fixture.strategy.reserve([flooding]),
      );
      const { failure } = await fixture.reserve(flooding);
      assert.ok(failure instanceof StoreError);
      assert.equal(failure.code, 'SLUICE_STORE_OVERLOADED');
      await fixture.pass(2 * TIMEOUT_MS);
      await Promise.all(waiting);

      fixture.health.a = 'up';
      await fixture.breakConnections();
      await fixture.pass(5_000);
      const client = fixture.clientOn('a');
      assert.equal((await fixture.reserve(client)).failure, undefined);
      assert.equal(await fixture.charged(client), 1);
    });
  }
});

describe('a check whose reply never arrives', () => {
  const cases = [
    { name: 'is reported for one unit of a quota', policy: QUOTA, cost: 1, reported: 1 },
    { name: 'is reported for a reservation', policy: RATE, cost: 5, reported: 1 },
    { name: 'is not reported for one unit of a short window', policy: RATE, cost: 1, reported: 0 },
    { name: 'is not reported if it costs nothing', policy: QUOTA, cost: 0, reported: 0 },
  ];
  for (const { name, policy, cost, reported } of cases) {
    it(name, async () => {
      const fixture = await Fixture.start();
      fixture.health.a = 'hung';
      await fixture.allow({ ...fixture.clientOn('a', policy), cost });
      await fixture.breakConnections();

      assert.equal(fixture.uncertain.no_reply ?? 0, reported);
    });
  }
});

describe('if the connection breaks before Redis confirms a charge', () => {
  it('the requests of an outage count once, and are reported', async () => {
    const fixture = await Fixture.start();
    const client = fixture.clientOn('a');
    fixture.health.a = 'down';
    await fixture.allow(client, 30);
    // Deliveries that cannot be sent in this time must be repeated.
    await fixture.pass(1_500);
    fixture.losesReplyTo = 'restore';
    fixture.health.a = 'up';
    await fixture.pass(5_000);

    assert.equal(await fixture.charged(client), 30);
    assert.deepEqual(fixture.uncertain, { no_reply: 1 });
  });

  it('a cost above the reservation counts once, and is reported', async () => {
    const fixture = await Fixture.start();
    const client = { ...fixture.clientOn('a'), cost: 10 };
    const decision = await fixture.allow(client);
    fixture.losesReplyTo = 'settle';
    fixture.strategy.settle(client, decision, 30);
    await fixture.pass(5_000);

    assert.equal(await fixture.charged(client), 30);
    assert.deepEqual(fixture.uncertain, { no_reply: 1 });
  });
});

describe('while a refund to a node is overdue', () => {
  /** One of two reservations of 30 units was refunded to a hung node, which now works again. */
  async function loseRefund() {
    const fixture = await Fixture.start();
    const client = { ...fixture.clientOn('a'), cost: 30 };
    const [first, second] = [await fixture.allow(client), await fixture.allow(client)];
    fixture.health.a = 'hung';
    fixture.strategy.settle(client, first, 1);
    await fixture.pass(2 * TIMEOUT_MS);
    fixture.health.a = 'up';
    return { fixture, client, second };
  }

  it('later refunds wait until its call has ended, and only the first is reported', async () => {
    const { fixture, client, second } = await loseRefund();
    fixture.strategy.settle(client, second, 1);
    await fixture.pass(1_000);
    assert.equal(await fixture.charged(client), 60);

    await fixture.breakConnections();
    assert.equal(await fixture.charged(client), 31);
    assert.deepEqual(fixture.uncertain, { no_reply: 1 });
  });

  it('a shutdown still sends later refunds', async () => {
    const { fixture, client, second } = await loseRefund();
    fixture.strategy.settle(client, second, 1);
    await fixture.pass(1);
    await fixture.stop();

    assert.equal(await fixture.charged(client), 31);
  });

  it('other nodes get their refunds', async () => {
    const { fixture } = await loseRefund();
    const other = { ...fixture.clientOn('b'), cost: 30 };
    fixture.strategy.settle(other, await fixture.allow(other), 1);
    await fixture.pass(1);

    assert.equal(await fixture.charged(other), 1);
  });

  it('permits on the node are renewed and released', async () => {
    const { fixture } = await loseRefund();
    const policy: Policy = { algorithm: 'concurrency', limit: LIMIT, permitTtlMs: 3_000 };
    const client = fixture.clientOn('a', policy);
    const decision = await fixture.allow(client);
    await fixture.pass(4_000);
    assert.equal(await fixture.charged(client), 1);

    fixture.strategy.settle(client, decision, 0);
    await fixture.pass(1);
    assert.equal(await fixture.charged(client), 0);
  });
});

describe('a permit whose release has timed out', () => {
  it('is free after a failover, although only the old primary has released it', async () => {
    const fixture = await Fixture.start();
    const policy: Policy = { algorithm: 'concurrency', limit: LIMIT, permitTtlMs: HOUR };
    const client = fixture.clientOn('a', policy);
    const decision = await fixture.allow(client);
    await fixture.pass(TIMEOUT_MS);

    fixture.withholdsReplies = true;
    fixture.strategy.settle(client, decision, 0);
    await fixture.pass(2 * TIMEOUT_MS);
    fixture.withholdsReplies = false;
    fixture.failOver('a', 2 * TIMEOUT_MS);
    assert.equal(await fixture.charged(client), 1);

    fixture.sendWithheldReplies();
    await fixture.pass(1_000);
    assert.equal(await fixture.charged(client), 0);
  });
});

describe('an instance that stops', () => {
  it('reports nothing if Redis is healthy', async () => {
    const fixture = await Fixture.start();
    const client = { ...fixture.clientOn('a'), cost: 10 };
    fixture.strategy.settle(client, await fixture.allow(client), 4);
    await fixture.stop();

    assert.equal(await fixture.charged(client), 4);
    assert.deepEqual(fixture.warnings, []);
  });

  it('delivers the requests of an outage to a node that has just returned', async () => {
    const fixture = await Fixture.start();
    const client = fixture.clientOn('a');
    fixture.health.a = 'down';
    await fixture.allow(client, 9);
    fixture.health.a = 'up';
    await fixture.stop();

    assert.equal(await fixture.charged(client), 9);
    assert.deepEqual(fixture.warnings, []);
  });

  it('reports the requests of an outage that continues', async () => {
    const fixture = await Fixture.start();
    fixture.health.a = 'down';
    await fixture.allow(fixture.clientOn('a'), 9);
    await fixture.allow(fixture.clientOn('a'), 4);
    await fixture.stop();

    assert.deepEqual(fixture.warnings, [{ charges: 2, units: 13 }]);
  });

  it('reports the unsent units of a short window, but not its single checks that timed out', async () => {
    const fixture = await Fixture.start();
    fixture.health.a = 'hung';
    await fixture.allow(fixture.clientOn('a', RATE), 9);
    await fixture.stop();

    assert.deepEqual(fixture.warnings, [{ charges: 1, units: 6 }]);
  });

  it('reports all that a hung node has not confirmed once, in one warning', async () => {
    const fixture = await Fixture.start();
    const reserving = { ...fixture.clientOn('a'), cost: 30 };
    const first = await fixture.allow(reserving);
    const second = await fixture.allow(reserving);
    fixture.health.a = 'hung';

    // The first refund is sent, and so are three checks. Then the circuit breaker opens.
    fixture.strategy.settle(reserving, first, 10);
    await fixture.allow(fixture.clientOn('a'), 9);
    fixture.strategy.settle(reserving, second, 20);
    await fixture.stop();

    // These are two refunds, three checks, and one delivery with the other six requests.
    assert.deepEqual(fixture.warnings, [{ charges: 6, units: 20 + 10 + 9 }]);
    assert.deepEqual(fixture.uncertain, { shutdown: 6 });
  });

  it('does not report a check again whose call has already failed', async () => {
    const fixture = await Fixture.start();
    fixture.health.a = 'hung';
    await fixture.allow(fixture.clientOn('a'));
    await fixture.breakConnections();
    await fixture.stop();

    assert.deepEqual(fixture.uncertain, { no_reply: 1 });
  });

  it('delivers to a healthy node while another node hangs', async () => {
    const fixture = await Fixture.start();
    // Each node has more slots with units than a transfer sends at a time.
    const onHung = Array.from({ length: 12 }, () => fixture.clientOn('a'));
    const onHealthy = Array.from({ length: 12 }, () => fixture.clientOn('b'));
    Object.assign(fixture.health, { a: 'down', b: 'down' });
    for (const client of [...onHung, ...onHealthy]) await fixture.allow(client, 2);
    Object.assign(fixture.health, { a: 'hung', b: 'up' });
    await fixture.stop();

    for (const client of onHealthy) assert.equal(await fixture.charged(client), 2);
    assert.deepEqual(fixture.warnings, [{ charges: 12, units: 24 }]);
  });
});
