/** Tests the priority of Redis in the measurements of a recovery, and which runs are valid. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it } from 'node:test';
import { countFallbacksWithin } from '../recovery/busy-redis.ts';
import type { RunResult } from '../recovery/output.ts';
import { formatResults, isValid } from '../recovery/output.ts';
import { canUseRealTime, chooseRealTime } from '../recovery/priority.ts';
import { startCrashingRedis } from '../recovery/stores.ts';

const withoutRealTime = !canUseRealTime() && 'real-time priority is not permitted';

const RUN: RunResult = { title: 'single', realTime: 'yes', figures: { time: '2.0 s' } };

/** Returns the distinct scheduling policies of the threads of a process. */
function policiesOf(pid: number): string[] {
  const output = execFileSync('chrt', ['--all-tasks', '--pid', String(pid)], { encoding: 'utf8' });
  return [...new Set(output.match(/SCHED_\w+/g))];
}

it('Redis gets real-time priority where that is permitted, but never with a CPU limit', () => {
  assert.equal(chooseRealTime({ isPermitted: true, hasCpuLimit: false }), 'yes');
  assert.equal(chooseRealTime({ isPermitted: false, hasCpuLimit: false }), 'no (not permitted)');
  assert.equal(chooseRealTime({ isPermitted: true, hasCpuLimit: true }), 'no (CPU limit)');
});

it('all threads of Redis have the chosen priority, also after a restart', {
  skip: withoutRealTime,
}, async () => {
  await using realTime = await startCrashingRedis('yes');
  await using limited = await startCrashingRedis('no (CPU limit)');

  assert.deepEqual(policiesOf(realTime.failingPrimary.pid), ['SCHED_FIFO']);
  assert.deepEqual(policiesOf((await realTime.recover()).pid), ['SCHED_FIFO']);
  assert.notDeepEqual(policiesOf(limited.failingPrimary.pid), ['SCHED_FIFO']);
});

it('the table states the priority of Redis in each run', () => {
  const table = formatResults([RUN, { ...RUN, realTime: 'no (not permitted)' }]);

  assert.match(table, /\| Redis has real-time priority \| yes \| no \(not permitted\) \|/);
});

it('a single fallback before the fault makes a run invalid', () => {
  const overloaded = { ...RUN, fallbacksBeforeFault: 1 };
  const healthy = { ...RUN, fallbacksBeforeFault: 0 };

  assert.deepEqual([overloaded, healthy, RUN].map(isValid), [false, true, true]);
  assert.match(formatResults([overloaded]), /\| single \(invalid\) \|.*"single" is invalid/s);
  assert.doesNotMatch(formatResults([healthy, RUN]), /invalid/);
});

it('a probe that began in the warm-up or ended in the fault is not from before the fault', () => {
  const count = (sentAt: number, answeredAt: number, isAllowed = false) =>
    countFallbacksWithin([{ key: 'a', sentAt, answeredAt, isAllowed }], { from: 100, to: 200 });

  assert.equal(count(100, 199), 1);
  assert.equal(count(100, 199, true), 0);
  assert.equal(count(99, 150), 0);
  assert.equal(count(199, 449), 0);
});
