/** Plays many random histories in the simulator, and checks the guarantees in each. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { chosenSeed } from '../../support/random-runs.ts';

/** The number of histories for each strategy. A history takes 0.1 to 0.2 s of CPU time. */
const HISTORIES = 2_000;
const FIRST_SEED = chosenSeed ?? randomInt(1_000_000_000);

describe('random histories of failures violate no guarantee', { concurrency: true }, () => {
  for (const sharing of ['redis', 'leader', 'random-leaders']) {
    it(`${sharing}: ${HISTORIES} histories from seed ${FIRST_SEED} on`, async ({ signal }) => {
      const seeds = ['--seed', `${FIRST_SEED}`, '--count', `${HISTORIES}`];
      const args = ['tools/lab/simulation/main.ts', '--sharing', sharing, ...seeds];
      const command = `npm run -s simulate -- --sharing ${sharing} --shrink --seed SEED`;
      const hint = `Repeat one with: ${command}`;

      await promisify(execFile)(process.execPath, args, { signal }).catch(({ stdout, stderr }) =>
        assert.fail(`${stdout}${stderr}${hint}`),
      );
    });
  }
});
