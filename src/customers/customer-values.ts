/**
 * Encodes the fields of a customer for header values. A result is printable ASCII without spaces,
 * so it cannot end a header line, and no parser trims it. It is empty if the field is unknown.
 */
import { escapeValue, normalizeEscapes } from '../request/keys/key-text.ts';
import type { Caller } from './callers.ts';

const NOT_PRINTABLE = /[^!-~]/;

/** Returns the ID as the admin API lists it. The value in an ID is already percent-encoded. */
export function encodedId({ customerId = '' }: Caller): string {
  // The name of a claim or a parameter, with which an ID begins, can have any character.
  return NOT_PRINTABLE.test(customerId) ? normalizeEscapes(customerId) : customerId;
}

/** Returns the team as percent-encoded UTF-8, like the key of a limit that counts by team. */
export function encodedTeam({ customer }: Caller): string {
  return escapeValue(customer?.team ?? '');
}

/** Returns the plan of the customer or of its team, as percent-encoded UTF-8. */
export function encodedPlan({ customer }: Caller): string {
  return escapeValue(customer?.plan ?? '');
}
