import assert from 'node:assert/strict';
import { it } from 'node:test';
import { playStreams } from './play-streams.ts';

const SEEDS = [1, 2, 3];

for (const algorithm of ['fixed-window', 'sliding-window']) {
  it(`${algorithm}: streams use 93 to 102% of a limit (median), at most 107% (p99)`, async () => {
    const used: number[] = [];
    for (const seed of SEEDS)
      used.push(...(await playStreams({ rate: '100000/1m', algorithm }, 100, seed)));
    used.sort((a, b) => a - b);
    const [median = 0, high = 0] = [used[used.length * 0.5], used[used.length * 0.99 - 1]];
    assert(median >= 93_000 && median <= 102_000, `${median} in the median`);
    assert(high <= 107_000, `${high} in 99 of 100 windows`);
  });
}
