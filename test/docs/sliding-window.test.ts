/** Plays the worked example of docs/concepts/algorithms.md through the real sliding window. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SlidingLog } from '../../src/algorithms/sliding-log.ts';
import { bucketLength } from '../../src/algorithms/sliding-log.ts';
import type { SlidingWindowPolicy } from '../../src/algorithms/sliding-window.ts';
import { slidingWindow } from '../../src/algorithms/sliding-window.ts';
import { readPage } from '../support/docs/markdown.ts';

const POLICY: SlidingWindowPolicy = { algorithm: 'sliding-window', limit: 100, windowMs: 60_000 };
const PAGE = readPage('docs/concepts/algorithms.md');

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

/** Writes the entries of a log as the page does, oldest first. */
function formatLog({ entries, first, end, last, current }: SlidingLog): string {
  const earlier: string[] = [];
  for (let place = first; place < end; place += 2) {
    const [time, units] = entries.slice(place, place + 2);
    assert.ok(time !== undefined);
    earlier.push(`${units} at ${formatSeconds(time)}`);
  }
  return [...earlier, `${current} at ${formatSeconds(last)}`].join(', ');
}

test('the worked example has the counts, decisions and logs of the sliding window', () => {
  const rows = PAGE.rows.filter(([time = '']) => /^[\d.]+ s$/.test(time));
  assert.ok(rows.length > 0, 'the page has no worked example');

  const charges: { at: number; cost: number }[] = [];
  let log: SlidingLog | undefined;
  for (const [time = '', costCell, ...documented] of rows) {
    const now = Math.round(Number.parseFloat(time) * 1000);
    const cost = Number(costCell);
    const exactCount = charges
      .filter(({ at }) => at > now - POLICY.windowMs)
      .reduce((sum, charge) => sum + charge.cost, 0);
    const count = log === undefined ? 0 : slidingWindow.used(POLICY, log, now);
    const { allowed, retryAfterMs, next } = slidingWindow.decide(POLICY, log, cost, now);

    assert.deepEqual(documented, [
      String(exactCount),
      String(count),
      allowed ? 'allowed' : `denied, retry in ${formatSeconds(retryAfterMs)}`,
      next === log ? 'unchanged' : formatLog(next),
    ]);
    if (allowed) charges.push({ at: now, cost });
    log = next;
  }
});

test('the worked example has the length of a bucket', () => {
  const length = formatSeconds(bucketLength(POLICY)).replace(/s$/, 'seconds');
  assert.ok(PAGE.text.includes(` ${length}`), length);
});
