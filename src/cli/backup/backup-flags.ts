/** Declares `sluice backup` and `sluice restore`. */
import type { Command } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP } from '../flags.ts';
import type { BackupFlags } from './backup.ts';
import type { RestoreFlags } from './restore.ts';

/** Adds `sluice backup` and `sluice restore`. */
export function addBackup(program: Command, exit: Exit): void {
  program
    .command('backup')
    .description('save records, usage and quotas to a file (authenticates with SLUICE_ADMIN_TOKEN)')
    .argument('<file>', 'the file to write; an earlier backup in it is replaced')
    .option('--admin <address>', ADMIN_HELP)
    .action(async (file: string, flags: BackupFlags) => {
      const { backupCommand } = await import('./backup.ts');
      exit(await backupCommand(file, flags));
    });

  program
    .command('restore')
    .description('merge a backup into a running instance (authenticates with SLUICE_ADMIN_TOKEN)')
    .argument('<file>', 'a file that sluice backup has written')
    .option(
      '--traffic-stopped',
      'state that no request was served since the backup, so that no usage is marked as incomplete',
    )
    .option('--admin <address>', ADMIN_HELP)
    .action(async (file: string, flags: RestoreFlags) => {
      const { restoreCommand } = await import('./restore.ts');
      exit(await restoreCommand(file, flags));
    });
}
