/** Finds the customer that an argument of `sluice customer`, `block` or `unblock` names. */
import type { LastUse } from '../../accounts/customers/last-use-schema.ts';
import { printable } from '../../base/text/printable.ts';
import { parseClient, writtenId } from '../../customers/client-id.ts';
import type { Customer } from '../../customers/records/record.ts';
import type { RotationState } from '../../customers/rotations.ts';
import { callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { withoutNotes } from '../client/client-argument.ts';

/** A customer with its ID, as the admin API lists it. */
export interface ListedCustomer extends Customer, LastUse {
  readonly client: string;
  /** The plan of the customer's team. It is present only if the customer names no plan. */
  readonly inheritedPlan?: string;
  /** It is present if another key has replaced this key. */
  readonly rotation?: RotationState;
}

/** Thousands of customers can share a label. */
const MAX_SHOWN_MATCHES = 20;

/** Several customers have the name that the user gave. */
export class AmbiguousName extends Error {
  /** The first matches, which the command shows. */
  readonly matches: readonly ListedCustomer[];
  /** How many customers match, in words: `several` or `more than 20`. */
  readonly amount: string;

  constructor(matches: readonly ListedCustomer[]) {
    const isCut = matches.length > MAX_SHOWN_MATCHES;
    const amount = isCut ? `more than ${MAX_SHOWN_MATCHES}` : 'several';
    const hint = isCut ? 'use an ID from sluice customer list' : 'use one of these IDs';
    super(`${amount} customers match, so nothing was changed (${hint})`);
    this.matches = matches.slice(0, MAX_SHOWN_MATCHES);
    this.amount = amount;
  }
}

/** The response of `POST /v1/customers/search`. */
interface SearchResponse {
  readonly clients: readonly ListedCustomer[];
  readonly expired?: readonly ListedCustomer[];
  readonly teams?: readonly ListedCustomer[];
  readonly namedTeam?: string;
}

/**
 * Returns the records that have exactly this label, ID or hash. The name may be a key that was
 * typed by mistake, so it is sent only in a body.
 * @throws Error if the request fails. Its token needs the scope `read` or `customers`
 */
export async function searchCustomers(
  admin: AdminListener,
  name: string,
  timeoutMs?: number,
): Promise<SearchResponse> {
  const body = { text: withoutNotes(name) };
  const options = {
    method: 'POST',
    body,
    field: 'clients',
    ...(timeoutMs && { timeoutMs }),
  } as const;
  return (await callAdmin(admin, '/v1/customers/search', options)) as SearchResponse;
}

/** Returns the customers that {@link searchCustomers} finds, unless they have expired. */
export async function findCustomers(
  admin: AdminListener,
  name: string,
): Promise<readonly ListedCustomer[]> {
  return (await searchCustomers(admin, name)).clients;
}

/** Returns the ID of a client, followed by its label if it has one. */
export function idWithLabel(id: string, label: string | undefined): string {
  const written = writtenId(id);
  return printable(label === undefined ? written : `${written} (${label})`);
}

/** Returns the ID that a name is. A removal or a rotation can outlast the record of a customer. */
export function idIn(name: string): string | undefined {
  const id = parseClient(withoutNotes(name));
  return 'value' in id ? id.value : undefined;
}
