/** The report on a change of a large team does not block the event loop. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { effectsOfTeam } from '../../../src/accounts/teams/team-effects.ts';
import type { AdminDeps } from '../../../src/admin/admin-deps.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { RECORDS_PER_ITERATION } from '../../../src/customers/records/record-replica.ts';
import { Records } from '../../../src/customers/records/records.ts';

it('examines the keys of a large team in several iterations, and counts each once', async (t) => {
  const records = new Records(systemClock);
  const value = { team: 'acme', plan: 'pro' };
  const clients = Array.from({ length: 2 * RECORDS_PER_ITERATION + 1 }, (_, i) => String(i));
  await records.put(clients.map((client) => ({ kind: 'customer', client, value })));
  const deps = { records, clock: systemClock, config: () => ({ limits: new Map() }) };

  const reads = t.mock.method(records, 'ofClient');
  const effects = effectsOfTeam({ name: 'acme' }, deps as unknown as AdminDeps);
  await new Promise<void>((resolve) => systemClock.endOfIteration(resolve));
  assert.ok(reads.mock.callCount() <= RECORDS_PER_ITERATION, `${reads.mock.callCount()} reads`);

  // An edit moves a key that has already been counted to the end of the index.
  await records.put([{ kind: 'customer', client: '0', value: { ...value, label: 'edited' } }]);
  const { keys, ownPlans } = await effects;
  assert.deepEqual([keys, ownPlans?.length], [clients.length, 1_000]);
});
