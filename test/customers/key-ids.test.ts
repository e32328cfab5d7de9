/** A key that the percent-encoding changes has two possible IDs, of which one is in use. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { KeySource } from '../../src/config/config.ts';
import { idInUse, possibleIdsOf, possibleIdsOfClient } from '../../src/customers/key-ids.ts';
import type { RecordChange } from '../../src/customers/records/record.ts';
import { pattern, SUB, setup } from './caller-setup.ts';

const API_KEY: KeySource = { kind: 'header', name: 'x-api-key' };
const PAST = new Date(new VirtualClock().now() - 1).toISOString();

const hashOf = (text: string): string =>
  `sha256=${hash('sha256', text, 'buffer').subarray(0, 16).toString('base64url')}`;
const credentials = (...texts: string[]): string[] =>
  texts.map((text) => `credential=${hashOf(text)}`);

describe('the possible IDs', () => {
  it('of a key are its usual ID, and its plain ID if that differs', () => {
    assert.deepEqual(possibleIdsOf(API_KEY, 'a+b/c'), credentials('a+b/c'));
    assert.deepEqual(possibleIdsOf(API_KEY, 'YQ=='), credentials('YQ%3D%3D', 'YQ=='));
    assert.deepEqual(possibleIdsOf(API_KEY, 'a%2Bb'), credentials('a%252Bb', 'a%2Bb'));
    assert.deepEqual(possibleIdsOf(API_KEY, 'ü, a'), credentials('%C3%BC%2C%20a', 'ü, a'));
  });

  it('leave out the scheme Bearer', () => {
    const source: KeySource = { kind: 'header', name: 'authorization' };
    assert.deepEqual(possibleIdsOf(source, 'Bearer abc'), credentials('abc'));
    assert.deepEqual(possibleIdsOf(source, 'bearer YQ=='), credentials('YQ%3D%3D', 'YQ=='));
  });

  it('of a claim are one, because different users must not share an ID', () => {
    assert.deepEqual(possibleIdsOf(SUB, 'a=b'), ['jwt:sub=a%3Db']);
    assert.deepEqual(possibleIdsOfClient(pattern('jwt:sub=a%3Db')), ['jwt:sub=a%3Db']);
  });

  it('of a written client include the value taken literally', () => {
    const idsOf = (value: string) => possibleIdsOfClient(pattern(`header:x-api-key=${value}`));
    assert.deepEqual(idsOf('abc'), credentials('abc'));
    assert.deepEqual(idsOf(hashOf('YQ==')), credentials('YQ=='));
    assert.deepEqual(idsOf('YQ=='), credentials('YQ%3D%3D', 'YQ=='));
    assert.deepEqual(idsOf('YQ%3D'), credentials('YQ%3D', 'YQ=', 'YQ%253D'));
    assert.deepEqual(idsOf('a%2bb'), credentials('a%252bb', 'a%2bb', 'a%2Bb'));
  });
});

describe('the ID in use', () => {
  const ids = possibleIdsOf(API_KEY, 'YQ==');
  const [usual = '', plain = ''] = ids;
  const histories: Record<string, (client: string) => RecordChange> = {
    registered: (client) => ({ kind: 'customer', client, value: {} }),
    expired: (client) => ({ kind: 'customer', client, value: { expires: PAST } }),
    removed: (client) => ({ kind: 'customer', client, value: null }),
    rotated: (client) => ({ kind: 'rotation', client, value: { endsAt: PAST, successor: 'x=y' } }),
  };

  it('is the usual ID while no customer has had either ID', async () => {
    const { records } = setup();
    await records.put([{ kind: 'block', client: plain, value: {} }]);
    assert.equal(idInUse(ids, records), usual);
  });

  for (const [state, changeOf] of Object.entries(histories)) {
    it(`is the plain ID if only that was ${state}`, async () => {
      const { records } = setup();
      await records.put([changeOf(plain)]);
      assert.equal(idInUse(ids, records), plain);
    });

    it(`is the usual ID if that was ${state}, although a customer has the plain ID`, async () => {
      const { records } = setup();
      await records.put([changeOf(usual), { kind: 'customer', client: plain, value: {} }]);
      assert.equal(idInUse(ids, records), usual);
    });
  }
});
