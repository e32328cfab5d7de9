/** `sluice restore`: merges a backup into a running instance. */
import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import { sumDropped, sumSkipped } from '../../accounts/backup/backup-part.ts';
import type { Dropped, RestoreReport, Skipped } from '../../accounts/backup/restore-report.ts';
import { TARGET_DIFFERS } from '../../accounts/backup/restore-report.ts';
import { reasonOf } from '../../base/errors.ts';
import { printable } from '../../base/text/printable.ts';
import { formatUnits } from '../../extensions/usage/adjustment-units.ts';
import { callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { print, printError } from '../program.ts';
import type { BackupFlags } from './backup.ts';
import type { BackupSummary } from './backup-file.ts';
import { describeEntries, linesOf, parseLine, verifyBackup } from './backup-file.ts';

/** The flags of `sluice restore`. */
export interface RestoreFlags extends BackupFlags {
  readonly trafficStopped?: boolean;
}

/** The object in a line of a backup, and the length of that line in bytes. */
interface Line {
  readonly entry: Readonly<Record<string, unknown>>;
  readonly length: number;
}

/** An instance parses and checks a batch of this size in a few milliseconds. */
const BATCH_ENTRIES = 1_000;
const BATCH_BYTES = 256 * 1024;
/** Two of the calls wait for the other instances. */
const TIMEOUT_MS = 120_000;
/** The exit code of a restore that has skipped entries. A repeat alone would not help. */
const EXIT_SKIPPED = 3;
const CONFLICT_HINT =
  'the warnings list these values; if they come from an import or an adjustment that you have ' +
  'repeated after a loss, restore into an empty Sluice instead ' +
  '(see "Start again" in docs/guides/back-up-and-move-redis.md)';

/** Checks the whole file, restores it, and says what the operator still has to do. */
export async function restoreCommand(path: string, flags: RestoreFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const trafficStopped = flags.trafficStopped === true;
  let summary: BackupSummary;
  let report: Omit<RestoreReport, 'warnings'>;
  let file: FileHandle | undefined;
  try {
    // One descriptor serves both readings, because a new backup may replace the file meanwhile.
    file = await openFile(path);
    summary = await verifyBackup(file, path).catch((error: unknown) => {
      throw new Error(`nothing was restored, because ${reasonOf(error)}`, { cause: error });
    });
    report = await send(file, summary, trafficStopped, admin);
  } catch (error) {
    printError(error);
    return 1;
  } finally {
    await file?.close();
  }
  await print(describe(summary, report, trafficStopped));
  return describeSkipped(report.skipped).length > 0 ? EXIT_SKIPPED : 0;
}

async function openFile(path: string): Promise<FileHandle> {
  const file = await open(path).catch((error: unknown) => {
    throw new Error(`cannot read ${path}: ${reasonOf(error)}`, { cause: error });
  });
  if ((await file.stat()).isFile()) return file;

  await file.close();
  throw new Error(`${path} is not a regular file (name the file that sluice backup has written)`);
}

/** Sends all batches, prints their warnings, and adds up their reports. */
async function send(
  file: FileHandle,
  { version, createdAt }: BackupSummary,
  trafficStopped: boolean,
  admin: AdminListener,
): Promise<Omit<RestoreReport, 'warnings'>> {
  let total: Omit<RestoreReport, 'warnings'> = { skipped: [] };
  let hasBegun = false;
  for await (const batch of batchesOf(file)) {
    const body = { version, createdAt, startedAt: total.startedAt, trafficStopped, ...batch };
    const options = { method: 'POST', body, timeoutMs: TIMEOUT_MS, field: 'skipped' } as const;
    const response = await callAdmin(admin, '/v1/restore', options).catch((error: unknown) => {
      if (hasBegun) printError('the restore is incomplete (repeat the command to finish it)');
      throw error;
    });
    hasBegun = true;

    const { warnings, skipped, dropped = [], ...rest } = response as RestoreReport;
    for (const warning of warnings) printError(`warning: ${warning}`);
    total = {
      ...total,
      ...rest,
      skipped: sumSkipped([...total.skipped, ...skipped]),
      dropped: sumDropped([...(total.dropped ?? []), ...dropped]),
    };
  }
  return total;
}

/**
 * Yields the lines of a verified file in the order of a restore. A backup can only name the batches
 * of a period after it has read its usage, but a restore needs them before that usage.
 */
async function* inRestoreOrder(file: FileHandle): AsyncGenerator<Line> {
  for await (const line of parsedLinesOf(file)) {
    if (line.entry['kind'] !== 'batches') yield line;
    if (line.entry['kind'] !== 'countedSince') continue;

    for await (const later of parsedLinesOf(file)) {
      if (later.entry['kind'] === 'batches') yield later;
    }
  }
}

async function* parsedLinesOf(file: FileHandle): AsyncGenerator<Line> {
  for await (const line of linesOf(file)) yield { entry: parseLine(line), length: line.length };
}

/** Yields the entries of a verified file. */
async function* batchesOf(
  file: FileHandle,
): AsyncGenerator<{ readonly entries: readonly object[]; readonly isLast: boolean }> {
  let entries: object[] = [];
  let bytes = 0;
  for await (const { entry, length } of inRestoreOrder(file)) {
    if (entry['kind'] === 'sluice-backup') continue;
    if (entry['kind'] === 'end') return yield { entries, isLast: true };

    entries.push(entry);
    bytes += length;
    if (entries.length < BATCH_ENTRIES && bytes < BATCH_BYTES) continue;
    yield { entries, isLast: false };
    entries = [];
    bytes = 0;
  }
  throw new Error('the file has changed during the restore (repeat the command)');
}

function describe(
  { entries, createdAt }: BackupSummary,
  { skipped, dropped = [], gap }: Omit<RestoreReport, 'warnings'>,
  trafficStopped: boolean,
): string {
  const restored = { ...entries };
  for (const { kind, count } of skipped) restored[kind] = (restored[kind] ?? 0) - count;

  const lines = [
    `restored ${describeEntries(restored) ?? 'nothing'} from the backup of ${createdAt}`,
    ...describeSkipped(skipped),
  ];
  if (skipped.some(({ reason }) => reason === TARGET_DIFFERS)) lines.push(CONFLICT_HINT);
  lines.push(...dropped.map(describeDropped));
  lines.push('other instances load the records within a few seconds');
  if (gap !== undefined) {
    const cause = trafficStopped ? ', because the target has counted requests of its own' : '';
    lines.push(`the usage from ${gap.from} to ${gap.to} is marked as incomplete${cause}`);
  }
  lines.push(
    `repeat the changes made since ${createdAt}: a key that was removed, blocked or rotated ` +
      'since then may work again, an adjustment may be missing, and a quota that was reset may ' +
      'be used up again',
  );
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function describeDropped({ limit, from, to, units, currency }: Dropped): string {
  return (
    `up to ${formatUnits(units, currency !== undefined)} of ${limit} from ${from} to ${to} may ` +
    'have been dropped: the backup and the target may share units, so each key has got the ' +
    'higher count (this is only an upper bound, and nothing may be missing; add units with ' +
    'sluice usage adjust only where the access log has more)'
  );
}

function describeSkipped(skipped: readonly Skipped[]): string[] {
  const byReason = Map.groupBy(skipped, ({ reason }) => reason);
  return [...byReason].flatMap(([reason, group]) => {
    const what = describeEntries(Object.fromEntries(group.map(({ kind, count }) => [kind, count])));
    return what === undefined ? [] : `not restored: ${what}, because ${reason}`;
  });
}
