/** The index of teams, which stores small and large teams differently. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { hash } from '../../../src/base/hash.ts';
import { NameIndex } from '../../../src/customers/records/name-index.ts';
import type { Customer } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { teamId } from '../../../src/customers/records/team-id.ts';
import { TeamIndex } from '../../../src/customers/records/team-index.ts';

it('a team of any size has the members and plans that were added and not removed', () => {
  for (let size = 2; size <= 12; size++) {
    const heirs = Array.from({ length: size - 1 }, (_, i) => `heir-${i}`);
    const customers = new Map<string, Customer>([['owner', { team: 'acme', plan: 'pro' }]]);
    for (const client of heirs) customers.set(client, { team: 'acme' });
    const index = new TeamIndex(customers);
    for (const [client, customer] of customers) index.add(client, customer);
    assert.deepEqual([...index.membersOf('acme')], ['owner', ...heirs]);
    assert.deepEqual([...index.membersWithoutPlan('acme')], heirs);
    assert.deepEqual(
      index.plansOf('acme', () => true),
      ['pro', undefined],
    );

    for (const client of heirs) index.remove(client, { team: 'acme' });
    assert.deepEqual(
      index.plansOf('acme', () => true),
      ['pro'],
    );
    index.remove('owner', { team: 'acme', plan: 'pro' });
    assert.equal(index.has('acme'), false);
  }
});

it('the first question about a team or a label visits no other customer', async (t) => {
  const records = new Records(systemClock);
  await records.put([
    { kind: 'customer', client: 'a', value: { team: 'acme', label: 'Ada' } },
    { kind: 'customer', client: 'b', value: { team: 'globex', label: 'Grace' } },
  ]);

  const add = t.mock.method(TeamIndex.prototype, 'add');
  const addLabel = t.mock.method(NameIndex.prototype, 'add');
  assert.equal(records.teams.hasKeys('acme'), true);
  assert.deepEqual(records.customersWithLabel('ada').toArray(), ['a']);
  assert.deepEqual([add.mock.callCount(), addLabel.mock.callCount()], [0, 0]);
});

it('a stored team or label that is not a string does not stop the loading of records', async () => {
  const records = new Records(systemClock);
  for (const team of [null, 42, {}, 'acme']) {
    await records.put([
      { kind: 'customer', client: 'a', value: { team, label: team } as Customer },
    ]);
  }
  assert.deepEqual([...records.teams.membersOf('acme')], ['a']);
  assert.deepEqual(records.customersWithLabel('acme').toArray(), ['a']);
});

it('a customer whose stored team is not a string inherits no plan', async () => {
  const records = new Records(systemClock);
  await records.put([
    { kind: 'team', client: teamId('acme'), value: { name: 'acme', plan: 'pro' } },
  ]);
  assert.equal(records.teams.withInheritedPlan({ team: 'acme' }).plan, 'pro');
  for (const team of [null, 42, {}]) {
    assert.equal(records.teams.withInheritedPlan({ team } as Customer).plan, undefined);
  }
});

it('labels whose hashes collide find only their own customers', async () => {
  const [first, second] = ['costarring', 'liquid'];
  assert.equal(hash(first, 0), hash(second, 0));
  const records = new Records(systemClock);
  await records.put([
    { kind: 'customer', client: 'a', value: { label: first } },
    { kind: 'customer', client: 'b', value: { label: second } },
  ]);
  assert.deepEqual(records.customersWithLabel(second.toUpperCase()).toArray(), ['b']);

  await records.put([{ kind: 'customer', client: 'b', value: {} }]);
  assert.deepEqual(records.customersWithLabel(first).toArray(), ['a']);
  assert.deepEqual(records.customersWithLabel(second).toArray(), []);
});
