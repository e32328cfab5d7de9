/** When a writable replica causes a warning. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { ReplicaWarning } from '../../src/redis/replica-warning.ts';

/** Plays one heartbeat per second, and returns the seconds in which a warning was logged. */
function warningsIn(periods: readonly (readonly [role: string, seconds: number])[]): number[] {
  const clock = new VirtualClock();
  const warnings: number[] = [];
  let second = 0;
  const warning = new ReplicaWarning(clock, { ...silentLogger, warn: () => warnings.push(second) });
  for (const [role, seconds] of periods) {
    for (const end = second + seconds; second < end; second++) {
      warning.replied(role === 'replica');
      clock.advance(1_000);
    }
  }
  return warnings;
}

it('a process that starts on a replica warns immediately, and only once', () => {
  assert.deepEqual(warningsIn([['replica', 600]]), [0]);
});

it('failovers that lead to a replica for some seconds cause no warning', () => {
  const failover = [
    ['primary', 5],
    ['replica', 12],
  ] as const;
  assert.deepEqual(warningsIn([...failover, ...failover, ['primary', 60]]), []);
});

it('a primary that stays a replica causes a warning after 15 seconds', () => {
  assert.deepEqual(
    warningsIn([
      ['primary', 100],
      ['replica', 600],
    ]),
    [115],
  );
});
