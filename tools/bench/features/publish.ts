/** Puts the table of a run into the README of this directory. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const README_FILE = join(import.meta.dirname, 'README.md');

/** Invisible link definitions enclose the table. */
const TABLE = /(?<=^\[features-start\]: #\n\n).*?(?=\n\n\[features-end\]: #)/ms;

/**
 * Returns a page with another table.
 *
 * @throws Error if the page has lost the markers around its table.
 */
export function withTable(page: string, table: string): string {
  if (!TABLE.test(page))
    throw new Error(`${README_FILE} needs [features-start] and [features-end]`);
  return page.replace(TABLE, () => table);
}

/** Replaces the table in the README. */
export function publishTable(table: string): void {
  writeFileSync(README_FILE, withTable(readFileSync(README_FILE, 'utf8'), table));
}
