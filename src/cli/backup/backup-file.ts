/** Reads and checks a backup file, a line at a time, and describes its contents. */
import { createHash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import type { BackupEntry } from '../../accounts/backup/backup-entries.ts';
import type { BackupHeader, BackupTrailer } from '../../accounts/backup/backup-format.ts';
import { CHECKSUM, READABLE_VERSIONS } from '../../accounts/backup/backup-format.ts';
import { plural } from '../../base/text/plural.ts';

/** What the first and the last line of an intact backup say. */
export type BackupSummary = Omit<BackupHeader, 'kind'> & Pick<BackupTrailer, 'entries'>;

const READ_BYTES = 64 * 1024;
/** No entry is this long. Another kind of file may have no line break at all. */
const MAX_LINE_BYTES = 1024 * 1024;
const NEWLINE = 0x0a;

/** What users call an entry. The other kinds are too technical to be listed. */
const NOUNS: Partial<Record<BackupEntry['kind'], readonly [one: string, many: string]>> = {
  record: ['record', 'records'],
  usage: ['usage count', 'usage counts'],
  breakdown: ['breakdown', 'breakdowns'],
  adjustment: ['adjustment', 'adjustments'],
  mark: ['usage mark', 'usage marks'],
  label: ['label of an expired customer', 'labels of expired customers'],
  lastUse: ['last use', 'last uses'],
  quota: ['quota', 'quotas'],
};

/** Yields the lines of a file from its start, with their line breaks. */
export async function* linesOf(file: FileHandle): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for (let position = 0; rest.length <= MAX_LINE_BYTES; ) {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(READ_BYTES), { position });
    if (bytesRead === 0) break;
    position += bytesRead;

    rest = Buffer.concat([rest, buffer.subarray(0, bytesRead)]);
    for (let end = rest.indexOf(NEWLINE); end !== -1; end = rest.indexOf(NEWLINE)) {
      yield rest.subarray(0, end + 1);
      rest = rest.subarray(end + 1);
    }
  }
  if (rest.length > 0) yield rest;
}

/** Returns the object in a line. It is empty if the line has no JSON object. */
export function parseLine(line: Buffer | undefined): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(String(line)));
  } catch {
    return {};
  }
}

/**
 * Reads the whole file, and compares it with its checksum.
 * @param name what the messages call the file
 * @throws Error with a message of one line if the file is not an intact backup
 */
export async function verifyBackup(file: FileHandle, name: string): Promise<BackupSummary> {
  const checksum = createHash(CHECKSUM);
  let header: BackupHeader | undefined;
  let last: Buffer | undefined;
  for await (const line of linesOf(file)) {
    header ??= readHeader(line, name);
    if (last !== undefined) checksum.update(last);
    last = line;
  }
  if (header === undefined) throw new Error(`${name} is empty (use another backup)`);

  const { kind, entries, sha256 } = parseLine(last) as Partial<BackupTrailer>;
  if (kind !== 'end' || typeof entries !== 'object' || entries === null) {
    throw new Error(`${name} is truncated: it lacks its last line (use another backup)`);
  }
  if (sha256 !== checksum.digest('hex')) {
    throw new Error(`${name} is damaged or edited: its checksum differs (use another backup)`);
  }
  return { ...header, entries };
}

function readHeader(line: Buffer, name: string): BackupHeader {
  const header = parseLine(line);
  if (header['kind'] !== 'sluice-backup') {
    throw new Error(
      `${name} is not a backup of Sluice (use a file that sluice backup has written)`,
    );
  }
  if (!READABLE_VERSIONS.some((version) => version === header['version'])) {
    throw new Error(
      `${name} has the format ${header['version']}, which this version cannot read ` +
        `(use Sluice ${header['writtenBy']} or later)`,
    );
  }
  return header as unknown as BackupHeader;
}

/** Returns a phrase such as `5,000 records and 1 quota`, or `undefined` if it would be empty. */
export function describeEntries(entries: BackupTrailer['entries']): string | undefined {
  const phrases = Object.entries(NOUNS).flatMap(([kind, [one, many]]) => {
    const count = entries[kind] ?? 0;
    return count > 0 ? plural(count.toLocaleString('en-US'), one, many) : [];
  });
  return phrases.length === 0 ? undefined : new Intl.ListFormat('en-GB').format(phrases);
}
