/** The share of the event loop that new connections get while queued work is waiting. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { AcceptPriority } from '../../src/overload/accept-priority.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

/**
 * Returns how many connections of an endless flood are accepted between two runs of a queue.
 * @param workMs the time that a run takes, including the callbacks that it causes
 * @param acceptMs the time that accepting one connection takes
 */
async function acceptsBetweenRuns(workMs: number, acceptMs: number): Promise<number> {
  const { clock, skip } = manualMonotonicClock();
  const priority = new AcceptPriority(clock);
  let runs = 0;
  function run(): void {
    if (++runs === 1) priority.afterAccepts(run);
    process.nextTick(skip, workMs);
  }
  priority.afterAccepts(run);
  await nextIteration();

  let accepted = 0;
  while (runs < 2) {
    priority.onAccepted();
    accepted++;
    skip(acceptMs);
    await nextIteration();
  }
  // The first connection arrives before the pause begins.
  return accepted - 1;
}

describe('AcceptPriority', () => {
  it('ends a pause after a number of connections, or after a time', async () => {
    assert.equal(await acceptsBetweenRuns(10, 0), 128);
    assert.equal(await acceptsBetweenRuns(10, 5), 10);
  });

  it('accepts more connections after work that has taken longer than estimated', async () => {
    assert.equal(await acceptsBetweenRuns(250, 0), 1_280);
    assert.equal(await acceptsBetweenRuns(245, 5), 100);
  });

  it('pauses for at most a second, even after a stall', async () => {
    assert.equal(await acceptsBetweenRuns(60_000, 5), 200);
  });
});
