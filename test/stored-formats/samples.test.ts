/**
 * Stored data opens in every later version. This test starts an instance on each sample that an
 * earlier version has written, and checks its values through requests and the admin API.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { CHECKS, checkPart, partsOf, SAMPLES } from '../support/stored-samples/samples.ts';

for (const commit of readdirSync(SAMPLES)) {
  const folder = join(SAMPLES, commit);

  describe(`the data that ${commit} has stored`, () => {
    for (const part of partsOf(folder).filter(({ isBackup }) => !isBackup)) {
      for (const check of CHECKS) {
        it(`opens from ${part.name} ${check.when}`, () => checkPart(folder, part, check));
      }
    }
  });
}
