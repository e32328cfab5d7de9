/** The nodes of a Redis Cluster behind the strategy, on a virtual clock. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { CircuitState } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { LuaScript, ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { CheckQueue } from '../../../src/sharing/remote/check-queue.ts';
import { RemoteStrategy } from '../../../src/sharing/remote/remote-strategy.ts';
import { StoreNodes } from '../../../src/sharing/remote/store-nodes.ts';
import type { Check, Reservation } from '../../../src/sharing/strategy.ts';
import { checkOf, forever } from '../../support/instances/redis-strategies.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const TIMEOUT_MS = 50;

interface Call {
  readonly node: string;
  readonly script: string;
  readonly args: readonly (string | number)[];
}

/**
 * Two slots: keys that end in an even number, and all others. Every node that is up allows
 * everything.
 */
class FakeCluster implements ScriptRunner {
  owners: readonly string[] = ['a', 'b'];
  readonly down = new Set<string>();
  /** Nodes that do not respond. */
  readonly frozen = new Set<string>();
  readonly calls: Call[] = [];

  slotOf(key: string): number {
    return Number(key.replace('}', '').at(-1)) % 2;
  }
  nodeOf(slot: number): string | undefined {
    return this.owners[slot];
  }
  async run(
    script: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
  ): Promise<unknown> {
    const node = this.nodeOf(this.slotOf(keys[0] ?? '')) ?? '';
    this.calls.push({ node, script: script.name, args });
    if (this.frozen.has(node)) return new Promise(() => {});
    if (this.down.has(node))
      throw new StoreError('SLUICE_STORE_CONNECTION', 'redis: connection refused');
    return script.name === 'check' ? [1_000, ...keys.flatMap(() => [9, 1_000])] : keys.length;
  }
  onReconnect(): void {}
  together(send: () => void): void {
    send();
  }
}

