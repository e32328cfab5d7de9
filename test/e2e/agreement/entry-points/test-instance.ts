/** The data plane of an instance in virtual time, with a stand-in for Redis. */
import assert from 'node:assert/strict';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { pino } from 'pino';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { SharingName } from '../../../../src/base/vocabulary/sharings.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import type { Config } from '../../../../src/config/config.ts';
import { DataPlane } from '../../../../src/runtime/data-plane.ts';
import { LocalStrategy } from '../../../../src/sharing/local/local-strategy.ts';
import type { Strategy } from '../../../../src/sharing/strategy.ts';
import type { TimedRequest } from '../drawn-requests.ts';
import { redisStandIn } from './redis-stand-in.ts';

/** The Unix milliseconds at which every entry point starts. */
export const START_MS = 1_700_000_000_000;

/**
 * A virtual clock whose iterations end by themselves, because the gateway writes to sockets then.
 */
class VirtualClockWithMicrotasks extends VirtualClock {
  override endOfIteration(fn: () => void): void {
    queueMicrotask(fn);
  }
}

/** The instance that {@link withInstance} provides. */
export interface TestInstance {
  readonly plane: DataPlane;
  readonly clock: VirtualClock;
  /** Lets time pass until a request arrives, and starts or ends the outage of Redis. */
  moveTo(request: TimedRequest): void;
  /** Waits for an answer. Time passes only while its request is in a queue. */
  finish<T>(answer: Promise<T>): Promise<T>;
}

/** Runs `use` with a new instance, and closes it. Fails if the instance logs an error. */
export async function withInstance<T>(
  config: Config,
  use: (instance: TestInstance) => Promise<T>,
): Promise<T> {
  const clock = new VirtualClockWithMicrotasks(START_MS);
  let isRedisDown = false;
  const newStore = () => new LocalStrategy({ clock, maxKeys: 1_000, telemetry: silentTelemetry });
  const errors: string[] = [];
  const logger = pino({ level: 'error' }, { write: (line) => void errors.push(line) });

  const plane = await DataPlane.create({
    config: { ...config, redis: undefined },
    version: 'test',
    clock,
    random: seededRandom(1),
    logs: {
      logger,
      writeAccess: undefined,
      flush() {},
      async drain() {},
      close() {},
      dropped: () => 0,
    },
    // A worker takes its strategies from outside, so the instance opens no connection.
    supervisorStrategies: new Map<SharingName, Strategy>([
      ['local', newStore()],
      ['redis', redisStandIn(newStore(), clock, () => isRedisDown)],
    ]),
  });

  async function runUntil<R>(result: Promise<R>, needsTime: () => boolean): Promise<R> {
    const pending = Symbol('pending');
    while ((await Promise.race([result, nextIteration(pending)])) === pending) {
      if (needsTime()) clock.step(clock.monotonic() + 1_000);
    }
    return result;
  }

  try {
    const result = await use({
      plane,
      clock,
      moveTo(request) {
        clock.advance(Math.max(0, request.atMs - clock.monotonic()));
        isRedisDown = request.isRedisDown;
      },
      finish: (answer) => runUntil(answer, () => plane.limiter.room.size > 0),
    });
    assert.deepEqual(errors, [], 'the instance has logged errors');
    return result;
  } finally {
    await runUntil(plane.gateway.drain(0), () => true);
    await plane.close();
  }
}
