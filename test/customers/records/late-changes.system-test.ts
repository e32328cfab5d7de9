/** A change that has failed never replaces a later change, and a successful change is stored. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../../src/base/errors.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import type { RecordChange, RecordId } from '../../../src/customers/records/record.ts';
import { edit } from './customer-updates.ts';
import { CALL_MS, SlowRedisFleet } from './slow-redis-fleet.ts';

const CUSTOMER = { kind: 'customer', client: '7' } as const;
const SET: RecordChange = { ...CUSTOMER, value: { plan: 'pro' } };
const DELETION: RecordChange = { ...CUSTOMER, value: null };
const IMPORT = Array.from(
  { length: 1_000 },
  (_, i): RecordChange => ({ kind: 'customer', client: String(i), value: { plan: 'pro' } }),
);

/** Asserts that all instances end up with this value. */
async function assertEverywhere(fleet: SlowRedisFleet, id: RecordId, value: object | undefined) {
  await fleet.runUntilQuiet();
  for (const records of fleet.instances) assert.deepEqual(records.read(id), value);
}

describe('a change that reaches Redis after it has failed', () => {
  const BLOCK = { kind: 'block', client: 'ip=203.0.113.7' } as const;
  const OVERRIDE = { kind: 'override', limit: 'api', key: 'partner' } as const;
  const stories: Record<string, { failed: RecordChange[]; later: RecordChange }> = {
    'a deletion': { failed: [SET], later: DELETION },
    'a deletion, as a part of an import': { failed: IMPORT, later: DELETION },
    'a block': { failed: [{ ...BLOCK, value: null }], later: { ...BLOCK, value: {} } },
    'an override': {
      failed: [{ ...OVERRIDE, value: { unlimited: true } }],
      later: { ...OVERRIDE, value: { deny: true } },
    },
  };

  for (const [name, { failed, later }] of Object.entries(stories)) {
    it(`does not undo ${name}`, async () => {
      await using fleet = await SlowRedisFleet.start(10);
      const [cutOff, healthy] = [await fleet.join({ skewMs: DAY_MS }), await fleet.join()];
      fleet.isLate = ({ instance }) => instance === 0;
      await fleet.finish(assert.rejects(cutOff.put(failed), StoreError));
      await fleet.finish(healthy.put([later]));

      await fleet.deliverLateCalls();
      await assertEverywhere(fleet, later, later.value ?? undefined);
    });
  }

  it('takes effect if nothing else has changed its record', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const records = await fleet.join();
    fleet.isLate = () => true;
    await fleet.finish(assert.rejects(records.put([SET]), StoreError));

    await fleet.deliverLateCalls();
    await assertEverywhere(fleet, CUSTOMER, { plan: 'pro' });
  });
});

it('a call that was repeated successfully does not undo a later deletion', async () => {
  await using fleet = await SlowRedisFleet.start(10);
  const records = await fleet.join();
  fleet.isLate = () => fleet.written === 1;
  await fleet.finish(records.put([SET]));
  await fleet.finish(records.put([DELETION]));

  await fleet.deliverLateCalls();
  await assertEverywhere(fleet, CUSTOMER, undefined);
});

it('an edit does not bring back a customer whose removal Redis has lost', async () => {
  await using fleet = await SlowRedisFleet.start(10);
  const [removing, editing] = [await fleet.join(), await fleet.join()];
  const rollBack = await fleet.snapshot();
  // The second instance no longer syncs, so it never receives the removal.
  editing.stop();
  await fleet.finish(removing.put([DELETION]));
  await rollBack();

  fleet.isLate = ({ instance }) => instance === 0;
  await fleet.finish(edit(editing, CUSTOMER.client, { plan: 'pro' }));
  fleet.isLate = () => false;
  await fleet.runUntilQuiet();

  assert.equal(removing.read(CUSTOMER), undefined);
  assert.equal((await fleet.join()).read(CUSTOMER), undefined);
});

it('simultaneous updates of one record on one instance need one call each', async () => {
  await using fleet = await SlowRedisFleet.start(10);
  const records = await fleet.join();

  const edits = Array.from({ length: 20 }, (_, i) => edit(records, '7', { label: String(i) }));
  await fleet.finish(Promise.all(edits));
  assert.equal(fleet.written, 20);
});

describe('after its caller has given up', () => {
  it('an import stops, so that it does not undo a later deletion', async () => {
    await using fleet = await SlowRedisFleet.start(IMPORT.length);
    const [importing, other] = [await fleet.join(), await fleet.join()];
    const last = { kind: 'customer', client: String(IMPORT.length - 1) } as const;

    let hasGivenUp = false;
    const imported = assert.rejects(
      importing.put(IMPORT, () => hasGivenUp),
      StoreError,
    );
    await fleet.runUntil('the import has begun', () => fleet.written > 0);
    hasGivenUp = true;
    await fleet.finish(Promise.all([imported, other.put([{ ...last, value: null }])]));
    await assertEverywhere(fleet, last, undefined);
  });

  it('a change is not begun, although its instance knows the later deletion', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const records = await fleet.join();
    await fleet.finish(records.put([DELETION]));

    const isAbandoned = (): boolean => true;
    const registration = { id: CUSTOMER, compute: () => ({}) };
    await fleet.finish(assert.rejects(records.put([SET], isAbandoned), StoreError));
    const registered = records.update([registration], { isAbandoned });
    await fleet.finish(assert.rejects(registered, StoreError));
    await assertEverywhere(fleet, CUSTOMER, undefined);
  });
});

describe('a change is stored', () => {
  it('if its instance has not received the previous change yet', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const [first, second] = [await fleet.join(), await fleet.join()];

    await fleet.finish(Promise.all([first.put([SET]), second.put([DELETION])]));
    await assertEverywhere(fleet, CUSTOMER, undefined);
  });

  it('while another instance changes the same record without a pause', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const [busy, other] = [await fleet.join(), await fleet.join()];
    const seen: unknown[] = [];
    other.onChange(() => seen.push(other.read(CUSTOMER)));

    const flood = Promise.all(Array.from({ length: 100 }, () => busy.put([SET])));
    const ms = await fleet.finish(other.put([DELETION]));
    await fleet.finish(flood);

    assert.ok(ms <= 10 * CALL_MS, `${ms} ms`);
    assert.ok(seen.includes(undefined));
  });

  it('if the versions in Redis are ahead of its clock', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    await fleet.add(fleet.clock.now() + DAY_MS, 'c:7 {}');
    const [first, second] = [await fleet.join(), await fleet.join()];

    await fleet.finish(Promise.all([first.put([DELETION]), second.put([SET])]));
    await assertEverywhere(fleet, CUSTOMER, { plan: 'pro' });
  });

  it('with one call for each page of an import, and one more for a conflict', async () => {
    await using fleet = await SlowRedisFleet.start(IMPORT.length);
    const [importing, other] = [await fleet.join(), await fleet.join()];

    await fleet.finish(Promise.all([other.put([DELETION]), importing.put(IMPORT)]));
    const writes = fleet.calls.filter(
      ({ instance, written }) => instance === 0 && written.length > 0,
    );
    assert.deepEqual(
      writes.map(({ written }) => written.length),
      [100, 1, ...Array(9).fill(100)],
    );
    await assertEverywhere(fleet, CUSTOMER, { plan: 'pro' });
  });
});
