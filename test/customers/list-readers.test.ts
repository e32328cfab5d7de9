import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { ListedKinds, listReadersOf } from '../../src/customers/list-readers.ts';
import { Records } from '../../src/customers/records/records.ts';
import { teamSearchOf } from '../../src/customers/team-blocks.ts';

test('the search for a kind of client ends when its last record has expired', async () => {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const kinds = new ListedKinds(records);
  const teams = teamSearchOf([], records);
  const blocksTokens = (): boolean => listReadersOf(kinds.examples(), teams).blocksTokens;
  const expiringIn = (ms: number) => ({ expires: new Date(clock.now() + ms).toISOString() });

  await records.put([
    { kind: 'block', client: 'jwt:sub=1', value: expiringIn(1_000) },
    { kind: 'block', client: 'jwt:sub=2', value: expiringIn(2_000) },
    { kind: 'block', client: 'ip=192.0.2.1', value: {} },
  ]);
  await clock.advance(1_000);
  assert.equal(blocksTokens(), true);

  await clock.advance(1_000);
  assert.equal(blocksTokens(), false);
  assert.deepEqual(kinds.examples(), [{ kind: 'block', client: 'ip=192.0.2.1' }]);
});
