/** A block is a record of its own, so a blocked customer or team looks like any other in a list. */
import { reasonOf } from '../../base/errors.ts';
import { FORBIDDEN } from '../../base/network/statuses.ts';
import { AdminResponseError, listClients } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { printError } from '../program.ts';

/** Returns the IDs of all blocked clients, or no ID if they cannot be read. */
export async function blockedClients(admin: AdminListener): Promise<Set<string>> {
  try {
    const blocks = await listClients<{ readonly client: string }>(admin, '/v1/blocked');
    return new Set(blocks.map(({ client }) => client));
  } catch (error) {
    // A token with only the scope `customers` may not know who is blocked.
    const isForbidden = error instanceof AdminResponseError && error.status === FORBIDDEN;
    if (!isForbidden) printError(`warning: it is not known who is blocked: ${reasonOf(error)}`);
    return new Set();
  }
}
