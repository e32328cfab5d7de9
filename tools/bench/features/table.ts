/** Formats the results as Markdown, and compares them with their targets. */
import { median } from '../results.ts';
import type { Result, Samples } from './measure.ts';
import type { Target } from './row.ts';

const HEADINGS = [
  'feature',
  'usual input',
  'CPU time',
  'baseline',
  'ratio',
  'ratio at 10×',
  'growth',
  'target',
];

const TARGET_NAMES: Readonly<Record<keyof Target, string>> = {
  usual: 'ratio',
  large: 'ratio at 10×',
  growth: 'growth',
};

/** The first two lines of the table. */
export const TABLE_HEAD = [HEADINGS, HEADINGS.map(() => '---')].map(formatCells).join('\n');

/** Returns one line of the table. */
export function formatResult(result: Result): string {
  const { row, usual, large } = result;
  const targets = verdictsOf(result).map(
    ({ name, bound, isMet }) => `${name} ≤ ${bound}: ${isMet ? 'met' : '**missed**'}`,
  );
  return formatCells([
    `\`${row.name}\``,
    `${row.size.toLocaleString('en-US')} ${row.unit}`,
    formatTime(median(usual.feature)),
    row.baseline,
    formatRatios(ratiosOf(usual)),
    formatRatios(ratiosOf(large)),
    formatNumber(growthOf(result)),
    targets.join('; '),
  ]);
}

/** Whether the medians are within all targets of the row. */
export function meetsTargets(result: Result): boolean {
  return verdictsOf(result).every(({ isMet }) => isMet);
}

interface Verdict {
  readonly name: string;
  readonly bound: number;
  readonly isMet: boolean;
}

function verdictsOf(result: Result): Verdict[] {
  const measured = {
    usual: median(ratiosOf(result.usual)),
    large: median(ratiosOf(result.large)),
    growth: growthOf(result),
  };
  return (['usual', 'large', 'growth'] as const).flatMap((kind) => {
    const bound = result.row.target?.[kind];
    if (bound === undefined) return [];
    return [{ name: TARGET_NAMES[kind], bound, isMet: measured[kind] <= bound }];
  });
}

/** Divides each sample of the feature by the baseline's sample of the same round. */
function ratiosOf({ feature, baseline }: Samples): number[] {
  return feature.map((time, round) => time / (baseline[round] ?? Number.NaN));
}

function growthOf({ usual, large }: Result): number {
  return median(large.feature) / median(usual.feature);
}

function formatRatios(ratios: readonly number[]): string {
  const typical = formatNumber(median(ratios));
  if (ratios.length === 1) return typical;
  return `${typical} (${formatNumber(Math.min(...ratios))}–${formatNumber(Math.max(...ratios))})`;
}

function formatTime(microseconds: number): string {
  if (microseconds >= 1e6) return `${formatNumber(microseconds / 1e6)} s`;
  if (microseconds >= 1e3) return `${formatNumber(microseconds / 1e3)} ms`;
  return `${formatNumber(microseconds)} µs`;
}

function formatNumber(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: value < 1 ? 2 : 3 });
}

function formatCells(cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |`;
}
