/** `sluice backup`: saves the records, usage and quotas of a running instance to a file. */
import { randomUUID } from 'node:crypto';
import { rmSync } from 'node:fs';
import { open, realpath, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { systemClock } from '../../base/clock.ts';
import { codeOf, reasonOf } from '../../base/errors.ts';
import { printable } from '../../base/text/printable.ts';
import { streamAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { print, printError } from '../program.ts';
import type { BackupSummary } from './backup-file.ts';
import { describeEntries, linesOf, parseLine, verifyBackup } from './backup-file.ts';
import type { Holdings } from './backup-holdings.ts';
import { describeLoss, holdingsOf } from './backup-holdings.ts';

/** The flags of `sluice backup`. */
export interface BackupFlags {
  readonly admin?: string;
}

const OWNER_ONLY = 0o600;
/** An instance pauses for a few seconds, until all processes have sent their usage. */
const SILENCE_MS = 120_000;

/** Writes a backup. If anything fails, an earlier backup in the file stays as it is. */
export async function backupCommand(file: string, flags: BackupFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  await print('saving a backup, which takes at least 6 seconds with Redis\n');
  let summary: BackupSummary;
  try {
    // A link to a backup stays a link.
    summary = await replace(await realpath(file).catch(() => file), admin);
  } catch (error) {
    printError(error);
    return 1;
  }
  const contents = describeEntries(summary.entries) ?? 'an empty backup';
  await print(`saved ${contents} to ${printable(file)}\n`);
  return 0;
}

/** Writes a temporary file next to `path`, and renames it when it is complete and on the disk. */
async function replace(path: string, admin: AdminListener): Promise<BackupSummary> {
  const now = systemClock.now();
  const earlier = await readEarlier(path, now);
  const temporary = `${path}.${randomUUID()}.tmp`;
  const file = await open(temporary, 'wx+', OWNER_ONLY).catch(cannotWrite(path));
  removeIfInterrupted(temporary);
  try {
    for await (const piece of streamAdmin(admin, '/v1/backup', SILENCE_MS)) {
      await file.appendFile(piece).catch(cannotWrite(path));
    }
    const summary = await verifyBackup(file, `the response of ${admin.url}`);
    const loss = earlier && describeLoss(earlier, await holdingsOf(file, now));
    if (loss !== undefined) {
      throw new Error(
        `${admin.url} lacks ${loss} of the backup in ${path}, so that file was not replaced ` +
          '(restore it with sluice restore, or name another file)',
      );
    }

    await file.sync().catch(cannotWrite(path));
    await rename(temporary, path).catch(cannotWrite(path));
    await syncDirectory(dirname(path));
    return summary;
  } finally {
    await file.close();
    await rm(temporary, { force: true });
  }
}

/**
 * Returns what the backup at a path holds, or `undefined` if there is none.
 * @throws Error if it has something else than a backup, which must not be overwritten
 */
async function readEarlier(path: string, now: number): Promise<Holdings | undefined> {
  const found = await stat(path).catch((error: unknown) =>
    codeOf(error) === 'ENOENT' ? undefined : cannotWrite(path)(error),
  );
  if (found === undefined || (found.isFile() && found.size === 0)) return undefined;

  const isOther = new Error(`${path} exists, and is not a backup of Sluice (name another file)`);
  if (!found.isFile()) throw isOther;

  const file = await open(path).catch(cannotWrite(path));
  try {
    const { value: firstLine } = await linesOf(file).next();
    if (parseLine(firstLine)['kind'] !== 'sluice-backup') throw isOther;
    return await holdingsOf(file, now);
  } finally {
    await file.close();
  }
}

function removeIfInterrupted(path: string): void {
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.prependOnceListener(signal, () => {
      rmSync(path, { force: true });
      process.kill(process.pid, signal);
    });
  }
}

/** Makes a rename survive a power failure. Some file systems cannot sync a directory. */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path).catch(() => undefined);
  await directory?.sync().catch(() => {});
  await directory?.close();
}

function cannotWrite(path: string): (error: unknown) => never {
  return (error) => {
    throw new Error(`cannot write ${path}: ${reasonOf(error)}`, { cause: error });
  };
}
