import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findOverloads } from '../sharing/published-sharings.ts';
import type { SharingSample } from '../sharing/sharing-results.ts';
import { showExcess, showLatencies } from '../sharing/tables.ts';

function sampleWith(fastPerSecond: number, fallbacks: number): SharingSample {
  const flood = (sentPerSecond: number) => ({ excess: 0, sentPerSecond, maxLagMs: 1 });
  const traffic = {
    p50Ms: 1,
    p99Ms: 1,
    messagesPerSecond: 1,
    bytesPerSecond: 1,
    idleCores: 1,
    microsPerRequest: 1,
  };
  const floods = { fast: [flood(fastPerSecond)], slow: [flood(500)] };
  return { sharing: 'mesh', round: 2, traffic, floods, fallbacks };
}

it('latencies have no more digits than the buckets of their histogram measure', () => {
  assert.equal(showLatencies([0.096, 0.096, 0.097], ' ms'), 'below 0.1 ms');
  assert.equal(showLatencies([0.097, 0.098, 0.16], ' ms'), 'below 0.2 ms');
  assert.equal(showLatencies([0.15, 0.18, 0.24], ' ms'), 'below 0.3 ms');
  assert.equal(showLatencies([0.16, 0.27, 0.38], ' ms'), '0.3 ms (below 0.2–0.4)');
  assert.equal(showLatencies([3.6, 3.8, 4.2], ' ms'), '4 ms');
  assert.equal(showLatencies([4.7, 5, 7.1], ' ms'), '5 ms (5–7)');
});

it('the excess is the mean of the floods, with their range', () => {
  assert.equal(showExcess([0, 1, 59]), '20% (0–59)');
  assert.equal(showExcess([0, 0]), '0%');
});

it('a round with fallbacks, or with floods below their rate, counts as overloaded', () => {
  assert.deepEqual(findOverloads(sampleWith(1_960, 0)), []);
  assert.deepEqual(findOverloads(sampleWith(1_800, 3)), [
    'mesh in round 2: onFailure decided 3 requests',
    'mesh in round 2: the fast floods reached only 1800 requests per second',
  ]);
});
