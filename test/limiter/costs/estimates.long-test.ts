/**
 * Checks how much of a quota streams use, as docs/reference/costs.md states it.
 *
 * Any change to the traffic with Redis draws other delays, and so plays other windows despite the
 * fixed seeds. The assertions must therefore hold for nearly every sample of this size.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { playStreams } from './play-streams.ts';

const SEEDS = [1, 2, 3];
const WINDOWS_PER_SEED = 100;
/**
 * If one window in 100 is an outlier, 300 windows have more than 3 of them in every third sample,
 * but more than 10 only in one sample of 3,000.
 */
const MAX_OUTLIERS = 10;

for (const algorithm of ['fixed-window', 'sliding-window']) {
  it(`${algorithm}: streams use 93 to 102% of a limit (median), and rarely over 107%`, async () => {
    const used: number[] = [];
    for (const seed of SEEDS)
      used.push(...(await playStreams({ rate: '100000/1m', algorithm }, WINDOWS_PER_SEED, seed)));
    used.sort((a, b) => a - b);

    const [median = 0, high = 0] = [used[used.length * 0.5], used[used.length * 0.9 - 1]];
    const outliers = used.filter((tokens) => tokens > 107_000);
    assert(median >= 93_000 && median <= 102_000, `${median} in the median`);
    assert(high <= 104_000, `${high} in 9 of 10 windows`);
    assert(outliers.length <= MAX_OUTLIERS, `too many windows over 107%: ${outliers}`);
  });
}
