/** `sluice customer list`: prints the customers of a running instance. */

import type { TeamEntry } from '../../accounts/import/import-entries.ts';
import { CUSTOMER_FIELDS } from '../../accounts/import/import-entries.ts';
import { csvLine } from '../../admin/csv.ts';
import { plural } from '../../base/text/plural.ts';
import { printableJson } from '../../base/text/printable.ts';
import { writtenId } from '../../customers/client-id.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { blockedClients } from '../block/blocked-clients.ts';
import { listClients } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { TEAM_COLUMNS } from '../import/customer-import-cells.ts';
import { printError, usageError } from '../program.ts';
import { printResult, tableOf } from './customer.ts';
import type { ListedCustomer } from './customer-lookup.ts';
import { idWithLabel } from './customer-lookup.ts';

/** Without it, Excel reads a file in a code page of Windows, and damages all accented letters. */
const BYTE_ORDER_MARK = '\ufeff';

/** The flags of `sluice customer list`. */
export interface ListFlags {
  readonly admin?: string;
  readonly team?: string;
  readonly json?: boolean;
  readonly csv?: boolean;
}

/**
 * Prints all customers, or a team's. If any page fails, it prints none, so that no list is cut
 * short.
 *
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export function listCustomersCommand({ team, ...flags }: ListFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  if (team === '') throw usageError('--team is empty (name a team, or leave out the flag)');

  return printResult(async () => {
    const query = team === undefined ? '' : `?${new URLSearchParams({ team })}`;
    const clients = await listClients<ListedCustomer>(admin, `/v1/customers${query}`);
    await warnOfBlocked(clients, admin);
    if (flags.json) return `${printableJson({ clients })}\n`;
    if (flags.csv) return csvOf(withoutRotated(clients), await listClients(admin, '/v1/teams'));
    if (clients.length > 0) return tableOf(clients, { hasLastUse: true });

    if (team === undefined) return 'no customers are registered\n';
    return 'no customer is in a team with this name (sluice team list shows names and labels)\n';
  });
}

async function warnOfBlocked(
  customers: readonly ListedCustomer[],
  admin: AdminListener,
): Promise<void> {
  const blocked = await blockedClients(admin);
  for (const { client, label, rotation } of customers) {
    // The list itself shows that a rotated key is refused.
    const isBlocked = blocked.has(client) && !rotation?.hasEnded;
    if (isBlocked) printError(`warning: ${idWithLabel(client, label)} is blocked`);
  }
  for (const team of new Set(customers.flatMap(({ team }) => team ?? []))) {
    if (blocked.has(teamId(team))) printError(`warning: the team ${team} is blocked`);
  }
}

/** An import into another fleet would make a rotated key valid again, even if it has leaked. */
function withoutRotated(customers: readonly ListedCustomer[]): ListedCustomer[] {
  const current = customers.filter(({ rotation }) => rotation === undefined);
  const count = customers.length - current.length;
  if (count > 0) {
    printError(`warning: ${plural(count, 'rotated key is', 'rotated keys are')} left out`);
  }
  return current;
}

/** Returns a file for the import, sorted by team and label. A `plan` is never an inherited one. */
function csvOf(customers: readonly ListedCustomer[], teams: readonly TeamEntry[]): string {
  const { compare } = new Intl.Collator('en', { numeric: true });
  const sorted = customers.toSorted(
    (a, b) => compare(a.team ?? '', b.team ?? '') || compare(a.label ?? '', b.label ?? ''),
  );

  const teamsByName = new Map(teams.map((team) => [team.name, team]));
  const lines = sorted.map((customer) => {
    const team = teamsByName.get(customer.team ?? '');
    return csvLine([
      writtenId(customer.client),
      ...CUSTOMER_FIELDS.map((field) => customer[field] ?? ''),
      ...Object.values(TEAM_COLUMNS).map((field) => team?.[field] ?? ''),
    ]);
  });
  const header = csvLine(['id', ...CUSTOMER_FIELDS, ...Object.keys(TEAM_COLUMNS)]);
  return BYTE_ORDER_MARK + header + lines.join('');
}
