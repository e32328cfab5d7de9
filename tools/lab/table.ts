/** Formats results as a table. Columns have fixed widths, so rows can appear one by one. */
import assert from 'node:assert/strict';
import { SHARING_NAMES } from '../../src/base/vocabulary/sharings.ts';
import { showCount, showPart, showSeconds } from '../../src/extensions/replay/numbers.ts';
import { hasFailures } from './scenarios.ts';
import type { Measures, Run } from './simulate.ts';
import type { Result } from './threads.ts';

interface Column {
  readonly head: string;
  /** In characters. */
  readonly width: number;
  readonly cell: (measures: Measures) => string;
  /** The fraction whose range over the seeds is shown below the cell. */
  readonly ranged?: 'excess' | 'falseDenials';
}

const NOT_APPLICABLE = '–';
const SHARING_WIDTH = Math.max(...SHARING_NAMES.map((name) => name.length));
const INSTANCES_HEAD = 'instances';

const COLUMNS: readonly Column[] = [
  { head: 'allowed/s', width: 9, cell: (it) => showCount(it.allowedPerSecond) },
  { head: 'excess', width: 11, cell: (it) => showPart(it.excess), ranged: 'excess' },
  {
    head: 'false denials',
    width: 13,
    cell: (it) => showPart(it.falseDenials),
    ranged: 'falseDenials',
  },
  { head: 'msg/s', width: 5, cell: (it) => showCount(it.messagesPerSecond) },
  { head: 'kB/s', width: 5, cell: (it) => showKilobytes(it.bytesPerSecond) },
  { head: 'busiest', width: 7, cell: (it) => showCount(it.busiestMessagesPerSecond) },
  { head: 'p50', width: 7, cell: (it) => showMs(it.p50Ms) },
  { head: 'p99', width: 7, cell: (it) => showMs(it.p99Ms) },
  { head: 'agreement', width: 9, cell: (it) => showMs(it.agreementMs) },
];

/** Explains the columns. */
export const LEGEND = `
allowed/s      requests per second that all instances allow together
excess         the most that one client got above its limit, relative to the limit
false denials  share of the requests that a single, exact limiter would have allowed in addition
msg/s, kB/s    messages between all instances; for redis, calls and replies
busiest        messages per second of the busiest instance, or of Redis
p50, p99       decision time of an allowed request: median and 99th percentile
agreement      time from the last request until all instances have the same count
`;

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

/**
 * Returns the line of one sharing strategy with one number of instances. If its errors depend on
 * the seed, a second line has their ranges. Fallbacks have a line, too.
 */
export function formatRow({ run, measures, samples = [measures] }: Result): string {
  const means = formatLine(run.sharing, String(run.instances), ({ cell }) => cell(measures));
  const rangeOf = ({ ranged }: Column): string =>
    ranged === undefined ? '' : showRange(samples.map((sample) => sample[ranged]));
  const hasRange = COLUMNS.some((column) => rangeOf(column) !== '');
  const ranges = hasRange ? formatLine('  range', '', rangeOf) : '';
  return means + ranges + formatFallbacks({ run, measures });
}

/** Whether no server fails in a run, and no packet is lost. */
export function isUndisturbed({ scenario, instances }: Run): boolean {
  return typeof scenario !== 'string' || !hasFailures(scenario, instances);
}

/** Returns the fraction of the decisions that timed out although nothing failed. */
export function timedOutShare({ run, measures }: Result): number {
  return isUndisturbed(run) ? measures.fallbacks : 0;
}

function formatFallbacks(row: Result): string {
  const { fallbacks } = row.measures;
  if (fallbacks === 0) return '';

  const setting = row.run.sharing === 'redis' ? 'redis.timeout' : 'peers.timeout';
  const hint = timedOutShare(row) > 0 ? ` (raise ${setting})` : '';
  return `  fallbacks: ${showPart(fallbacks)} of the decisions are made by onFailure${hint}\n`;
}

/** Formats the smallest and the largest fraction, or nothing if they look the same. */
export function showRange(parts: readonly number[]): string {
  const lowest = showCount(100 * Math.min(...parts));
  const highest = showCount(100 * Math.max(...parts));
  return lowest === highest ? '' : `${lowest}–${highest} %`;
}

function formatLine(sharing: string, instances: string, textOf: (it: Column) => string): string {
  const cells = [
    sharing.padEnd(SHARING_WIDTH),
    instances.padStart(INSTANCES_HEAD.length),
    ...COLUMNS.map((column) => textOf(column).padStart(column.width)),
  ];
  return `${cells.join('  ').trimEnd()}\n`;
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
  const samples = results.map(({ measures }) => measures);
  return { run: first.run, measures: { ...first.measures, ...means }, samples };
}
