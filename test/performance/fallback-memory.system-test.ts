/**
 * What an instance keeps of an outage must count toward the memory for counters, or made-up keys
 * fill the heap. These tests hold the estimates against the heap of their own process.
 *
 * @ownProcess It measures the memory of the process.
 */
import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { ScriptRunner } from '../../src/redis/lua-script.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { CounterMemory } from '../../src/sharing/counter-map.ts';
import { RedisStore } from '../../src/sharing/redis/redis-store.ts';
import { RemoteStrategy } from '../../src/sharing/remote/remote-strategy.ts';
import { check } from '../support/conformance/strategy.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';

const HOUR = 3_600_000;
const MEMORY_BYTES = 4 * 1024 ** 2;
/** Even with one request each, this many keys need more than the memory for counters. */
const KEYS = 12_000;
/** The highest reading is 1.1. If fallbacks did not count, the factor would be 1.5 to 6. */
const TOLERANCE = 1.3;

const SLIDING: WindowedPolicy = { algorithm: 'sliding-window', limit: 36, windowMs: HOUR };
const FIXED: WindowedPolicy = { algorithm: 'fixed-window', limit: 36, windowMs: HOUR };
const BUCKET: WindowedPolicy = { algorithm: 'token-bucket', limit: 36, windowMs: HOUR, burst: 36 };

setFlagsFromString('--expose-gc');
const collectGarbage: () => void = runInNewContext('gc');

/** One collection can leave up to 2 MB of the flood's garbage, which later collections free. */
const COLLECTIONS = 4;

async function usedBytes(): Promise<number> {
  for (let i = 0; i < COLLECTIONS; i++) {
    await nextIteration();
    collectGarbage();
  }
  return process.memoryUsage().heapUsed;
}

async function startWithoutRedis(clock: VirtualClock): Promise<RemoteStrategy> {
  const runner: ScriptRunner = {
    slotOf: () => 0,
    nodeOf: () => 'redis',
    onReconnect: () => {},
    together: (send) => send(),
    run: async () => {
      throw new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');
    },
  };
  const strategy = new RemoteStrategy({
    clock,
    random: seededRandom(1),
    sharing: 'redis',
    store: new RedisStore(runner, redisKeys('test')),
    instance: 'a',
    liveProcesses: () => 1,
    timeoutMs: 50,
    memory: new CounterMemory(MEMORY_BYTES),
    telemetry: silentTelemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  });
  await strategy.start();
  return strategy;
}

/** Each request has its own millisecond, and so its own entry in the log of a sliding window. */
async function flood(policy: WindowedPolicy, requestsPerKey: number): Promise<RemoteStrategy> {
  const clock = new VirtualClock(480_000 * HOUR);
  const strategy = await startWithoutRedis(clock);
  for (let key = 0; key < KEYS; key++) {
    const ofKey = check(policy);
    for (let i = 0; i < requestsPerKey; i++) {
      const { allowed } = await strategy.reserve([ofKey]);
      assert.ok(allowed);
      clock.advance(1);
    }
  }
  return strategy;
}

describe('made-up keys in an outage fill the memory for counters, and no more', () => {
  /** A strategy that was collected during a later test would hide what that test retains. */
  const strategies: RemoteStrategy[] = [];

  // V8 compiles the code in the first flood, which takes memory, too.
  before(async () => void strategies.push(await flood(SLIDING, 2)));

  for (const [policy, requestsPerKey] of [
    [SLIDING, 1],
    [SLIDING, 2],
    [SLIDING, 10],
    [SLIDING, 36],
    [FIXED, 1],
    [BUCKET, 1],
  ] as const) {
    it(`${policy.algorithm}, ${requestsPerKey} requests for each key`, async (t) => {
      const bytesBefore = await usedBytes();
      strategies.push(await flood(policy, requestsPerKey));
      const part = ((await usedBytes()) - bytesBefore) / MEMORY_BYTES;

      t.diagnostic(`${part.toFixed(2)} of the memory for counters`);
      assert.ok(part < TOLERANCE, `${part} times the memory for counters is retained`);
      assert.ok(part > 0.5, `counters are evicted with only ${part} of their memory in use`);
    });
  }
});
