import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LabelIndex } from '../../../src/customers/records/label-index.ts';

test('the first customer with a shared label is found without reading the others', (t) => {
  const customers = new Map(['a', 'b', 'c'].map((client) => [client, { label: 'Trial' }]));
  const index = new LabelIndex(customers);
  for (const [client, customer] of customers) index.add(client, customer);

  const reads = t.mock.method(customers, 'get');
  assert.equal(index.clientsWith('trial').next().value, 'a');
  assert.equal(reads.mock.callCount(), 1);
});
