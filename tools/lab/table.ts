/** Formats results as a table. Columns have fixed widths, so rows can appear one by one. */
import assert from 'node:assert/strict';
import { SHARING_NAMES } from '../../src/core/sharings.ts';
import { showCount, showPart, showSeconds } from '../../src/replay/numbers.ts';
import type { Measures } from './simulate.ts';
import type { Result } from './threads.ts';

interface Column {
  readonly head: string;
  /** In characters. */
  readonly width: number;
  readonly cell: (measures: Measures) => string;
}

const NOT_APPLICABLE = '–';
const SHARING_WIDTH = Math.max(...SHARING_NAMES.map((name) => name.length));
const INSTANCES_HEAD = 'instances';

const COLUMNS: readonly Column[] = [
  { head: 'allowed/s', width: 9, cell: (it) => showCount(it.allowedPerSecond) },
  { head: 'excess', width: 7, cell: (it) => showPart(it.excess) },
  { head: 'false denials', width: 13, cell: (it) => showPart(it.falseDenials) },
  { head: 'msg/s', width: 5, cell: (it) => showCount(it.messagesPerSecond) },
  { head: 'kB/s', width: 5, cell: (it) => showKilobytes(it.bytesPerSecond) },
  { head: 'busiest', width: 7, cell: (it) => showCount(it.busiestMessagesPerSecond) },
  { head: 'p50', width: 7, cell: (it) => showMs(it.p50Ms) },
  { head: 'p99', width: 7, cell: (it) => showMs(it.p99Ms) },
  { head: 'agreement', width: 9, cell: (it) => showMs(it.agreementMs) },
];

/** Formats milliseconds with a suitable unit. */
export function showMs(ms: number | null): string {
  return ms === null ? NOT_APPLICABLE : showSeconds(ms / 1_000);
}

function showKilobytes(bytes: number | null): string {
  return bytes === null ? NOT_APPLICABLE : showCount(bytes / 1_000);
}

/** Returns the line with the names of the columns. */
export function formatHead(): string {
  return formatLine('sharing', INSTANCES_HEAD, ({ head }) => head);
}

/** Returns the line of one sharing strategy with one number of instances. */
export function formatRow({ run, measures }: Result): string {
  return formatLine(run.sharing, String(run.instances), ({ cell }) => cell(measures));
}

function formatLine(sharing: string, instances: string, textOf: (it: Column) => string): string {
  const cells = [
    sharing.padEnd(SHARING_WIDTH),
    instances.padStart(INSTANCES_HEAD.length),
    ...COLUMNS.map((column) => textOf(column).padStart(column.width)),
  ];
  return `${cells.join('  ')}\n`;
}

/** Averages runs that differ only in their seed. A measure that one run lacks has no mean. */
export function meanOf(results: readonly Result[]): Result {
  const [first] = results;
  assert(first !== undefined, 'a row has at least one run');

  const mean = (name: keyof Measures): number | null => {
    const values = results.map(({ measures }) => measures[name]).filter((value) => value !== null);
    if (values.length < results.length) return null;
    return values.reduce((sum, value) => sum + value, 0) / values.length;
  };
  const names = Object.keys(first.measures) as (keyof Measures)[];
  const means = Object.fromEntries(names.map((name) => [name, mean(name)]));
  return { run: first.run, measures: { ...first.measures, ...means } };
}
