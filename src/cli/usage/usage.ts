/** `sluice usage list` and `sluice usage acknowledge`, through a running instance. */
import { text as textOf } from 'node:stream/consumers';
import { parse } from 'csv-parse/sync';
import { printable, printableJson } from '../../base/text/printable.ts';
import type { AcknowledgmentResult } from '../../extensions/usage/correction-routes.ts';
import type { GapFields, UsageListBody } from '../../extensions/usage/usage-schema.ts';
import { callAdmin, streamAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { withoutNotes } from '../client/client-argument.ts';
import { print, printError, usageError } from '../program.ts';
import { shortTime, usageTable } from './usage-table.ts';

/** The flags that all subcommands of `sluice usage` have. */
export interface UsageFlags {
  readonly admin?: string;
  readonly limit: string;
  readonly period?: string;
}

/** The flags of `sluice usage acknowledge`. */
export interface AcknowledgeFlags extends UsageFlags {
  readonly currency?: string;
}

/** The flags of `sluice usage list`, and except for `by`, of `sluice usage adjustments`. */
export interface ListFlags extends AcknowledgeFlags {
  readonly by?: string;
  readonly csv?: boolean;
  readonly json?: boolean;
}

/** A list that has arrived completely. */
interface Export {
  readonly output: string;
  /** The marks of the list and of its rows. */
  readonly gaps: readonly GapFields[];
  readonly formerLimits: readonly string[];
}

/** Just after the end of a period, an instance waits for the last units of a large fleet. */
export const USAGE_TIMEOUT_MS = 120_000;

/** How to write a period. */
export const PERIOD_HINT = 'use current, last, or a day in the period, such as 2026-10-31';

/**
 * Prints the usage of a period, or nothing if the list breaks off. Returns the exit code, which is
 * 1 if the request fails or the list is marked as incomplete.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export async function listUsageCommand(
  client: string | undefined,
  flags: ListFlags,
): Promise<number> {
  const admin = checkedAdminOf(flags);
  checkClient(client);

  let list: Export;
  try {
    const text = await download(admin, '', client, flags);
    list = flags.csv ? csvExport(text) : jsonExport(text, flags);
  } catch (error) {
    printError(error);
    return 1;
  }

  await print(list.output);
  if (list.formerLimits.length > 0) {
    const names = list.formerLimits.join(', ');
    printError(`warning: former limits also have usage in this period (list them, too: ${names})`);
  }

  const span = spanOf(list.gaps);
  if (span === undefined) return 0;
  printError(
    `the period is incomplete: usage may be missing ${span} (if Redis has lost data, first ` +
      'restore your backup; add what is still missing with sluice usage adjust, and then run ' +
      'sluice usage acknowledge for this limit and period)',
  );
  return 1;
}

/**
 * Ends the marks of a period. Returns the exit code, which is 1 if the request fails or a mark
 * stays.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export async function acknowledgeUsageCommand(flags: AcknowledgeFlags): Promise<number> {
  const admin = checkedAdminOf(flags);
  const { limit, period, currency } = flags;

  let result: AcknowledgmentResult;
  try {
    const body = { period, currency };
    const options = { method: 'POST', body, field: 'open', timeoutMs: USAGE_TIMEOUT_MS } as const;
    const response = await callAdmin(admin, `${usagePath(limit)}/acknowledgments`, options);
    result = response as AcknowledgmentResult;
  } catch (error) {
    printError(error);
    return 1;
  }

  const ended = spanOf([result.acknowledged]);
  const open = spanOf([result.open]);
  if (ended !== undefined) await print(`acknowledged that usage may be missing ${ended}\n`);
  if (open === undefined) {
    if (ended === undefined) await print('this period has no mark to acknowledge\n');
    return 0;
  }
  printError(
    `the period stays marked ${open}, because a process may still deliver its usage, or a ` +
      'restore has not finished (the mark ends when they do; otherwise, repeat this command an ' +
      'hour after the last crash)',
  );
  return 1;
}

/**
 * Checks the flags that all subcommands have, and returns the listener that they name.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export function checkedAdminOf({ admin, limit, period }: UsageFlags): AdminListener {
  if (limit === '') throw usageError('--limit is empty (use the name of a limit)');
  if (period !== undefined && !isPeriod(period)) throw usageError(`--period: ${PERIOD_HINT}`);
  return parseAdminFlag(admin);
}

/** @throws SluiceError SLUICE_USAGE if the optional client of a list is empty */
export function checkClient(client: string | undefined): void {
  if (client?.trim() === '') throw usageError('the client is empty (leave it out to list all)');
}

/** Returns whether a text has the form of a period. The instance checks that its date exists. */
export function isPeriod(text: string): boolean {
  return /^(current|last|\d{4}-\d{2}-\d{2})$/.test(text);
}

/** Returns the path of a limit's usage in the admin API. */
export function usagePath(limit: string): string {
  return `/v1/limits/${encodeURIComponent(limit)}/usage`;
}

/**
 * Returns the key under which a limit lists a client, and prints a note if that is the client's
 * team. The client may be an API key, so it is sent only in a body.
 */
async function findKey(admin: AdminListener, limit: string, client: string): Promise<string> {
  const options = { method: 'POST', body: { client: withoutNotes(client) }, field: 'key' } as const;
  const response = await callAdmin(admin, `${usagePath(limit)}/search`, options);
  const { key, team } = response as { readonly key: string; readonly team?: string };
  if (team !== undefined && team !== client && key !== client) {
    printError(`this is the usage of the whole team ${team}, with all its keys`);
  }
  return key;
}

/** Returns the JSON or CSV of a list, for one client or for all. */
export async function download(
  admin: AdminListener,
  route: '' | '/adjustments',
  client: string | undefined,
  { limit, period, by, currency, csv }: ListFlags,
): Promise<string> {
  const key = client === undefined ? undefined : await findKey(admin, limit, client);
  const query = new URLSearchParams({ format: csv ? 'csv' : 'json' });
  for (const [name, value] of Object.entries({ period, by, currency, key })) {
    if (value !== undefined) query.set(name, value);
  }
  return textOf(streamAdmin(admin, `${usagePath(limit)}${route}?${query}`, USAGE_TIMEOUT_MS));
}

/** A proxy can hide that a response was aborted, but what has arrived is then not valid. */
export function invalidList(): Error {
  return new Error('the response is not a complete usage list (check --admin, and try again)');
}

function csvExport(text: string): Export {
  if (!text.startsWith('key,label,units,')) throw invalidList();

  const gaps: GapFields[] = [];
  let formerLimits: string[] = [];
  const noteRow = (row: Record<string, string>): null => {
    const { incompleteSince, incompleteUntil = '', formerLimits: names } = row;
    if (incompleteSince) gaps.push({ incompleteSince, incompleteUntil });
    if (names) formerLimits = names.split(' ');
    return null;
  };
  try {
    parse<Record<string, string>>(text, { columns: true, on_record: noteRow });
  } catch {
    throw invalidList();
  }
  return { output: text, gaps, formerLimits };
}

/** @throws Error unless the text is JSON with a list of rows in the field `rows` */
export function parseList<List>(text: string, rows: keyof List): List {
  let list: List;
  try {
    list = JSON.parse(text) as List;
  } catch {
    throw invalidList();
  }
  if (!Array.isArray(list?.[rows])) throw invalidList();
  return list;
}

function jsonExport(text: string, flags: ListFlags): Export {
  const list = parseList<UsageListBody>(text, 'usage');
  const output = flags.json ? `${printableJson(list)}\n` : usageTable(list.usage);
  return { output, gaps: [list, ...list.usage], formerLimits: list.formerLimits ?? [] };
}

/** Returns `from … to …` for the time that covers all marks, or `undefined` without a mark. */
function spanOf(gaps: readonly GapFields[]): string | undefined {
  const from = gaps.flatMap((gap) => gap.incompleteSince ?? []).sort()[0];
  const to = gaps
    .flatMap((gap) => gap.incompleteUntil ?? [])
    .sort()
    .at(-1);
  if (from === undefined || to === undefined) return undefined;
  return printable(`from ${shortTime(from)} to ${shortTime(to)}`);
}
