/** Splitting a Cookie field is the largest cost of a key in a cookie. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cookiesIn, withoutOtherSpellings } from '../../src/request/credential-spellings.ts';

test('the key and the forwarded field share one split of the cookies', (t) => {
  const cookie = 'theme=dark; session=abc; session=forged';
  const fields = ['Cookie', cookie];
  const { mock } = t.mock.method(String.prototype, 'split');

  assert.equal(cookiesIn(fields)[1]?.value, 'abc');
  const forwarded = withoutOtherSpellings(fields, { headers: [], cookies: ['session'] });

  assert.deepEqual(forwarded, ['Cookie', 'theme=dark; session=abc']);
  assert.equal(mock.calls.filter((call) => String(call.this) === cookie).length, 1);
});
