/** How the messages of an import name the rows of its file. */
import { plural } from '../../base/text/plural.ts';

/** A warning can apply to every row of a file, so it names only this many. */
const ROWS_PER_WARNING = 5;

/** A row, as messages name it. */
export interface RowName {
  readonly number: number;
  /** It is undefined if the row has no label, or if its label could reveal a key. */
  readonly label?: string | undefined;
}

/** A warning about one row. */
export interface RowWarning {
  readonly row: RowName;
  /** The cause and its fix. It is the same for all warnings of one kind. */
  readonly message: string;
  /** What differs between the rows. It follows the name of the row. */
  readonly detail?: string;
}

/** Returns one line for each kind of warning, with the number of its rows and the first rows. */
export function groupWarnings(warnings: readonly RowWarning[]): string[] {
  const kinds = Map.groupBy(warnings, ({ message }) => message);
  return Array.from(kinds, ([message, all]) => {
    const rows = all
      .slice(0, ROWS_PER_WARNING)
      .map(({ row, detail }) => (detail === undefined ? nameOf(row) : `${nameOf(row)} ${detail}`));
    if (all.length > rows.length) rows.push(`and ${formatCount(all.length - rows.length)} more`);

    const count = plural(formatCount(all.length), 'row');
    return `${count}: ${message}; see ${rows.join(', ')}`;
  });
}

/** Returns a name such as `row 2 (ACME Corp)`. */
export function nameOf({ number, label }: RowName): string {
  return label === undefined ? `row ${number}` : `row ${number} (${label})`;
}

/** Returns a number such as `100,000`. */
export function formatCount(count: number): string {
  return count.toLocaleString('en');
}
