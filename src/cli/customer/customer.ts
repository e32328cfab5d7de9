/**
 * `sluice customer`: adds, changes and removes customers through a running instance. Each
 * subcommand returns its exit code, which is 1 if the instance does not accept the request. A key
 * or a name that the user gives is sent only in a body, and is never printed.
 */
import { SERVICE_UNAVAILABLE } from '../../base/network/statuses.ts';
import { printable } from '../../base/text/printable.ts';
import { formatTable } from '../../base/text/table.ts';
import { isHashOrId } from '../../config/mistakes/new-keys.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { Customer } from '../../customers/records/record.ts';
import { lastUseText, rotationText } from '../../extensions/dashboard/presentation/match-text.js';
import { AdminResponseError, callAdmin, printWarning } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { BARE_KEY_HINT } from '../client/client-argument.ts';
import { parseExpires } from '../client/expiry.ts';
import type { FlagField } from '../client/field-changes.ts';
import { fieldChanges } from '../client/field-changes.ts';
import { readSecretLine } from '../client/secret-line.ts';
import { print, printError, usageError } from '../program.ts';
import type { ListedCustomer } from './customer-lookup.ts';
import { AmbiguousName, idIn, searchCustomers } from './customer-lookup.ts';

/** The flags of all subcommands. Those for the fields of a record have the fields' names. */
export interface CustomerFlags extends Readonly<Partial<Record<keyof Customer, string>>> {
  readonly admin?: string;
  readonly source?: string;
  /** The fields to remove, by the names of their flags. */
  readonly clear?: readonly string[];
  readonly json?: boolean;
}

/** The fields of a record in the order of the output, each with the name of its flag. */
const FIELDS: readonly FlagField<keyof Customer>[] = [
  { field: 'label', flag: 'label' },
  { field: 'plan', flag: 'plan' },
  { field: 'team', flag: 'team' },
  { field: 'firstDay', flag: 'first-day' },
  { field: 'expires', flag: 'expires' },
];
const FLAG_NAMES = FIELDS.map(({ flag }) => flag);

const EXPIRY_NOTE =
  'at that time, the whole customer is removed, and not only its plan (to keep the customer, ' +
  'use --clear expires; for a temporary rate, use sluice quota with --rate and --for)';

const LAST_DAY_OF_MONTH = 31;

/**
 * Registers the key on standard input.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong, or the input is not one key
 */
export async function addCustomerCommand(flags: CustomerFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const fields = fieldChanges(flags, FIELDS, parseField);
  const key = await readSecretLine('API key: ');
  checkKey(key.trim());

  return printResult(async () => {
    const body = { key, source: flags.source, ...fields };
    const added = await callAdmin(admin, '/v1/customers', { method: 'POST', body });
    printWarning(added);
    return `added ${describe(added as ListedCustomer)}\n`;
  });
}

/** @throws SluiceError SLUICE_USAGE if no request would send this text as its key */
export function checkKey(key: string): void {
  if (key === '') {
    throw usageError(
      'the API key is empty (give it as one line on standard input; ' +
        'kubectl exec and docker exec need -i for that)',
    );
  }

  if (isHashOrId(key)) {
    throw usageError(
      'this is a hash or an ID, which no request sends as its key ' +
        '(give the key itself, and name its source with --source)',
    );
  }
}

/**
 * Changes the given fields of a customer, and prints their values before and after.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong, or no field is given
 */
export function setCustomerCommand(name: string, flags: CustomerFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const body = fieldChanges(flags, FIELDS, parseField);
  const given = FIELDS.filter(({ field }) => field in body);
  if (given.length === 0) {
    throw usageError(`nothing to change (use --${FLAG_NAMES.join(', --')} or --clear)`);
  }

  return printResult(async () => {
    const client = await findCustomer(admin, name, { renews: 'expires' in body });
    const response = await callAdmin(admin, pathOf(client), { method: 'PATCH', body });
    printWarning(response);

    const { before, after } = response as Record<'before' | 'after', Customer>;
    const lines = given.map(({ field, flag }) =>
      printable(`  ${flag}: ${before[field] ?? '(none)'} -> ${after[field] ?? '(none)'}`),
    );
    if (flags.expires !== undefined) lines.push(EXPIRY_NOTE);
    return `changed ${describe({ client, ...after })}\n${lines.join('\n')}\n`;
  });
}

