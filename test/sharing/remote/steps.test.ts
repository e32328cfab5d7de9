/** Requests that need more than one call, on a virtual clock. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { SlotMovingError } from '../../../src/base/vocabulary/store-errors.ts';
import type { CircuitState } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { LuaScript, ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RemoteStrategy } from '../../../src/sharing/remote/remote-strategy.ts';
import { stepsOf } from '../../../src/sharing/remote/steps.ts';
import type { Check, KeyGranularity } from '../../../src/sharing/strategy.ts';
import { checkOf, forever } from '../../support/instances/redis-strategies.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const TIMEOUT_MS = 50;

function check(counter: string, granularity: KeyGranularity, extra: Partial<Check> = {}): Check {
  return { ...checkOf(counter, forever(10)), granularity, ...extra };
}

const OWN = check('own:f:ann', 'client');
const TEAM = check('team:f:search', 'team');
const GLOBAL = check('all:f:global', 'shared');

describe('the steps of a request', () => {
  const shadow = check('trial:f:ann', 'client', { shadow: true });
  const ban = check('trap:ban:ann', 'client', { cost: 0, onlyReads: true });
  const ofEnvoy = checkOf('envoy:1000:abc', forever(10));

  for (const [name, checks, first, second] of [
    ['put shared keys last', [GLOBAL, TEAM, OWN], [OWN], [GLOBAL, TEAM]],
    ['put a team first without a narrower key', [GLOBAL, TEAM], [TEAM], [GLOBAL]],
    ['take no shadow limit for a narrower key', [shadow, TEAM, GLOBAL], [shadow, TEAM], [GLOBAL]],
    ['take no ban for a narrower key', [ban, TEAM, GLOBAL], [ban, TEAM], [GLOBAL]],
    ['are one if all keys are shared', [GLOBAL, GLOBAL], [GLOBAL, GLOBAL], []],
    ['are one without a granularity', [ofEnvoy, ofEnvoy], [ofEnvoy, ofEnvoy], []],
  ] as const) {
    it(name, () => {
      const steps = stepsOf(checks).map((step) => step.map((numbered) => numbered.check));
      assert.deepEqual(steps, [first, second]);
    });
  }
});

describe('the steps of keys that are not known to be shared', () => {
  const [SECOND, MINUTE, DAY] = [1_000, 60_000, 86_400_000];

  function rate(key: string, limit: number, windowMs = MINUTE, extra: Partial<Check> = {}): Check {
    const policy = { algorithm: 'fixed-window', limit, windowMs } as const;
    return check(`${limit}:${windowMs}:${key}`, 'client', { unit: 'requests', policy, ...extra });
  }

  function permits(key: string, limit: number, unit = 'requests'): Check {
    const policy = { algorithm: 'concurrency', limit, permitTtlMs: MINUTE } as const;
    return check(`${limit}:c:${key}`, 'client', { unit, policy });
  }

  const [user, org] = [rate('ann', 10), rate('acme', 100)];
  const tokens = { unit: 'tokens' };
  const money = { unit: 'money' };
  const team = { granularity: 'team' } as const;
  const bucket = { algorithm: 'token-bucket', limit: 10, windowMs: MINUTE, burst: 500 } as const;

  // Each row has the expected first and second step.
  for (const [name, first, second] of [
    ['put the lower limit first', [user], [org]],
    ['put a lower limit with a shorter window first', [user], [rate('acme', 100, DAY)]],
    ['compare permits whatever the cost is', [permits('ann', 2)], [permits('acme', 9, 'tokens')]],
    ['compare two teams', [rate('search', 10, MINUTE, team)], [rate('acme', 100, MINUTE, team)]],
    ['keep the limits of a key together', [user], [org, rate('acme', 5, MINUTE, tokens)]],
    [
      'go by the rates with the same window',
      [rate('ann', 1_000, DAY)],
      [rate('acme', 100, SECOND), rate('acme', 100_000, DAY)],
    ],
    [
      'go by the rates if the permits are equal',
      [rate('ann', 10, SECOND), permits('ann', 5)],
      [org, permits('acme', 5)],
    ],
    ['put only the lowest of three levels first', [user], [rate('search', 50), org]],
    ['keep an address first', [user, rate('::1', 50, MINUTE, { granularity: 'address' })], [org]],
    ['keep a ban first', [user, rate('acme', 1, DAY, { onlyReads: true })], [org]],
    ['are not changed by a shared shadow limit', [user], [org, { ...GLOBAL, shadow: true }]],
    ['are one beside a key that is known to be shared', [user, org], [GLOBAL]],
    ['are one for a lower address', [rate('::1', 1, MINUTE, { granularity: 'address' }), user], []],
    ['are one for a lower shadow limit', [{ ...user, shadow: true }, org], []],
    ['are one for equal limits', [user, rate('acme', 10, DAY)], []],
    ['are one for different units', [user, rate('acme', 100, MINUTE, tokens)], []],
    ['are one for permits and a rate', [permits('ann', 2), org], []],
    ['are one for a longer window', [rate('ann', 10, DAY), org], []],
    ['are one for a larger burst', [{ ...user, policy: bucket }, org], []],
    ['are one if limits disagree', [user, permits('ann', 9), org, permits('acme', 2)], []],
    [
      'are one if three keys precede each other',
      [
        ...[rate('a', 1), rate('b', 2)],
        ...[rate('b', 1, MINUTE, tokens), rate('c', 2, MINUTE, tokens)],
        ...[rate('c', 1, MINUTE, money), rate('a', 2, MINUTE, money), { ...OWN, shadow: true }],
      ],
      [],
    ],
  ] as const) {
    it(name, () => {
      const steps = stepsOf([...second, ...first]);
      const checks = steps.map((step) => step.map((numbered) => numbered.check));
      assert.deepEqual(checks, [first, second]);
    });
  }
});

/** Has `global` on one node, and all clients on another. It allows everything, after a delay. */
class SlowCluster implements ScriptRunner {
  readonly clock = new VirtualClock();
  /** The milliseconds after which the node of the clients, and the node of `global`, reply. */
  delaysMs = [0, 0];
  isMoving = false;

