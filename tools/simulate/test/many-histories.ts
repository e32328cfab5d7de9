/** Plays many random histories in the simulator, and checks the guarantees in each. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { chosenSeed, randomRuns } from '../../../test/support/inputs/random-runs.ts';
import { SCENARIO_NAMES } from '../../../test/support/simulator/scenarios.ts';

/** The number of seeds for each part. A seed takes about a second of CPU time. */
const SEEDS = randomRuns(2_000);
/** One process plays this many seeds, so that all cores are used, and failures show early. */
const BATCH = 250;
/** A history under load takes this many times as long, so its part plays that much fewer seeds. */
const LOAD_COST = 5;

// These scenarios choose their strategy themselves, and are only drawn without `--sharing`.
const OF_FLEETS = ['fleets', 'data', 'peer-records'];
const OF_PARTITIONS = ['partitions', 'hung-leaders'];
const OF_LOADS = ['loads'];
const OTHERS = SCENARIO_NAMES.filter(
  (name) => ![...OF_FLEETS, ...OF_PARTITIONS, ...OF_LOADS].includes(name),
);

/** The flags of `simulate` for each part. All parts take about the same time. */
const PARTS = {
  redis: ['--scenario', ...OTHERS],
  leader: ['--sharing', 'leader'],
  'random-leaders': ['--sharing', 'random-leaders'],
  fleets: ['--scenario', ...OF_FLEETS],
  partitions: ['--scenario', ...OF_PARTITIONS],
  loads: ['--scenario', ...OF_LOADS],
};

/** Adds the tests of one part. Each part has its own file, to run on its own machine. */
export function playManyHistories(part: keyof typeof PARTS): void {
  const flags = PARTS[part];
  const cost = part === 'loads' ? LOAD_COST : 1;
  const seedCount = Math.ceil(SEEDS / cost);
  const batch = BATCH / cost;
  const concurrency = availableParallelism();
  describe(`${part}: random histories of failures violate no guarantee`, { concurrency }, () => {
    for (let played = 0; played < seedCount; played += batch) {
      const first = chosenSeed + played;
      const count = Math.min(batch, seedCount - played);

      it(`${count} seeds from ${first} on`, async ({ signal }) => {
        const seeds = ['--seed', `${first}`, '--count', `${count}`];
        const args = ['tools/simulate/main.ts', ...flags, ...seeds];
        const command = `npm run -s simulate -- ${flags.join(' ')} --shrink --seed SEED`;
        const hint = `Repeat one with: ${command}`;

        await promisify(execFile)(process.execPath, args, { signal }).catch(({ stdout, stderr }) =>
          assert.fail(`${stdout}${stderr}${hint}`),
        );
      });
    }
  });
}
