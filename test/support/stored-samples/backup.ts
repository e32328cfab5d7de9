/** Writes and restores the backup file of a sample, with the real commands. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { Gateway } from '../instances/gateway-process.ts';
import { runSluice } from '../instances/gateway-process.ts';

/** The name of the file in the folder of its part. */
export const BACKUP_FILE = 'sluice.backup';

/** Runs a command on the backup in `folder`. `program` is a version of Sluice. */
export async function runOnBackup(
  command: readonly string[],
  folder: string,
  { adminUrl }: Pick<Gateway, 'adminUrl'>,
  program: readonly string[] | undefined,
): Promise<void> {
  const args = [...command, join(folder, BACKUP_FILE), '--admin', adminUrl];
  const { code, stdout, stderr } = await runSluice(args, { ...(program && { program }) });
  assert.deepEqual([code, stderr], [0, '']);
  assert.doesNotMatch(stdout, /not restored/);
}
