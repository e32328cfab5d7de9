/**
 * Measures the old generation of the process that loads this module with `--import`, and that has
 * `--expose-gc`. At each SIGUSR2, it prints a line to standard error with `growth`, a space, and
 * the {@link Growth} since the previous signal as JSON.
 */
import assert from 'node:assert/strict';
import { GCProfiler, getHeapSpaceStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';
import { systemClock } from '../../src/base/clock.ts';

export interface Growth {
  /** The bytes that were added to the old generation, including garbage. */
  readonly bytes: number;
  /** Whether a full collection has freed some of these bytes, so that the number is too low. */
  readonly hadFullCollection: boolean;
}

const collections = new GCProfiler();
let bytesAtStart = 0;

/** Promotes all that minor collections cannot free, and returns the size of the old generation. */
function measureOldGeneration(): number {
  assert(gc !== undefined, 'the probe needs --expose-gc');
  // V8 promotes an object when it survives its second collection.
  gc({ type: 'minor' });
  gc({ type: 'minor' });

  const oldSpace = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space');
  assert(oldSpace !== undefined);
  return oldSpace.space_used_size;
}

function report(): void {
  const bytes = measureOldGeneration() - bytesAtStart;
  const { statistics } = collections.stop();
  const hadFullCollection = statistics.some(({ gcType }) => gcType === 'MarkSweepCompact');
  const growth: Growth = { bytes, hadFullCollection };
  process.stderr.write(`growth ${JSON.stringify(growth)}\n`);

  bytesAtStart = measureOldGeneration();
  collections.start();
}

// Threads inherit `--import`.
if (isMainThread) {
  // Periodic tasks are not part of a request, and would add more on a slower machine.
  systemClock.every = () => ({ cancel() {} });

  collections.start();
  process.on('SIGUSR2', report);
}
