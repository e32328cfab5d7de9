/** All spellings of a client have one ID, which contains no credentials. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseClient } from '../../src/customers/client-id.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { idOf, pattern } from './caller-setup.ts';

describe('the ID of a client', () => {
  it('has one form for all spellings, and no credentials', () => {
    const ids = [
      ['203.0.113.7', 'ip=203.0.113.7'],
      ['203.0.113.7/32', 'ip=203.0.113.7'],
      ['203.0.113.0/24', 'ip=203.0.113.0/24'],
      ['2001:DB8:0:0::1', 'ip=2001:db8::1'],
      ['2001:db8:1:2::/64', 'ip=2001:db8:1:2::/64'],
      ['jwt:sub=auth0|42', 'jwt:sub=auth0|42'],
      ['jwt:sub=a=b, c%20d', 'jwt:sub=a%3Db%2C%20c%20d'],
      ['header:x-api-key=K', `credential=${hashText('K')}`],
      ['header:Authorization=Bearer K', `credential=${hashText('K')}`],
      ['query:api_key=K', `credential=${hashText('K')}`],
      ['header:x-tenant=7', `header:x-tenant=${hashText('7')}`],
    ] as const;
    for (const [written, id] of ids) {
      assert.equal(idOf(written), id);
      assert.equal(idOf(id), id, 'an ID is accepted, too');
    }
  });

  it('is an error with a hint for anything else', () => {
    for (const text of ['', 'alice', 'path=/a', 'jwt:sub=', 'jwt:first name=x', '10.0.0.0/33']) {
      assert.ok('error' in parseClient(text), text);
    }
  });
});

it('the file takes an address with ip=, as the admin API does', () => {
  assert.deepEqual(pattern('ip=203.0.113.7'), pattern('203.0.113.7'));
  assert.deepEqual(pattern('ip=2001:db8::/32'), pattern('2001:db8::/32'));
});
