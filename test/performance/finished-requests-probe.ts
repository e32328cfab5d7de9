/**
 * Runs inside Sluice, loaded with `--import`, for `finished-requests.system-test.ts`. On SIGALRM,
 * it writes the number of bytes that survive a garbage collection to standard error.
 */
import assert from 'node:assert/strict';

// Whatever waits for the end of a second or of a window stays, however slow the machine is.
const startedAt = Date.now();
Date.now = () => startedAt;

function writeRetainedBytes(): void {
  assert(gc !== undefined, 'the probe needs --expose-gc');
  gc();
  // The second collection waits until another thread has freed the buffers of the first.
  gc({ type: 'minor' });
  const { heapUsed, external } = process.memoryUsage();
  process.stderr.write(`retained ${heapUsed + external}\n`);
}

// The callbacks at the end of this iteration may still refer to requests.
process.on('SIGALRM', () => setImmediate(writeRetainedBytes));
