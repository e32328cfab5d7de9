/** Which limits `sluice check` advises to raise for the customers of a plan. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findingsOf } from './findings.ts';

const PAID = 'key: header:x-api-key, plans: { pro: { rate: 1000/1m } }';

function isAdvisedToRaise(status: string): boolean {
  const other = `key: ip, charge: { status: ${status} }`;
  return findingsOf({ paid: PAID, other }).includes('lower-limit');
}

it('a limit that counts only failures is not too low for a plan', () => {
  const ofLogins = ['[3xx, 4xx, 5xx]', '[2xx, 4xx, 5xx]', '[3xx, 4xx]', '[2xx, 4xx]'];
  for (const status of [...ofLogins, '401', '5xx']) {
    assert.equal(isAdvisedToRaise(status), false, status);
  }
});

it('a limit that counts successful requests is too low for a plan', () => {
  for (const status of ['[2xx, 3xx, 4xx]', '[2xx, 3xx]', '2xx', '201']) {
    assert.equal(isAdvisedToRaise(status), true, status);
  }
});
