/** A change from just before a loss reaches all instances, even if their repairs are far behind. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { Customer } from '../../../src/customers/records/record.ts';
import type { Records } from '../../../src/customers/records/records.ts';
import { edit, register } from './customer-updates.ts';
import { SlowRedisFleet } from './slow-redis-fleet.ts';

/** Writing these customers back takes ten seconds, and repeating that with pauses takes 90. */
const CUSTOMERS = 10_000;
/** One repair has to begin again, and another may wait five seconds for its start. */
const SPREADS_WITHIN_MS = 12_000;

const EDITS_REFUSED_MS = 11_000;

/** Lets Redis lose all records, including a change that no other instance has read. */
async function loseAllAfter(fleet: SlowRedisFleet, by: number, change: () => Promise<unknown>) {
  fleet.isLate = ({ instance }) => instance !== by;
  await fleet.finish(change());
  await fleet.loseAll();
  fleet.calls.length = 0;
}

/**
 * Lets one instance write the records back, while the other instance repeats its first pages.
 *
 * @param later makes changes before the first record is back
 */
async function writeBackBy(fleet: SlowRedisFleet, first: number, later: () => Promise<unknown>) {
  const writtenBy = (instance: number): number =>
    fleet.calls.filter((call) => call.instance === instance).flatMap((call) => call.written).length;

  // Both instances list the missing records before any record is back.
  fleet.isLate = ({ written }) => written.length > 1;
  await fleet.runUntil('both try to write', () => writtenBy(0) > 1 && writtenBy(1) > 1);
  await fleet.runFor(EDITS_REFUSED_MS);
  await fleet.finish(later());
  await fleet.finish(Promise.all(fleet.instances.map((records) => records.catchUp())));

  fleet.calls.length = 0;
  fleet.isLate = ({ instance, written }) => instance !== first && written.length > 1;
  await fleet.runUntil('one is ahead', () => writtenBy(first) >= CUSTOMERS / 10);
  fleet.isLate = () => false;
  await fleet.runUntil('the customers are back', () => fleet.written >= CUSTOMERS);
}

async function assertSpreads(fleet: SlowRedisFleet, client: string, value: Customer) {
  const hasIt = (records: Records): boolean =>
    isDeepStrictEqual(records.ofClient('customer', client), value);
  const ms = await fleet.runUntil('all have the change', () => fleet.instances.every(hasIt));
  assert.ok(ms <= SPREADS_WITHIN_MS, `${ms} ms`);
}

for (const [who, first] of [
  ['the confirming instance', 0],
  ['the other instance', 1],
] as const) {
  describe(`soon after ${who} has refilled an emptied Redis, all instances have`, () => {
    it('a signup from the moment of the loss', async () => {
      await using fleet = await SlowRedisFleet.start(CUSTOMERS);
      const [confirming, other] = [await fleet.join(), await fleet.join()];
      await loseAllAfter(fleet, 0, () => register(confirming, 'new', {}));

      // The signup returns behind this change, which all instances have read.
      await writeBackBy(fleet, first, () => register(other, 'later', {}));
      await assertSpreads(fleet, 'new', {});
    });

    it('a label from the moment of the loss, and a later edit of another field', async () => {
      await using fleet = await SlowRedisFleet.start(CUSTOMERS);
      const [confirming, other] = [await fleet.join(), await fleet.join()];
      const client = String(CUSTOMERS / 2);
      await loseAllAfter(fleet, 0, () => edit(confirming, client, { label: 'ACME' }));

      await writeBackBy(fleet, first, async () => {
        await edit(other, client, { team: 'red' });
        await register(other, 'later', {});
      });
      await assertSpreads(fleet, client, { label: 'ACME', team: 'red' });
    });
  });
}
