/** Plays histories with backups and restores. Set `RESTORE_SEEDS` to play more of them. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { playRestores } from '../support/simulator/restore-history.ts';

const SEEDS = Number(process.env['RESTORE_SEEDS'] ?? 100);

it('restored usage never exceeds the true usage', async () => {
  let finished = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { violations, restores } = await playRestores(seed);
    assert.deepEqual(violations, [], `seed ${seed}`);
    finished += restores;
  }
  assert.ok(finished > SEEDS, `only ${finished} restores have finished`);
});
