/** Checks that the generated tables of the reference agree with the code. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readPage } from '../../../test/support/docs/markdown.ts';
import { referencePages } from '../reference-pages.ts';

describe('the generated tables of the reference', () => {
  it('are up to date; if not, run `npm run reference`', async () => {
    for (const { path, text } of await referencePages()) {
      assert.deepEqual(readPage(path).text.split('\n'), text.split('\n'));
    }
  });
});
