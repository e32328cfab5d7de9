/** Plays a few seeds of each scenario of the simulator. `npm run test:long` plays thousands. */
import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { describe, it } from 'node:test';
import { drawData } from '../support/simulator/data-scenario.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import { SCENARIOS } from '../support/simulator/scenarios.ts';

const SEEDS = [1, 2, 3, 4, 5];
/** `loads.system-test.ts` plays the hardest loads, and each takes as long as a whole scenario. */
const PLAYED = SCENARIOS.filter(({ name }) => name !== 'loads');

describe('a scenario', () => {
  for (const [name, scenarios] of Map.groupBy(PLAYED, (scenario) => scenario.name)) {
    it(`${name} violates no guarantee`, async () => {
      for (const { draw, check } of scenarios) {
        const histories = SEEDS.flatMap((seed) => draw(seed, {}) ?? []);
        assert.notEqual(histories.length, 0);

        for (const history of histories) {
          const violations = check(history, await playHistory(history));
          assert.deepEqual(violations, [], `seed ${history.seed}`);
        }
      }
    });
  }

  it('with data files leaves the real file system usable', async () => {
    const history = drawData(1);
    assert.ok(history);
    await playHistory(history);
    assert.ok((await readdir(import.meta.dirname)).includes('scenarios.system-test.ts'));
  });
});
