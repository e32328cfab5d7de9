/** The end of a grace period is reported once, in virtual time. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DAY_MS } from '../../src/base/units.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { GracePeriods } from '../../src/customers/grace-periods.ts';
import { Records } from '../../src/customers/records/records.ts';

it('reports the ends of the rotations from before and after its start', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const records = new Records(clock);
  const rotate = (client: string, graceMs: number) => {
    const value = { successor: 'new', endsAt: new Date(clock.now() + graceMs).toISOString() };
    return records.put([{ kind: 'rotation', client, value }]);
  };
  let reports = 0;
  const reportsAfter = (ms: number): number => {
    clock.advance(ms);
    return reports;
  };

  await rotate('loaded', 10_000);
  const periods = new GracePeriods(records, clock, () => reports++);
  assert.deepEqual([reportsAfter(9_000), reportsAfter(1_000), reportsAfter(5_000)], [0, 1, 1]);

  await rotate('shortened', 90 * DAY_MS);
  assert.equal(reportsAfter(5_000), 1);
  await rotate('shortened', 2_000);
  assert.equal(reportsAfter(2_000), 2);

  await rotate('after the stop', 1_000);
  periods.stop();
  assert.equal(reportsAfter(5_000), 2);
});
