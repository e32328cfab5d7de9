/**
 * Sends the same good and bad strings of each kind of value through all entrances that have the
 * kind. A good string must mean the same everywhere, and a bad string must be refused everywhere.
 * src/README.md lists the kinds with their parsers.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { startShop } from '../../support/instances/shop.ts';
import type { Instance } from './entrances.ts';
import { VARIABLE } from './entrances.ts';
import { INSTANCE_SETTINGS, KINDS, SECRET } from './kinds.ts';

let instance: Instance;
before(async () => {
  instance = await startShop(INSTANCE_SETTINGS);
});
after(() => instance[Symbol.asyncDispose]());

for (const [kind, { entrances, good, bad }] of Object.entries(KINDS)) {
  describe(kind, () => {
    for (const [name, enter] of Object.entries(entrances)) {
      it(`in ${name}: good strings are understood`, async () => {
        for (const [text, meaning] of good) {
          assert.deepEqual({ text, ...(await enter(text, instance)) }, { text, meaning });
        }
      });

      it(`in ${name}: bad strings are refused, and no secret is quoted`, async () => {
        for (const [text, expected] of bad) {
          const outcome = await enter(text, instance);
          const shown = JSON.stringify({ text, ...outcome });
          assert('refusal' in outcome, shown);
          assert(!outcome.refusal.includes(SECRET), shown);
          assert(name.startsWith(VARIABLE) || expected.test(outcome.refusal), shown);
        }
      });
    }
  });
}