  slotOf(key: string): number {
    return key.endsWith('{global}') || key.endsWith('1') ? 1 : 0;
  }
  nodeOf(slot: number): string {
    return `node-${slot}`;
  }
  async run(_script: LuaScript, keys: readonly string[]): Promise<unknown> {
    const delayMs = this.delaysMs[this.slotOf(keys[0] ?? '')] ?? 0;
    if (delayMs > 0) await new Promise<void>((resolve) => this.clock.after(delayMs, resolve));
    if (this.isMoving && keys.length > 1) throw new SlotMovingError('SLUICE_STORE_REPLY', 'moving');
    return [1_000, ...keys.flatMap(() => [9, 1_000])];
  }
  onReconnect(): void {}
  together(send: () => void): void {
    send();
  }

  /** Advances the clock until the promise has settled. */
  async finish<T>(promise: T | Promise<T>): Promise<T> {
    let isPending = true;
    const settled = Promise.resolve(promise).finally(() => {
      isPending = false;
    });
    while (isPending) {
      this.clock.advance(1);
      await new Promise((resolve) => setImmediate(resolve));
    }
    return settled;
  }
}

async function setup(delaysMs: number[]) {
  const cluster = new SlowCluster();
  const states: CircuitState[] = [];
  const strategy = new RemoteStrategy({
    clock: cluster.clock,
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
  cluster.delaysMs = delaysMs;
  return { cluster, strategy, states };
}

describe('the second step', () => {
  it('has a whole timeout after a node has hung in the first', async () => {
    const { cluster, strategy } = await setup([100 * TIMEOUT_MS, TIMEOUT_MS - 10]);
    const reserved = strategy.reserve([{ ...OWN, onFailure: 'local' }, GLOBAL]);

    const { allowed, decisions } = await cluster.finish(reserved);
    assert.equal(allowed, true);
    assert.deepEqual(
      decisions.map((decision) => decision?.by),
      ['local', undefined],
    );
  });

  it('ends at the deadline of the caller', async () => {
    const { cluster, strategy } = await setup([30, 30]);
    const reserved = strategy.reserve([OWN, GLOBAL], cluster.clock.monotonic() + 45);

    const { decisions } = await cluster.finish(reserved);
    assert.equal(decisions[1]?.by, 'deny');
  });

  it('is decided before the strategy has closed', async () => {
    const { cluster, strategy } = await setup([30, 30]);
    let isDecided = false;
    void Promise.resolve(strategy.reserve([OWN, GLOBAL])).then(() => {
      isDecided = true;
    });

    await cluster.finish(strategy.close());
    assert.equal(isDecided, true);
  });
});

describe('the calls that repeat a refused call', () => {
  it('open no circuit breaker if the rest of the timeout is too short for them', async () => {
    const { cluster, strategy, states } = await setup([30, 0]);
    cluster.isMoving = true;
    const rates = ['1s', '1m', '1h'].map((window) => check(`own:${window}:ann`, 'client'));

    const { failure } = await cluster.finish(strategy.reserve(rates));
    assert.match(String(failure), /no reply within redis.timeout/);
    assert.equal(states.includes('open'), false);
  });
});
