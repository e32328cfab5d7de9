/** Separates the entries `{ file: PATH }` of a list from the values that are written in it. */

/** An entry that stands for all IP addresses in a file. */
export interface FileEntry {
  readonly file: string;
}

/** Returns whether an entry of a list names a file. */
export function isFileEntry(entry: unknown): entry is FileEntry {
  return typeof entry === 'object' && entry !== null && 'file' in entry;
}

/** Returns the paths of the files in a list, as they are written. */
export function filesIn(entries: readonly unknown[]): string[] {
  return entries.filter(isFileEntry).map(({ file }) => file);
}

/** Returns the entries of a list that are not files. */
export function withoutFiles<T>(entries: readonly (T | FileEntry)[]): T[] {
  return entries.filter((entry): entry is T => !isFileEntry(entry));
}
