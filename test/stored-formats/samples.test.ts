/**
 * Stored data opens in every later version. This test starts an instance on each sample that an
 * earlier version has written, and checks its values through requests and the admin API.
 */
import { describe, it } from 'node:test';
import { distinctParts } from '../support/stored-samples/distinct-parts.ts';
import { checkPart, checksOf } from '../support/stored-samples/samples.ts';

describe('the stored data', () => {
  for (const { commits, folder, part } of distinctParts().filter(({ part }) => !part.isBackup)) {
    for (const check of checksOf(part)) {
      const name = `${part.name} of ${commits.join(', ')}`;
      it(`in ${name} opens ${check.when}`, () => checkPart(folder, part, check));
    }
  }
});
