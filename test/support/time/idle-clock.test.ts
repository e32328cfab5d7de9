/**
 * Tests the clock that all `.test.ts` files get as `systemClock`. A pause of this process is
 * imitated by blocking it, and a pause of Redis by a signal of which the helpers do not know.
 */
import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { sleep, systemClock } from '../../../src/base/clock.ts';
import { heartbeatIntervalMs } from '../../../src/redis/fleet-timing.ts';
import { request } from '../clients/http.ts';
import { startInProcess } from '../instances/app.ts';
import { withoutLinux } from '../machine/machine.ts';
import { startRedis } from '../servers/redis.ts';
import { startUpstream } from '../stand-ins/upstream.ts';
import { eventually } from './eventually.ts';
import { STANDING_TIME } from './idle-clock.ts';
import { letTimePass } from './let-time-pass.ts';

const TIMEOUT_MS = 100;
const PAUSE_MS = 3 * TIMEOUT_MS;

function inTime<T>(work: Promise<T>): Promise<T> {
  const timeout = sleep(systemClock, TIMEOUT_MS).then(() => Promise.reject(new Error('timeout')));
  return Promise.race([work, timeout]);
}

function pause(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Returns the time of the machine, which the tests of this file compare with their clock. */
function realTime(): number {
  return process.uptime() * 1_000;
}

describe('the clock of a test with Redis', () => {
  it('has no timeout while the machine has stopped Redis', { skip: withoutLinux }, async () => {
    await using redis = await startRedis();
    process.kill(redis.pid, 'SIGSTOP');
    const continuesAt = realTime() + PAUSE_MS;
    const continued = eventually('the pause ends', () => realTime() > continuesAt).then(() =>
      process.kill(redis.pid, 'SIGCONT'),
    );

    const [reply] = await Promise.all([inTime(redis.cli('PING')), continued]);
    assert.equal(reply, 'PONG');
  });

  it('has a timeout if the test has frozen Redis', async () => {
    await using redis = await startRedis();
    redis.freeze();
    const reply = redis.cli('PING');

    await assert.rejects(inTime(reply), /timeout/);
    redis.thaw();
    await reply;
  });

  it('sends heartbeats in real time, because Redis ends a registration in real time', async () => {
    await using redis = await startRedis();
    await using _app = await startInProcess({
      redis: { url: redis.url },
      routes: [{ respond: {} }],
    });
    const registration = () =>
      redis.cli('ZRANGE', 'sluice:{fleet}:instances', '0', '0', 'WITHSCORES');
    const before = await eventually(
      'it is registered',
      async () => (await registration()) || false,
    );

    pause(heartbeatIntervalMs(1));
    // The timer fires in the next iteration, and its call is written at the end of another one.
    for (let i = 0; i < 3; i++) await nextIteration();

    assert.notEqual(await registration(), before);
  });

  it('has the time of day of Redis, also after its crash', async () => {
    await using redis = await startRedis();
    const [seconds] = (await redis.cli('TIME')).split('\n');
    await redis.kill9();

    assert.ok(systemClock.now() >= Number(seconds) * 1_000);
  });
});

describe('the clock of a test without a server', () => {
  let timeInHook = 0;
  before(() => {
    timeInHook = systemClock.now();
  });

  it('has no timeout while the process is paused', async () => {
    await using upstream = await startUpstream((_, response) => {
      pause(PAUSE_MS);
      void nextIteration().then(() => response.end());
    });

    const { status } = await inTime(request({ port: upstream.port }));
    assert.equal(status, 200);
  });

  it('has no timeout of a library while the process is paused', async () => {
    // biome-ignore lint/plugin: the test stands in for a library
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    pause(PAUSE_MS);
    for (let i = 0; i < 3; i++) await nextIteration();
    assert.equal(signal.aborted, false);

    await letTimePass(2 * TIMEOUT_MS);
    assert.equal(signal.reason.name, 'TimeoutError');
  });

  it('runs timers in their order while nothing happens, and never early', async () => {
    const [startedAt, reallyStartedAt] = [systemClock.monotonic(), realTime()];
    const fired: number[] = [];
    for (const ms of [30, 10, 20]) systemClock.after(ms, () => fired.push(ms));
    systemClock.after(5, () => fired.push(5)).cancel();

    await letTimePass(40);
    assert.deepEqual(fired, [10, 20, 30]);
    assert.ok(systemClock.monotonic() - startedAt >= 40);
    assert.ok(Math.ceil(realTime() - reallyStartedAt) >= 40);
  });

  it('has readings to which a duration can be added without a rounding error', async () => {
    for (let i = 0; i < 10; i++) {
      await letTimePass(1);
      const reading = systemClock.monotonic();
      assert.equal(reading + 1e9 - 1e9, reading);
    }
  });

  it('has a wall clock that stands still, also after a test with Redis', async () => {
    await letTimePass(5);
    assert.deepEqual([timeInHook, systemClock.now()], [STANDING_TIME, STANDING_TIME]);
  });
});
