import assert from 'node:assert/strict';
import { it } from 'node:test';
import { batchOf } from '../../../src/accounts/import/import-batch.ts';

it('the ID of an entry is computed once, however many entries ask for its label', (t) => {
  const entries = Array.from({ length: 100 }, () => 'guest');
  const idOf = t.mock.fn((key: string) => `id-of-${key}`);
  const batch = batchOf(entries, (key) => key, idOf);

  for (const key of entries) assert.equal(batch.withLabel(key, 'id-of-guest'), undefined);

  assert.equal(batch.withLabel('Guest', 'another'), 'id-of-guest');
  assert.equal(idOf.mock.callCount(), entries.length);
});