async function setup({
  down = [],
  isKnown = true,
}: {
  down?: readonly string[];
  isKnown?: boolean;
} = {}) {
  const clock = new VirtualClock();
  const cluster = new FakeCluster();
  if (!isKnown) cluster.owners = [];
  for (const node of down) cluster.down.add(node);
  const states: CircuitState[] = [];
  const strategy = new RemoteStrategy({
    clock,
    sharing: 'redis',
    store: new RedisStore(cluster, redisKeys('test')),
    random: systemRandom,
    instance: 'test',
    liveProcesses: () => 1,
    timeoutMs: TIMEOUT_MS,
    telemetry: { ...silentTelemetry, circuit: (state) => void states.push(state) },
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  });
  await strategy.start();
  /** Advances the clock by `ms` and processes every response that arrives. */
  const pass = async (ms: number): Promise<void> => {
    for (let i = 0; i < ms; i += 10) {
      clock.advance(10);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  const callsOf = (script: string, node?: string): readonly Call[] =>
    cluster.calls.filter(
      (call) => call.script === script && (node === undefined || call.node === node),
    );
  return { cluster, strategy, pass, callsOf, state: () => states.at(-1) };
}

const check = (n: number, policy: Policy = forever(10)): Check => checkOf(`key${n}`, policy);

describe('the nodes of a cluster', () => {
  it('report an open circuit breaker while none is known', async () => {
    const { cluster, strategy, pass, state } = await setup({ isKnown: false });
    assert.equal(state(), 'open');
    assert.notEqual((await strategy.reserve([check(2)])).failure, undefined);
    cluster.owners = ['a', 'b'];
    void strategy.reserve([check(2)]);
    void strategy.reserve([check(1)]);
    await pass(10);
    assert.equal(state(), 'closed');
  });

  it('have a circuit breaker each, so that one failure spares the others', async () => {
    const { strategy, pass, callsOf } = await setup({ down: ['b'] });
    const calls = callsOf('check', 'b').length;
    const answers = Promise.all([strategy.reserve([check(2)]), strategy.reserve([check(1)])]);
    await pass(10);
    const [onA, onB] = await answers;
    assert.deepEqual([onA.allowed, onA.failure], [true, undefined]);
    assert.equal((onB.failure as StoreError).code, 'SLUICE_STORE_CIRCUIT_OPEN');
    assert.equal(callsOf('check', 'b').length, calls, 'no call is sent to the failed node');
  });

  for (const [first, last] of [
    ['a', 'b'],
    ['b', 'a'],
  ] as const) {
    it(`report their worst circuit state if ${first} recovers before ${last}`, async () => {
      const { cluster, pass, state } = await setup({ down: ['a', 'b'] });
      assert.equal(state(), 'open');
      cluster.frozen.add(first);
      await pass(110);
      assert.equal(
        state(),
        'open',
        'one is half open while its probe is pending, the other is open',
      );
      cluster.frozen.delete(first);
      cluster.down.delete(first);
      await pass(2_000);
      assert.notEqual(state(), 'closed', 'the other is still down');
      cluster.down.delete(last);
      await pass(2_000);
      assert.equal(state(), 'closed');
    });
  }

  it('are no longer probed or reported once they have no slots', async () => {
    const { cluster, pass, callsOf, state } = await setup({ down: ['b'] });
    cluster.owners = ['a', 'a'];
    await pass(2_000);
    assert.equal(state(), 'closed');
    const probes = callsOf('check').length;
    await pass(5_000);
    assert.equal(callsOf('check').length, probes);
  });

  it('send the checks that wait when another node takes over their slots', async () => {
    const { cluster, strategy, pass } = await setup();
    const answers = [strategy.reserve([check(2)])];
    cluster.owners = ['c', 'b'];
    answers.push(strategy.reserve([check(4)]));
    await pass(10);
    for (const answer of await Promise.all(answers))
      assert.deepEqual([answer.allowed, answer.failure], [true, undefined]);
  });

  it('do not block the process if their slots move during a call', async () => {
    const { cluster, strategy, pass } = await setup();
    cluster.frozen.add('a');
    const early = strategy.reserve([check(2)]);
    await pass(10);
    const late = strategy.reserve([check(4)]);
    cluster.owners = ['c', 'b'];
    void strategy.reserve([check(6)]);
    await pass(TIMEOUT_MS);
    assert.equal(((await early).failure as StoreError).code, 'SLUICE_STORE_TIMEOUT');
    assert.equal((await late).failure, undefined);
  });
});

describe('the log of a takeover', () => {
  function setupNodes(owners: readonly string[]) {
    const cluster = new FakeCluster();
    cluster.owners = owners;
    const lines: object[] = [];
    const nodes = new StoreNodes({
      clock: new VirtualClock(),
      store: new RedisStore(cluster, redisKeys('test')),
      timeoutMs: TIMEOUT_MS,
      telemetry: silentTelemetry,
      logger: { ...silentLogger, info: (fields) => void lines.push(fields) },
    });
    const moveSlots = (...newOwners: string[]): void => {
      cluster.owners = newOwners;
      nodes.named('b');
    };
    return { nodes, lines, moveSlots };
  }

  it('names the successor once, even if no check has used the failed node', () => {
    const { nodes, lines, moveSlots } = setupNodes(['a', 'b']);
    nodes.named('b')?.assumeDown();
    moveSlots('a', 'c');
    moveSlots('a', 'c');
    assert.deepEqual(lines, [{ node: 'b', successor: 'c' }]);
  });

  it('does not name a node that got a slot in an earlier resharding', () => {
    const { nodes, lines, moveSlots } = setupNodes(['b', 'b']);
    const node = nodes.nodeOf(0);
    moveSlots('a', 'b');
    node?.assumeDown();
    moveSlots('a', 'c');
    assert.deepEqual(lines, [{ node: 'b', successor: 'c' }]);
  });

  it('is left out if no node serves the slot', () => {
    const { nodes, lines, moveSlots } = setupNodes(['a', 'b']);
    nodes.nodeOf(1)?.assumeDown();
    moveSlots('a');
    assert.deepEqual(lines, []);
  });

  it('is left out if the node has not failed', () => {
    const { nodes, lines, moveSlots } = setupNodes(['a', 'b']);
    nodes.nodeOf(1);
    moveSlots('a', 'c');
    assert.deepEqual(lines, []);
  });
});

describe('an unexpected error while a reply is processed', () => {
  it('affects neither the process nor the decisions of the batch', async () => {
    const clock = new VirtualClock();
    const runner = new FakeCluster();
    const bug = new TypeError('a bug');
    const options = {
      clock,
      store: new RedisStore(runner, redisKeys('test')),
      timeoutMs: TIMEOUT_MS,
      telemetry: silentTelemetry,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    };
    const checks = new CheckQueue({
      ...options,
      nodes: new StoreNodes(options),
      queue: { isScheduled: false },
      restorer: { hasPendingAccounts: false, sendAheadOf: () => {} },
      decisions: {
        byReply: (group, replies) => {
          if (group.checks[0]?.counter === 'key2') throw bug;
          return replies;
        },
        bySubstituteOrPolicy: () => {
          throw bug;
        },
        byFailurePolicy: () => assert.fail('the queue is not full'),
        byParts: () => assert.fail('no slot moves'),
        unanswered: () => {},
      },
      lateReplies: { observeLate: () => {}, observeLateRefusal: () => {} },
    });
    const reserve = (n: number): Reservation | Promise<Reservation> =>
      checks.reserve(0, {
        checks: [check(n)],
        permits: undefined,
        leases: undefined,
        deadline: undefined,
      });
    const decided = Promise.all([reserve(2), reserve(4)]);
    clock.advance(0);
    const [broken, other] = await decided;
    assert.deepEqual(
      [broken.allowed, broken.decisions[0]?.remaining, broken.failure],
      [true, 9, bug],
    );
    assert.deepEqual([other.allowed, other.failure], [true, undefined]);
    runner.down.add('a');
    const failed = reserve(2);
    clock.advance(0);
    await assert.rejects(async () => failed, bug);
  });
});

describe('after a failure', () => {
  it('a refund is not retried, because it may have been applied', async () => {
    const { cluster, strategy, pass, callsOf } = await setup();
    const decided = strategy.reserve([check(2)]);
    await pass(10);
    const [decision] = (await decided).decisions;
    assert.ok(decision);
    cluster.down.add('a');
    strategy.settle(check(2), decision, 0);
    await pass(10);
    assert.equal(callsOf('settle').length, 1);
    cluster.down.delete('a');
    await pass(2_000);
    assert.equal(callsOf('settle').length, 1);
  });

  it('units that were sent without a reply are not sent again, but later ones are', async () => {
    const { cluster, strategy, pass, callsOf } = await setup();
    const allowAlone = async (): Promise<void> => {
      cluster.down.add('a');
      const decided = strategy.reserve([{ ...check(2), onFailure: 'local' }]);
      await pass(10);
      assert.equal((await decided).allowed, true);
      cluster.down.delete('a');
    };
    await allowAlone();
    cluster.frozen.add('a');
    await pass(1_500);
    cluster.frozen.delete('a');
    await allowAlone();
    await pass(1_500);
    // The table with one policy and the number of that policy come before the units.
    const UNITS_OF_FIRST_RESTORE = 6;
    // Restores without units only ask for a reply about the counter.
    const units = callsOf('restore').map(({ args }) => args[UNITS_OF_FIRST_RESTORE]);
    const charges = units.filter((count) => count !== 0);
    assert.deepEqual(charges, [1, 1]);
  });

  it('the release of a permit is retried until it succeeds, because it is idempotent', async () => {
    const { cluster, strategy, pass, callsOf } = await setup();
    const permit = check(2, { algorithm: 'concurrency', limit: 1, permitTtlMs: 60_000 });
    const decided = strategy.reserve([permit]);
    await pass(10);
    const [decision] = (await decided).decisions;
    assert.ok(decision?.permit !== undefined);
    cluster.down.add('a');
    strategy.settle(permit, decision, 1);
    await pass(10);
    cluster.down.delete('a');
    await pass(2_000);
    const releases = callsOf('settle').map(({ args }) => args);
    assert.deepEqual(releases, [
      [0, 'r', decision.permit],
      [0, 'r', decision.permit],
    ]);
  });
});