/** Removes a customer, and prints the fields that it had. */
export function removeCustomerCommand(name: string, flags: CustomerFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  return printResult(async () => {
    // The removal of an ID is stored even if the instance lacks the customer, or has removed it.
    const client = await findCustomer(admin, name, {
      otherwise: idIn(name),
    });
    const removed = await callAdmin(admin, pathOf(client), { method: 'DELETE' });
    printWarning(removed);
    return `removed ${describe({ client, ...(removed as Customer) })}\n`;
  });
}

/** Prints the output of some calls of the admin API, or their error. Returns the exit code. */
export async function printResult(call: () => Promise<string>): Promise<number> {
  let output: string;
  try {
    output = await call();
  } catch (error) {
    printError(error);
    if (error instanceof AmbiguousName) process.stderr.write(tableOf(error.matches));
    return 1;
  }
  await print(output);
  return 0;
}

/** What {@link findCustomer} returns if no valid customer matches. */
interface Fallbacks {
  /** Whether an expired customer is accepted. */
  readonly renews?: boolean;
  /** The ID to return instead of an error. */
  readonly otherwise?: string | undefined;
}

/**
 * Returns the ID of the customer that has this label, ID or hash.
 * @throws Error if several customers match, or none
 */
export async function findCustomer(
  admin: AdminListener,
  text: string,
  { renews = false, otherwise }: Fallbacks,
): Promise<string> {
  const { clients, expired = [] } = await searchCustomers(admin, text).catch((error: unknown) => {
    // An instance that has not loaded its records cannot search, but it can store a removal.
    const isUnavailable =
      error instanceof AdminResponseError && error.status === SERVICE_UNAVAILABLE;
    if (isUnavailable && otherwise !== undefined) return { clients: [], expired: [] };
    throw error;
  });

  const matches = renews ? [...clients, ...expired] : clients;
  if (matches.length > 1) throw new AmbiguousName(matches);
  const client = matches[0]?.client ?? otherwise;
  if (client !== undefined) return client;

  if (expired.length > 0) {
    throw new Error('this customer has expired (only sluice customer set --expires changes it)');
  }
  throw new Error(
    'no customer has exactly this label, ID or hash ' +
      `(sluice customer list shows all labels and IDs; ${BARE_KEY_HINT})`,
  );
}

/** Returns the path of a customer in the admin API. */
export function pathOf(client: string): string {
  return `/v1/customers/${encodeURIComponent(client)}`;
}

/** @throws SluiceError SLUICE_USAGE if the text is not a value of this field */
export function parseField(field: keyof Customer, text: string): string | number {
  if (field === 'expires') return parseExpires(text);
  if (field !== 'firstDay') return text;

  const day = Number(text);
  if (/^\d+$/.test(text) && day >= 1 && day <= LAST_DAY_OF_MONTH) return day;
  throw usageError(`--first-day: use a whole number from 1 to ${LAST_DAY_OF_MONTH}`);
}

/** Returns the ID and the fields of a customer, such as `jwt:sub=42 (ACME, plan pro)`. */
export function describe(customer: ListedCustomer): string {
  const values = FIELDS.filter(({ field }) => customer[field] !== undefined).map(
    ({ field, flag }) => (field === 'label' ? customer.label : `${flag} ${customer[field]}`),
  );
  if (customer.rotation !== undefined) values.push(rotationText(customer));
  const details = values.length === 0 ? '' : ` (${values.join(', ')})`;
  return printable(writtenId(customer.client) + details);
}

/**
 * Sorts the rows by label. The admin API sorts customers by ID, which is usually a hash.
 *
 * @param hasLastUse whether the customers come from the list, since a search reads no last uses
 */
export function tableOf(customers: readonly ListedCustomer[], { hasLastUse = false } = {}): string {
  const { compare } = new Intl.Collator('en', { numeric: true });
  const sorted = customers.toSorted(
    (a, b) => compare(a.label ?? '', b.label ?? '') || compare(a.client, b.client),
  );
  const rows = sorted.map((customer) => [
    writtenId(customer.client),
    ...FIELDS.map(({ field }) => cellOf(customer, field)),
    ...(hasLastUse ? [lastUseText(customer)] : []),
    rotationText(customer) ?? '',
  ]);
  const hasNotes = customers.some(({ rotation }) => rotation !== undefined);
  const lastUse = hasLastUse ? ['last used'] : [];
  return formatTable(['ID', ...FLAG_NAMES, ...lastUse, hasNotes ? 'note' : ''], rows);
}

function cellOf(customer: ListedCustomer, field: keyof Customer): string {
  const isInherited = field === 'plan' && customer.inheritedPlan !== undefined;
  return isInherited ? `${customer.inheritedPlan} (from team)` : String(customer[field] ?? '-');
}
