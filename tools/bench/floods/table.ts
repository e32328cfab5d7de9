/** Formats the results of the flood benchmark as a Markdown table. */
import assert from 'node:assert/strict';
import { median } from '../results.ts';

/** The name of the contestant that is compared with all others. */
export const SLUICE = 'Sluice';

/** One figure of one scenario. */
export interface Row {
  readonly scenario: string;
  readonly figure: string;
  /** The value of each round, by the name of the contestant. */
  readonly values: Map<string, number[]>;
}

/** Returns a table with the values of each contestant, and the ratios of Sluice to the others. */
export function formatFloodTable(contestants: readonly string[], rows: readonly Row[]): string {
  const others = contestants.filter((name) => name !== SLUICE);
  const head = ['scenario', 'figure', ...contestants, ...others.map((name) => `ratio to ${name}`)];

  const body = rows.map((row) => [
    row.scenario,
    row.figure,
    ...contestants.map((name) => withRange(valuesOf(row, name), formatValue)),
    ...others.map((name) => withRange(ratiosTo(row, name), (ratio) => ratio.toFixed(2))),
  ]);

  const lines = [head, head.map(() => '---'), ...body];
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

/** Keeps one decimal place below 100, and none above. */
export function formatValue(value: number): string {
  return value < 100 ? value.toFixed(1) : Math.round(value).toLocaleString('en-US');
}

function valuesOf(row: Row, contestant: string): number[] {
  const values = row.values.get(contestant);
  assert(values !== undefined, `${contestant} was not measured`);
  return values;
}

/** Divides within each round, so that a change of the machine's speed between rounds cancels. */
function ratiosTo(row: Row, other: string): number[] {
  const divisors = valuesOf(row, other);
  return valuesOf(row, SLUICE).map((value, round) => {
    const divisor = divisors[round];
    assert(divisor !== undefined, `${other} missed a round`);
    return value / divisor;
  });
}

function withRange(values: readonly number[], format: (value: number) => string): string {
  const range = `${format(Math.min(...values))} to ${format(Math.max(...values))}`;
  return `${format(median(values))} (${range})`;
}
