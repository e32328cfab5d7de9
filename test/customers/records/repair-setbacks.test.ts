/** When failed repairs show that the records do not fit into Redis. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { StoreError } from '../../../src/base/errors.ts';
import { RepairSetbacks } from '../../../src/customers/records/repair-setbacks.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

it('three losses within a minute are frequent, until the first is a minute old', () => {
  const { clock, skip } = manualMonotonicClock();
  const setbacks = new RepairSetbacks(clock);
  const seen = [0, 20_000, 20_000].map((pauseMs) => {
    skip(pauseMs);
    setbacks.add();
    return setbacks.areFrequent;
  });
  assert.deepEqual(seen, [false, false, true]);

  skip(20_000);
  assert.equal(setbacks.areFrequent, false);
});

it('a failed repair counts only if Redis is full', async () => {
  for (const kind of ['other', 'out-of-memory'] as const) {
    const setbacks = new RepairSetbacks(manualMonotonicClock().clock);
    const error = new StoreError('SLUICE_STORE_REPLY', 'failed', { kind });
    for (let i = 0; i < 3; i++) await assert.rejects(setbacks.watch(Promise.reject(error)), error);
    assert.equal(setbacks.areFrequent, kind === 'out-of-memory');
  }
});
