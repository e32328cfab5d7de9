/** Which clients move almost nothing. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StallWatch } from '../../../src/proxy/forwarding/stall-watch.ts';

/** Returns when a request under `wait: 5s` is ended, given its bytes after so many milliseconds. */
function endOf(bytesAt: (ms: number) => number): number | undefined {
  const watch = new StallWatch({ waitMs: 5_000, isContended: true });
  for (let ms = 0; ms < 60_000; ms += 100) {
    if (watch.mustEnd(ms, true, bytesAt(ms))) return ms;
  }
  return undefined;
}

describe('StallWatch', () => {
  it('ends a drip after half of the wait', () => {
    const end = endOf((ms) => ms);
    assert.equal(end, 2_500);
  });

  it('gives no credit for earlier bytes', () => {
    const end = endOf((ms) => Math.min(ms, 1_000) * 100_000);
    assert.equal(end, 3_500);
  });

  it('keeps a client that moves 50 kB/s in bursts', () => {
    const end = endOf((ms) => Math.floor(ms / 2_000) * 100_000);
    assert.equal(end, undefined);
  });
});
