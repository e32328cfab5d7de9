import assert from 'node:assert/strict';
import { it } from 'node:test';
import { showLatencies } from '../sharing/sharing-results.ts';

it('latencies have no more digits than the buckets of their histogram measure', () => {
  assert.equal(showLatencies([0.096, 0.096, 0.097], ' ms'), 'below 0.1 ms');
  assert.equal(showLatencies([0.097, 0.098, 0.16], ' ms'), 'below 0.2 ms');
  assert.equal(showLatencies([0.15, 0.18, 0.24], ' ms'), 'below 0.3 ms');
  assert.equal(showLatencies([0.16, 0.27, 0.38], ' ms'), '0.3 ms (below 0.2–0.4)');
  assert.equal(showLatencies([3.6, 3.8, 4.2], ' ms'), '4 ms');
  assert.equal(showLatencies([4.7, 5, 7.1], ' ms'), '5 ms (5–7)');
});
