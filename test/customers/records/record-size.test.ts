/** The estimate of a record's memory covers each field whose length an operator chooses. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOfRecord, grantedBytesOf } from '../../../src/customers/records/record-size.ts';

const LATIN_1 = 'ü'.repeat(500);

function bytesAddedBy(fields: object): number {
  return bytesOfRecord('c:id', fields) - bytesOfRecord('c:id', {});
}

it('counts each string once for each copy, and twice beyond Latin-1', () => {
  assert.equal(bytesAddedBy({ reason: LATIN_1 }), 500);
  assert.equal(bytesAddedBy({ reason: '語'.repeat(500) }), 1_000);
  assert.equal(bytesAddedBy({ label: LATIN_1 }), 1_000);
  assert.equal(bytesAddedBy({ name: LATIN_1 }), 1_000);
  assert.ok(bytesAddedBy({ team: LATIN_1 }) > 1_000);
  assert.equal(bytesOfRecord(`c:id${'x'.repeat(50)}`, {}) - bytesOfRecord('c:id', {}), 50);
});

it('counts each rate of an override', () => {
  assert.equal(bytesAddedBy({ rate: '5/1s' }), 1_000);
  assert.equal(bytesAddedBy({ rate: ['5/1s', '1000/1mo'] }), 2_000);
});

it('reserves room for the edits of a record, so that an edit adds nothing', () => {
  assert.ok(bytesOfRecord('c:id', {}) > bytesOfRecord('c:id', null));
  assert.equal(bytesAddedBy({ plan: 'pro', basis: { since: 1, fields: { plan: 0 } } }), 0);
});

it('makes room for signups when a team is removed', () => {
  const team: object = { name: 'acme' };
  const removed: object = { ...team, isRemoved: true };
  assert.ok(grantedBytesOf('t:customer:team=acme', team) > 0);
  assert.equal(grantedBytesOf('t:customer:team=acme', removed), 0);
});
