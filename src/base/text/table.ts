/** Formats the tables that commands print. */
import { printable } from './printable.ts';

type Row = readonly string[];

const GAP = '  ';
/** A longer cell shifts the rest of its own row, so that one long label cannot widen all rows. */
const MAX_COLUMN_WIDTH = 60;

/** Returns a table with left-aligned columns, in which each row ends with a line break. */
export function formatTable(headings: Row, rows: readonly Row[]): string {
  return `${alignColumns([headings, ...rows], 'text').join('\n')}\n`;
}

/** Returns the lines of a table with labels in its first column, and right-aligned numbers. */
export function numberTableLines(rows: readonly Row[]): string[] {
  return alignColumns(rows, 'numbers');
}

/**
 * Returns a line for each row. Control characters are replaced, and no cell is shortened, because
 * operators copy cells into commands.
 */
function alignColumns(rows: readonly Row[], content: 'text' | 'numbers'): string[] {
  const table = rows.map((row) => row.map(printable));
  // Numbers are easy to compare only if they are below each other, however long a label is.
  const maxWidth = content === 'numbers' ? Number.POSITIVE_INFINITY : MAX_COLUMN_WIDTH;
  const widths: number[] = [];
  for (const row of table) {
    row.forEach(({ length }, column) => {
      if (length <= maxWidth) widths[column] = Math.max(widths[column] ?? 0, length);
    });
  }

  const pad = (cell: string, column: number): string => {
    const width = widths[column] ?? 0;
    return content === 'numbers' && column > 0 ? cell.padStart(width) : cell.padEnd(width);
  };
  return table.map((row) => row.map(pad).join(GAP).trimEnd());
}
