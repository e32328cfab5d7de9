/** An edit is not confirmed while a version that Redis has just lost may still return. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../../src/base/errors.ts';
import type { Team } from '../../../src/customers/records/record.ts';
import type { Records } from '../../../src/customers/records/records.ts';
import { edit, register } from './customer-updates.ts';
import { SlowRedisFleet } from './slow-redis-fleet.ts';

const TEAM = { kind: 'team', client: 'team=acme' } as const;
const REFUSED_FOR_MS = 11_000;

/** Sets fields of the team, or creates it, as PATCH and an import do. */
function editTeam(records: Records, fields: Partial<Team>): Promise<unknown> {
  const compute = (current: Team | undefined): Team => ({ name: 'acme', ...current, ...fields });
  return records.update([{ id: TEAM, compute, fields: Object.keys(fields) }]);
}

/** Repeats the edit until it is stored. Resolves with the milliseconds. */
function insist(fleet: SlowRedisFleet, records: Records, fields: Partial<Team>): Promise<number> {
  const attempt = (): Promise<unknown> =>
    editTeam(records, fields).catch((error: unknown) => {
      assert.ok(error instanceof StoreError);
      return attempt();
    });
  return fleet.finish(attempt());
}

// Writing 20,000 customers back takes longer than edits are refused.
for (const customers of [10, 20_000]) {
  it(`a new team keeps its label through a loss of ${customers} customers`, async () => {
    await using fleet = await SlowRedisFleet.start(customers);
    const [confirming, other] = [await fleet.join(), await fleet.join()];
    fleet.isLate = ({ instance }) => instance === 1;
    await fleet.finish(editTeam(confirming, { label: 'ACME' }));
    await fleet.loseAll();

    // Without its own syncs, the other instance learns of the loss only through the edit.
    other.stop();
    await fleet.runFor(500);
    fleet.isLate = () => false;
    await insist(fleet, other, { plan: 'pro' });

    await fleet.finish(confirming.catchUp());
    for (const records of fleet.instances) {
      assert.deepEqual(records.read(TEAM), { name: 'acme', label: 'ACME', plan: 'pro' });
    }
  });
}

it('an edit is not confirmed for a customer whose removal Redis has lost', async () => {
  await using fleet = await SlowRedisFleet.start(10);
  const [removing, other] = [await fleet.join(), await fleet.join()];
  fleet.isLate = ({ instance }) => instance === 1;
  await fleet.finish(
    removing.update([{ id: { kind: 'customer', client: '1' }, compute: () => null }]),
  );
  await fleet.loseAll();

  // The removal cannot return yet.
  fleet.isLate = ({ instance }) => instance === 0;
  await fleet.runFor(500);

  await fleet.finish(assert.rejects(edit(other, '1', { team: 'red' }), /has lost records/));
});

it('signups and revocations pass right after a loss', async () => {
  await using fleet = await SlowRedisFleet.start(10);
  const records = await fleet.join();
  await fleet.loseAll();
  await fleet.finish(assert.rejects(editTeam(records, {}), /has lost records/));

  const changes = [
    register(records, 'new', {}),
    edit(records, '1', { expires: new Date(fleet.clock.now() - 60_000).toISOString() }),
    records.update([{ id: { kind: 'customer', client: 'unknown' }, compute: () => null }]),
    records.update([{ id: { kind: 'block', client: 'unknown' }, compute: () => ({}) }]),
  ];
  await fleet.finish(Promise.all(changes));
});

describe('the refusal ends within seconds', () => {
  it('if the repair never succeeds', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const records = await fleet.join();
    fleet.isLate = ({ written }) => written.length > 1;
    await fleet.loseAll();

    const ms = await insist(fleet, records, {});
    assert.ok(ms <= REFUSED_FOR_MS, `${ms} ms`);
  });

  it('if Redis keeps evicting the records', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    const records = await fleet.join();
    for (const client of ['first', 'second', 'third']) {
      await fleet.finish(register(records, client, {}));
      await fleet.loseAll();
    }

    await fleet.finish(editTeam(records, {}));
  });
});
