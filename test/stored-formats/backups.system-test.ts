/**
 * A backup restores into every later version. This test is like `samples.test.ts`, but takes
 * longer, because a restore waits for the other instances of a fleet.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { checkPart, checksOf, partsOf, SAMPLES } from '../support/stored-samples/samples.ts';

describe('a backup', { concurrency: true }, () => {
  for (const commit of readdirSync(SAMPLES)) {
    const folder = join(SAMPLES, commit);
    for (const part of partsOf(folder).filter(({ isBackup }) => isBackup)) {
      for (const check of checksOf(part)) {
        it(`in ${part.name} of ${commit} restores ${check.when}`, () =>
          checkPart(folder, part, check));
      }
    }
  }
});
