/** A change does not undo an earlier change that its instance has missed, as in a partition. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { RecordId } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { edit, register } from './customer-updates.ts';

const CUSTOMER = { kind: 'customer', client: '1' } as const;
const BLOCK = { kind: 'block', client: '1' } as const;
const SHORT = { expires: '2026-01-02T00:00:00Z' };
const LONG = { expires: '2026-02-01T00:00:00Z' };

type Step = (records: Records) => Promise<unknown>;

const set = (id: RecordId, value: object | null): Step => {
  return (records) => records.update([{ id, compute: () => value }]);
};
const patch = (fields: object): Step => {
  return (records) => edit(records, CUSTOMER.client, fields);
};

/** Exchanges all records until the instances agree. */
function heal(instances: readonly Records[]): void {
  for (let round = 0; new Set(instances.map(({ digest }) => digest)).size > 1; round++) {
    assert.ok(round < 10, 'the instances never agree');
    for (const from of instances) {
      for (const to of instances) to.replica.merge([...from.replica.versions()]);
    }
  }
}

/** Takes the first steps on one instance, and then the second steps on one that has missed them. */
async function afterPartition(id: RecordId, first: readonly Step[], second: readonly Step[]) {
  const results = [];
  for (const isReversed of [false, true]) {
    const clock = new VirtualClock(Date.parse('2026-01-01'));
    const [a, b] = [new Records(clock), new Records(clock)];
    await register(a, CUSTOMER.client, { label: 'ACME', plan: 'free' });
    heal([a, b]);

    for (const step of [...first, ...second]) {
      clock.advance(1_000);
      await step(first.includes(step) ? a : b);
    }
    heal(isReversed ? [b, a] : [a, b]);
    results.push(a.read(id));
  }
  assert.deepEqual(results[0], results[1]);
  return results[0];
}

describe('an edit of a customer', () => {
  it('keeps the other fields of missed edits', async () => {
    const missed = [patch({ team: 'red' }), patch({ label: undefined }), patch({ plan: 'gold' })];
    const merged = await afterPartition(CUSTOMER, missed, [patch({ plan: 'pro' })]);
    assert.deepEqual(merged, { plan: 'pro', team: 'red' });
  });

  it('applies to a missed replacement of the customer', async () => {
    const missed = [set(CUSTOMER, { team: 'red', plan: 'gold' })];
    const merged = await afterPartition(CUSTOMER, missed, [patch({ plan: 'free' })]);
    assert.deepEqual(merged, { plan: 'free', team: 'red' });
  });

  it('loses to a missed removal, unless the customer was registered again', async () => {
    const edits = [patch({ plan: 'pro' }), patch({ team: 'red' })];
    assert.equal(await afterPartition(CUSTOMER, [set(CUSTOMER, null)], edits), undefined);

    const again = [set(CUSTOMER, {}), patch({ plan: 'pro' })];
    assert.deepEqual(await afterPartition(CUSTOMER, [set(CUSTOMER, null)], again), { plan: 'pro' });
  });

  it('loses to a later replacement', async () => {
    const later = [set(CUSTOMER, { label: 'new' })];
    const merged = await afterPartition(CUSTOMER, [patch({ team: 'red' })], later);
    assert.deepEqual(merged, { label: 'new' });
  });
});

describe('a block with an end', () => {
  it('does not shorten a missed block, even if it is repeated', async () => {
    for (const longer of [{}, LONG]) {
      const shorter = [set(BLOCK, SHORT), set(BLOCK, SHORT)];
      assert.deepEqual(await afterPartition(BLOCK, [set(BLOCK, longer)], shorter), longer);
    }
  });

  it('extends a missed block, and replaces a block that was ended before it', async () => {
    assert.deepEqual(await afterPartition(BLOCK, [set(BLOCK, SHORT)], [set(BLOCK, LONG)]), LONG);

    const shortened = [set(BLOCK, null), set(BLOCK, SHORT)];
    assert.deepEqual(await afterPartition(BLOCK, [set(BLOCK, {})], shortened), SHORT);
  });
});

describe('a rotation', () => {
  const ROTATION = { kind: 'rotation', client: '1' } as const;
  const early = { endsAt: SHORT.expires, successor: '2' };
  const late = { endsAt: LONG.expires, successor: '2' };

  it('ends at the earlier time, whichever instance has missed the other', async () => {
    const [toEarly, toLate] = [set(ROTATION, early), set(ROTATION, late)];
    assert.deepEqual(await afterPartition(ROTATION, [toEarly], [toLate, toLate]), early);
    assert.deepEqual(await afterPartition(ROTATION, [toLate], [toEarly]), early);
  });

  it('replaces a rotation that was undone before it', async () => {
    const again = [set(ROTATION, null), set(ROTATION, late)];
    assert.deepEqual(await afterPartition(ROTATION, [set(ROTATION, early)], again), late);
  });
});

it('instances agree on the last value of each field, in any order of edits and syncs', async () => {
  const instance = fc.constantFrom(0, 1, 2);
  const field = fc.constantFrom('label', 'plan', 'team');
  const steps = fc.array(fc.record({ on: instance, from: instance, field }), { maxLength: 20 });

  const property = fc.asyncProperty(steps, async (drawn) => {
    const clock = new VirtualClock(Date.parse('2026-01-01'));
    const instances = [0, 1, 2].map(() => new Records(clock));
    for (const records of instances) await register(records, CUSTOMER.client, {});

    const expected: Record<string, string> = {};
    for (const [number, step] of drawn.entries()) {
      const [on, from] = [instances[step.on], instances[step.from]];
      assert.ok(on && from);
      clock.advance(1_000);
      on.replica.merge([...from.replica.versions()]);
      expected[step.field] = String(number);
      await edit(on, CUSTOMER.client, { [step.field]: String(number) });
    }
    heal(instances);
    for (const records of instances) assert.deepEqual(records.read(CUSTOMER), expected);
  });
  await fc.assert(property, { numRuns: 200, seed: 1 });
});
