/** Saves and restores when each customer has last sent a request. */
import type { BackupEntry } from '../../accounts/backup/backup-entries.ts';
import { entriesOf } from '../../accounts/backup/backup-entries.ts';
import type { BackupPart } from '../../accounts/backup/backup-part.ts';
import type { LastUses } from './last-uses.ts';

/** The time since which Sluice has been watching is not saved, because each restore renews it. */
export function lastUsesBackup(lastUses: LastUses): BackupPart {
  return {
    kinds: ['lastUse'],
    async *save(): AsyncGenerator<BackupEntry[]> {
      for await (const page of lastUses.stored()) {
        yield page.map((use) => ({ kind: 'lastUse', ...use }));
      }
    },
    async restore(entries) {
      await lastUses.restore(entriesOf('lastUse', entries));
      return {};
    },
  };
}
