/**
 * The frame of a backup file, which has one JSON object per line: a header, the entries of
 * `backup-entries.ts`, and a trailer. Only an instance that has read all data writes the trailer,
 * so a file without it is incomplete.
 */

/** A new kind of entry, or a new meaning of a field, needs a new version. */
export const BACKUP_VERSION = 2;

/** The versions that a restore reads. */
export const READABLE_VERSIONS = [1, BACKUP_VERSION] as const;

/** The hash function of the checksum. */
export const CHECKSUM = 'sha256';

/** The first line. */
export interface BackupHeader {
  readonly kind: 'sluice-backup';
  readonly version: number;
  /** When the backup was started, as a date and time in ISO 8601. */
  readonly createdAt: string;
  /** The version of Sluice that has written the backup. */
  readonly writtenBy: string;
}

/** The last line. */
export interface BackupTrailer {
  readonly kind: 'end';
  /** The number of entries of each kind. */
  readonly entries: Readonly<Record<string, number>>;
  /** The hexadecimal checksum of all bytes before this line. */
  readonly sha256: string;
}
