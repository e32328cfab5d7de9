import assert from 'node:assert/strict';
import { test } from 'node:test';
import { comparableLabel } from '../../../src/customers/records/labels.ts';
import { NameIndex } from '../../../src/customers/records/name-index.ts';

test('the first customer with a shared label is found without reading the others', (t) => {
  const customers = new Map(['a', 'b', 'c'].map((client) => [client, { label: 'Trial' }]));
  const index = new NameIndex(comparableLabel, (client) => customers.get(client)?.label);
  for (const [client, customer] of customers) index.add(client, customer.label);

  const reads = t.mock.method(customers, 'get');
  assert.equal(index.idsWith('trial').next().value, 'a');
  assert.equal(reads.mock.callCount(), 1);
});
