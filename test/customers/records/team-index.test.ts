/** The index of teams, which stores small and large teams differently. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { TeamIndex } from '../../../src/customers/records/team-index.ts';

it('a team of any size has the members and plans that were added and not removed', () => {
  for (let size = 2; size <= 12; size++) {
    const index = new TeamIndex();
    const heirs = Array.from({ length: size - 1 }, (_, i) => `heir-${i}`);
    index.add('owner', { team: 'acme', plan: 'pro' });
    for (const client of heirs) index.add(client, { team: 'acme' });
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
    assert.deepEqual([...index.keys()], []);
  }
});
