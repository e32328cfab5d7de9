/**
 * `sluice team`: sets, removes and lists teams through a running instance. Each subcommand returns
 * its exit code, which is 1 if the instance does not accept the request.
 */

import type { Static } from 'typebox';
import type { TeamEffects } from '../../accounts/teams/team-effects.ts';
import { plural } from '../../base/text/plural.ts';
import { printable, printableJson } from '../../base/text/printable.ts';
import { formatTable } from '../../base/text/table.ts';
import type { Team } from '../../customers/records/record.ts';
import { blockedClients } from '../block/blocked-clients.ts';
import { callAdmin, listClients, printWarning } from '../client/admin-client.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import type { FlagField } from '../client/field-changes.ts';
import { fieldChanges } from '../client/field-changes.ts';
import type { CustomerFlags } from '../customer/customer.ts';
import { describe, parseField, printResult } from '../customer/customer.ts';
import { printError, usageError } from '../program.ts';

type Field = 'label' | 'plan' | 'firstDay';
type Fields = Pick<Team, Field>;
type Effects = Static<typeof TeamEffects>;

/** The flags of all subcommands. Those for the fields of a record have the fields' names. */
export type TeamFlags = Pick<CustomerFlags, Field | 'admin' | 'clear' | 'json'>;

/** A team in the list of the admin API. */
interface ListedTeam extends Fields {
  readonly client: string;
  readonly name: string;
  readonly keys: number;
}

/** The fields of a record in the order of the output, each with the name of its flag. */
const FIELDS: readonly FlagField<Field>[] = [
  { field: 'label', flag: 'label' },
  { field: 'plan', flag: 'plan' },
  { field: 'firstDay', flag: 'first-day' },
];

const MAX_SHOWN_KEYS = 20;

/**
 * Creates a team or changes the given fields, and prints their values before and after.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export function setTeamCommand(name: string, flags: TeamFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const path = pathOf(name);
  const body = fieldChanges(flags, FIELDS, parseField);
  const given = FIELDS.filter(({ field }) => field in body);
  if (given.length === 0) {
    throw usageError('nothing to change (use --label, --plan, --first-day or --clear)');
  }

  return printResult(async () => {
    const response = await callAdmin(admin, path, { method: 'PATCH', body });
    printWarning(response);

    const { before, after, ...effects } = response as { before?: Fields; after: Fields } & Effects;
    const changes = given.map(
      ({ field, flag }) =>
        `  ${flag}: ${before?.[field] ?? '(none)'} -> ${after[field] ?? '(none)'}`,
    );
    const summary = describeTeam(name, after);
    return linesOf([
      ...(before === undefined ? [`added ${summary}`] : [`changed ${summary}`, ...changes]),
      ...(effects.keys === 0 ? ['no key is in this team yet'] : []),
      ...(after.plan !== undefined || 'plan' in body ? ownPlanLines(effects) : []),
      ...firstMonthLines(effects),
    ]);
  });
}

/** Removes the record of a team, and prints the fields that it had. */
export function removeTeamCommand(name: string, flags: TeamFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const path = pathOf(name);
  return printResult(async () => {
    const removed = (await callAdmin(admin, path, { method: 'DELETE' })) as Fields & Effects;
    printWarning(removed);

    const { keys } = removed;
    const remaining = plural(keys, 'key stays', 'keys stay');
    return linesOf([
      `removed ${describeTeam(name, removed)}`,
      ...(keys === 0 ? [] : [`${remaining} in this team (see sluice customer list --team)`]),
      ...firstMonthLines(removed),
    ]);
  });
}

/** Prints all teams. If any page fails, it prints none, so that no list is cut short. */
export function listTeamsCommand(flags: TeamFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  return printResult(async () => {
    const clients = await listClients<ListedTeam>(admin, '/v1/teams');
    const blocked = await blockedClients(admin);
    for (const { name } of clients.filter(({ client }) => blocked.has(client))) {
      printError(`warning: the team ${printable(name)} is blocked`);
    }
    if (flags.json) return `${printableJson({ clients })}\n`;
    return clients.length === 0 ? 'no team has a record\n' : tableOf(clients);
  });
}

/** @throws SluiceError SLUICE_USAGE if no path can name the team */
function pathOf(name: string): string {
  if (name === '') throw usageError('the name of the team is empty');
  return `/v1/teams/${encodeURIComponent(name)}`;
}

/** Returns the name and the fields of a team, such as `team acme (ACME, plan pro)`. */
function describeTeam(name: string, team: Fields): string {
  const values = FIELDS.filter(({ field }) => team[field] !== undefined).map(({ field, flag }) =>
    field === 'label' ? team.label : `${flag} ${team[field]}`,
  );
  return values.length === 0 ? `team ${name}` : `team ${name} (${values.join(', ')})`;
}

function ownPlanLines({ ownPlans = [] }: Effects): string[] {
  if (ownPlans.length === 0) return [];

  const shown = ownPlans.slice(0, MAX_SHOWN_KEYS).map((customer) => `  ${describe(customer)}`);
  return [
    'these keys keep their own plan (to let a key inherit, use sluice customer set --clear plan):',
    ...shown,
    ...(ownPlans.length > shown.length ? ['  and more (see sluice customer list --team)'] : []),
  ];
}

function firstMonthLines({ firstMonths = [] }: Effects): string[] {
  if (firstMonths.length === 0) return [];

  return [
    'the new billing day begins when the current month ends; its first month has the whole quota:',
    ...firstMonths.map(({ limit, from, to }) => `  ${limit}: ${from} to ${to}`),
  ];
}

function linesOf(lines: readonly string[]): string {
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function tableOf(teams: readonly ListedTeam[]): string {
  const { compare } = new Intl.Collator('en', { numeric: true });
  const rows = teams
    .toSorted((a, b) => compare(a.name, b.name))
    .map((team) => [
      team.name,
      ...FIELDS.map(({ field }) => String(team[field] ?? '-')),
      String(team.keys),
    ]);
  return formatTable(['team', ...FIELDS.map(({ flag }) => flag), 'keys'], rows);
}
