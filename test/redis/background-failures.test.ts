/** Which failures of background calls are counted and logged, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { BackgroundFailures } from '../../src/redis/background-failures.ts';
import { loadScript } from '../../src/redis/lua-script.ts';
import { storeError } from '../../src/redis/redis-errors.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { runnerOf } from '../support/stand-ins/watermarked-redis.ts';

const FAILED = 'redis: background call failed';
const WORKS = 'redis: background call works again';

function replyError(message: string): Error {
  return Object.assign(new Error(message), { name: 'ReplyError' });
}

function setUp() {
  const clock = new VirtualClock();
  const logged: string[] = [];
  const counted: string[] = [];
  const log = (_fields: object, message: string): void => void logged.push(message);
  const failures = new BackgroundFailures({
    clock,
    logger: { ...silentLogger, info: log, warn: log },
    errors: errorLogOf(silentLogger),
    telemetry: { storeError: (kind) => void counted.push(kind) },
  });

  /** Calls a script once a second. Each call fails with `error`, if there is one. */
  const call = async (script: string, times: number, error?: Error): Promise<void> => {
    const runner = failures.watch(
      runnerOf(async () => {
        if (error !== undefined) throw storeError(error, 'url', undefined);
      }),
    );
    for (let i = 0; i < times; i++) {
      await Promise.allSettled([runner.run(loadScript(script), ['key'], [])]);
      clock.advance(1_000);
    }
  };
  return { call, logged, counted };
}

describe('failures of background calls', () => {
  it('logs an error inside a script at once and only once, while others work', async () => {
    const { call, logged, counted } = setUp();
    for (let i = 0; i < 30; i++) {
      await call('heartbeat', 1, replyError('WRONGTYPE Operation against a key'));
      await call('watermark', 1);
      assert.deepEqual(logged, [FAILED]);
    }
    await call('heartbeat', 2);
    assert.deepEqual(logged, [FAILED, WORKS]);
    assert.deepEqual(counted, Array(30).fill('background'));
  });

  const OUTAGES = [
    new Error('connect ECONNREFUSED'),
    new Error('Command timed out'),
    replyError("READONLY You can't write against a read only replica."),
    replyError('LOADING Redis is loading the dataset in memory'),
    replyError('TRYAGAIN Multiple keys request during rehashing of slot'),
  ];
  for (const error of OUTAGES) {
    it(`logs "${error.message}" only if it persists`, async () => {
      const { call, logged } = setUp();
      for (let outages = 0; outages < 3; outages++) {
        await call('heartbeat', 8, error);
        await call('heartbeat', 1);
      }
      assert.deepEqual(logged, []);

      await call('heartbeat', 120, error);
      assert.deepEqual(logged, [FAILED]);
    });
  }
});
