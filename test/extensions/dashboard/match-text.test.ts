/** The words that the dashboard and the commands use for a search result. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { lastUseText } from '../../../src/extensions/dashboard/presentation/match-text.js';

it('an unused new key does not make its old key look idle', () => {
  const unused = { unusedSince: '2027-01-10T11:02:03.000Z' };
  assert.equal(lastUseText(unused), 'not since 2027-01-10T11:02Z');
  assert.match(lastUseText({ ...unused, oldKeys: ['credential=sha256=x'] }), /the new key only/);
});
