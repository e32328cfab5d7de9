/** The updates of a customer that the admin API makes, for tests without that API. */
import assert from 'node:assert/strict';
import type { Customer } from '../../../src/customers/records/record.ts';
import type { Records } from '../../../src/customers/records/records.ts';

/** Sets some fields of an existing customer, as PATCH does. `undefined` clears a field. */
export function edit(records: Records, client: string, fields: object): Promise<unknown> {
  const compute = (current: Customer | undefined): Customer =>
    JSON.parse(JSON.stringify({ ...(current ?? assert.fail('it is deleted')), ...fields }));
  const id = { kind: 'customer', client } as const;
  return records.update([{ id, compute, fields: Object.keys(fields) }]);
}

/** Creates or replaces a customer, as PUT does. */
export function register(records: Records, client: string, value: Customer): Promise<unknown> {
  return records.update([{ id: { kind: 'customer', client }, compute: () => value }]);
}
