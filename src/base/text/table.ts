/** Formats the tables of the commands that list records or instances. */
import { printable } from './printable.ts';

const GAP = '  ';
/** A longer cell shifts the rest of its own row, so that one long label cannot widen all rows. */
const MAX_COLUMN_WIDTH = 60;

/**
 * Returns a table with left-aligned columns, in which each row ends with a line break. Control
 * characters are replaced, and no cell is shortened, because operators copy cells into commands.
 */
export function formatTable(
  headings: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const table = [headings, ...rows].map((row) => row.map(printable));
  const widths = headings.map((_, column) =>
    table
      .map((row) => row[column]?.length ?? 0)
      .filter((length) => length <= MAX_COLUMN_WIDTH)
      .reduce((widest, length) => Math.max(widest, length), 0),
  );

  const lines = table.map((row) => {
    const cells = row.map((cell, column) => cell.padEnd(widths[column] ?? 0));
    return `${cells.join(GAP).trimEnd()}\n`;
  });
  return lines.join('');
}
