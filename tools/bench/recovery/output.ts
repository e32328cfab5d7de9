/** The table and the progress messages of the measurements. */

/** The results of one run: the cells of its column, by the titles of the rows. */
export type Column = Readonly<Record<string, string | number>>;

export function progress(step: string): void {
  process.stderr.write(`${Math.round(process.uptime())} s: ${step}\n`);
}

export function showSeconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

export function showPercent(fraction: number): string {
  return `${Math.round(100 * fraction)}%`;
}

/** Returns a Markdown table of the columns, which are given by their titles. */
export function formatColumns(columns: readonly (readonly [string, Column])[]): string {
  const rowTitles = new Set(columns.flatMap(([, column]) => Object.keys(column)));
  const lines = [
    ['', ...columns.map(([title]) => title)],
    ['---', ...columns.map(() => '---:')],
    ...Array.from(rowTitles, (row) => [row, ...columns.map(([, column]) => column[row] ?? '')]),
  ];
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
