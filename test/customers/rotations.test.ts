/** What a rotation means after a long time, in virtual time. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DAY_MS } from '../../src/base/units.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { Records } from '../../src/customers/records/records.ts';
import { isReplaced, isRetired } from '../../src/customers/rotations.ts';

it('an old key stays refused after the expired record of its new key is purged', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const records = new Records(clock);
  const rotate = (client: string, successor: string) =>
    records.put([{ kind: 'rotation', client, value: { successor, endsAt: '2026-04-01' } }]);
  await rotate('old', 'cancelled');
  await rotate('honest', 'paying');
  assert.deepEqual([isRetired('old', records), isReplaced('old', records)], [false, false]);

  await records.put([
    { kind: 'customer', client: 'cancelled', value: { expires: '2026-01-05' } },
    { kind: 'customer', client: 'paying', value: {} },
  ]);
  clock.advance(40 * DAY_MS);
  await records.replica.removeObsolete();

  assert.equal(records.customerEvenIfExpired('cancelled'), undefined);
  assert.deepEqual([isRetired('old', records), isReplaced('old', records)], [true, true]);
  assert.equal(isRetired('honest', records), false);

  // A process that is still loading records may simply lack the new key.
  records.expectSync(new Promise(() => {}));
  assert.equal(isRetired('old', records), false);
});
