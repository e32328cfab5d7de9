/** `sluice customer list`: prints the customers of a running instance. */
import { reasonOf } from '../base/errors.ts';
import { FORBIDDEN } from '../base/network/statuses.ts';
import { printableJson } from '../base/text/printable.ts';
import { AdminResponseError, listClients } from './admin-client.ts';
import type { AdminListener } from './admin-listener.ts';
import { parseAdminFlag } from './admin-listener.ts';
import type { CustomerFlags } from './customer.ts';
import { printResult, tableOf } from './customer.ts';
import type { ListedCustomer } from './customer-lookup.ts';
import { idWithLabel } from './customer-lookup.ts';
import { printError } from './program.ts';

/** Prints all customers. If any page fails, it prints none, so that no list is cut short. */
export function listCustomersCommand(flags: CustomerFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  return printResult(async () => {
    const clients = await listClients<ListedCustomer>(admin, '/v1/customers');
    await warnOfBlocked(clients, admin);
    if (flags.json) return `${printableJson({ clients })}\n`;
    return clients.length === 0 ? 'no customers are registered\n' : tableOf(clients);
  });
}

/** A block is a record of its own, so a blocked customer looks like any other in the list. */
async function warnOfBlocked(
  customers: readonly ListedCustomer[],
  admin: AdminListener,
): Promise<void> {
  const blocks = await listClients<ListedCustomer>(admin, '/v1/blocked').catch((error: unknown) => {
    // A token with only the scope `customers` may not know who is blocked.
    const isForbidden = error instanceof AdminResponseError && error.status === FORBIDDEN;
    if (!isForbidden) printError(`warning: it is not known who is blocked: ${reasonOf(error)}`);
    return [];
  });

  const blocked = new Set(blocks.map(({ client }) => client));
  for (const { client, label } of customers) {
    if (blocked.has(client)) printError(`warning: ${idWithLabel(client, label)} is blocked`);
  }
}
