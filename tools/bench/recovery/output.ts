/** The table and the progress messages of the measurements. */
import type { RealTime } from './priority.ts';

/** The results of one run: the cells of its column, by the titles of the rows. */
export type Column = Readonly<Record<string, string | number>>;

/** What a measurement returns. */
export interface Measurement {
  readonly figures: Column;
  /** It is omitted if the measurement has no load before its fault. */
  readonly fallbacksBeforeFault?: number;
}

/** A measurement with its conditions. */
export interface RunResult extends Measurement {
  readonly title: string;
  readonly realTime: RealTime;
}

/** Fallbacks before the fault show an overload, so later fallbacks may not be due to the fault. */
export function isValid({ fallbacksBeforeFault }: Measurement): boolean {
  return fallbacksBeforeFault === undefined || fallbacksBeforeFault === 0;
}

export function progress(step: string): void {
  process.stderr.write(`${Math.round(process.uptime())} s: ${step}\n`);
}

export function showSeconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

export function showPercent(fraction: number): string {
  return `${Math.round(100 * fraction)}%`;
}

/** Returns a Markdown table with a column for each run, and a sentence for each invalid run. */
export function formatResults(results: readonly RunResult[]): string {
  const columns = results.map((result): [string, Column] => [
    isValid(result) ? result.title : `${result.title} (invalid)`,
    { 'Redis has real-time priority': result.realTime, ...result.figures },
  ]);
  const remarks = results
    .filter((result) => !isValid(result))
    .map(
      ({ title, fallbacksBeforeFault }) =>
        `The run "${title}" is invalid: it had fallbacks before its fault ` +
        `(${fallbacksBeforeFault} seen). Reduce the load, or use an idle machine.`,
    );
  return [formatColumns(columns), ...remarks].join('\n\n');
}

/** Returns a Markdown table of the columns, which are given by their titles. */
function formatColumns(columns: readonly (readonly [string, Column])[]): string {
  const rowTitles = new Set(columns.flatMap(([, column]) => Object.keys(column)));
  const lines = [
    ['', ...columns.map(([title]) => title)],
    ['---', ...columns.map(() => '---:')],
    ...Array.from(rowTitles, (row) => [row, ...columns.map(([, column]) => column[row] ?? '')]),
  ];
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
