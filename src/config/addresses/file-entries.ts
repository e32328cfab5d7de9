/** Separates the entries `{ file: PATH }` of a list from the values that are written in it. */

/** An entry that stands for all IP addresses in a file. */
export interface FileEntry {
  readonly file: string;
}

/** The fix for an invalid address that {@link looksLikeFile}. */
export const FILE_ENTRY_HINT = 'to read the addresses from a file, write { file: … } with its path';

/** Returns whether a string that is not an address was probably meant to name a file. */
export function looksLikeFile(text: string): boolean {
  return /^(?:file:|@|\.{0,2}\/)|\.(?:txt|list|lst|conf|csv|netset|ipset)$/i.test(text);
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
