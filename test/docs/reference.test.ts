/** Checks that the generated tables of the reference agree with the code. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { referencePages } from '../../tools/reference/reference-pages.ts';
import { readPage } from './markdown.ts';

describe('the generated tables of the reference', () => {
  it('are up to date; if not, run `npm run reference`', async () => {
    for (const { path, text } of await referencePages()) {
      assert.deepEqual(readPage(path).text.split('\n'), text.split('\n'));
    }
  });
});
