/** The results of `shipped.ts`, and their tables for the terminal and the documentation. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '../contestants/shipped-sluice.ts';
import { median } from '../results.ts';
import type { Figures, Totals } from './figures.ts';
import { isSuspect } from './figures.ts';
import type { Plan } from './measure-run.ts';

const CONCEPTS = join(import.meta.dirname, '../../../docs/concepts');
/** Invisible link definitions enclose the generated tables. */
const GENERATED = /(?<=^\[shipped-start\]: .*\n)[\s\S]*?(?=^\[shipped-end\]: )/m;

/** The titles of the contestants, by the IDs that `--only` takes. */
export const TITLES = {
  direct: 'no proxy',
  nginx: 'nginx + Lua, one Redis',
  traefik: 'Traefik',
  before: 'Sluice before',
  sluice: 'Sluice as shipped',
};
export type ContestantId = keyof typeof TITLES;

/** One run of one contestant. It has either `figures` or an `error`. */
export interface Run {
  readonly id: ContestantId;
  readonly round: number;
  readonly figures?: Figures;
  readonly error?: string;
}

/** The contents of the JSON file. */
export interface ShippedResults extends Plan, Pod {
  readonly machine: string;
  readonly beforeCommit?: string;
  /** A memory limit was requested, but the machine does not allow it. */
  readonly lacksControlGroup: boolean;
  readonly maxStolenPercent: number;
  /** All runs in their order. A repetition has the ID and the round of the run that it replaces. */
  readonly runs: Run[];
}

/** A row of a table: its title, its decimal places, and its value in a run. */
type Row = readonly [string, number, (figures: Figures) => number | undefined];

const P99: Row = ['p99, ms', 2, ({ latency }) => latency?.p99Ms];
const CPU_TIME: Row = ['CPU time per request, µs', 0, (run) => run.proxyMicros + run.redisMicros];
const LATENCY_ROWS: readonly Row[] = [
  ['median, ms', 2, ({ latency }) => latency?.p50Ms],
  P99,
  ['p99.9, ms', 1, ({ latency }) => latency?.p999Ms],
  ['p99 of the first 15 seconds, ms', 1, ({ latency }) => latency?.startP99Ms],
];
const DECISION_ROWS: readonly Row[] = [
  ['median decision time, ms', 2, ({ decisionTime }) => decisionTime?.p50Ms],
  ['p99 of the decision time, ms', 2, ({ decisionTime }) => decisionTime?.p99Ms],
];
const THROUGHPUT: Row = ['requests per second', 0, (run) => run.requestsPerSecond];
const COST_ROWS: readonly Row[] = [
  CPU_TIME,
  ['CPU time in the proxy, µs', 0, (run) => run.proxyMicros],
  ['CPU time in Redis, µs', 0, (run) => run.redisMicros],
  ['peak resident memory, MiB', 0, (run) => run.peakMib],
  [
    'full garbage collections per minute',
    1,
    ({ fullCollectionsPerMinute: each }) => each && Math.max(...each),
  ],
];

/**
 * Returns a table with a column for each contestant, and a paragraph that describes the runs.
 * `latencyRows` selects the rows that the steady load has in addition to its costs.
 */
export function formatShipped(
  results: ShippedResults,
  latencyRows: readonly Row[] = [...LATENCY_ROWS, ...DECISION_ROWS],
): string {
  const runs = countedRuns(results);
  const ids = (Object.keys(TITLES) as ContestantId[]).filter((id) =>
    runs.some((run) => run.id === id),
  );
  const cellOf = (row: Row, id: ContestantId): string => {
    if (id === 'direct' && COST_ROWS.includes(row)) return '';
    const [, digits, read] = row;
    return showRange(
      runs.filter((run) => run.id === id).flatMap(({ figures }) => read(figures) ?? []),
      digits,
    );
  };

  const isSteady = results.load === 'steady';
  const rows = [...(isSteady ? latencyRows : [THROUGHPUT]), ...COST_ROWS];
  const table = [
    [isSteady ? 'at 1,000 requests/s' : 'at full load', ...ids.map((id) => TITLES[id])],
    ['---', ...ids.map(() => '---:')],
    ...rows.map((row) => [row[0], ...ids.map((id) => cellOf(row, id))]),
  ];
  return [...table.map((cells) => `| ${cells.join(' | ')} |`), '', describeRuns(results)].join(
    '\n',
  );
}

/** Returns lines that compare Sluice with the other proxies in the same round. */
export function formatRatios(results: ShippedResults): string[] {
  const runs = countedRuns(results);
  const ratiosTo = (id: ContestantId, read: Row[2]): number[] =>
    runs
      .filter((run) => run.id === 'sluice')
      .map(({ round, figures }) => {
        const other = runs.find((run) => run.id === id && run.round === round);
        return Number(read(figures)) / Number(other && read(other.figures));
      })
      .filter(Number.isFinite);
  return (['nginx', 'traefik', 'before'] as const).flatMap((id) =>
    Object.entries({ 'CPU time': CPU_TIME, p99: P99 }).flatMap(([name, [, , read]]) => {
      const ratio = showRange(ratiosTo(id, read), 2);
      return ratio === '' ? [] : `- ${name} relative to "${TITLES[id]}": ${ratio}`;
    }),
  );
}

/** Returns the last completed run of each contestant in each round. */
function countedRuns({ runs }: ShippedResults) {
  const completed = runs.flatMap(({ id, round, figures }) =>
    figures ? { id, round, figures } : [],
  );
  return [...new Map(completed.map((run) => [`${run.id} ${run.round}`, run])).values()];
}

function describeRuns(results: ShippedResults): string {
  const { runs, seconds, warmUpSeconds, maxStolenPercent, machine } = results;
  const counted = countedRuns(results);
  const counts = Array.from(Map.groupBy(counted, ({ id }) => id).values(), ({ length }) => length);
  const rounds = [...new Set(counts)].join(' or ');
  const planned = new Set(runs.map(({ id, round }) => `${id} ${round}`)).size;
  const failed = runs.filter(({ error }) => error !== undefined).length;
  const figures = counted.map((run) => run.figures);
  const stolen = Math.max(0, ...figures.map(({ stolenPercent }) => stolenPercent));
  const total = (name: keyof Totals): string =>
    figures.reduce((sum, { totals }) => sum + (totals[name] ?? 0), 0).toLocaleString('en-US');

  const sentences = [
    rounds === '1'
      ? 'Each figure is from one run.'
      : `Each figure is the median of ${rounds} runs, with their range.`,
    `A run lasted ${seconds} seconds, after a warm-up of ${warmUpSeconds} seconds.`,
    describePod(results),
    `We repeated ${runs.length - planned} of ${planned} runs because the host stole more than`,
    `${maxStolenPercent}% of the CPU time; in the runs shown, it stole at most ${stolen.toFixed(1)}%.`,
    `Of ${total('requests')} requests, ${total('errors')} failed or were denied,`,
    `and Sluice made ${total('fallbackDecisions')} decisions without Redis.`,
    `Machine: ${machine}.`,
  ];
  if (failed > 0) sentences.push(`**${failed} of the runs failed.**`);
  if (figures.some(({ totals }) => isSuspect(totals))) {
    sentences.push(
      '**In a run, over 0.1% of the requests failed, skipped Redis or were not logged.**',
    );
  }
  return sentences.join(' ');
}

function describePod({ workers, memoryMib, lacksControlGroup }: ShippedResults): string {
  const limit = memoryMib > 0 ? `a memory limit of ${memoryMib} MiB` : 'no memory limit';
  const memory = lacksControlGroup ? `**${limit}, because no control group was available**` : limit;
  if (workers === 1) return `Sluice had one worker and ${memory}.`;
  const collections = 'The table shows the collections of the process that had the most.';
  return `Sluice had ${workers} workers and ${memory}. ${collections}`;
}

/** Returns a string such as `5.5 (5.1 to 7.0)`, or an empty string without values. */
export function showRange(values: readonly number[], digits: number): string {
  const show = (value: number): string =>
    value.toLocaleString('en-US', { minimumFractionDigits: digits, maximumFractionDigits: digits });
  if (values.length <= 1) return values.map(show).join('');
  return `${show(median(values))} (${show(Math.min(...values))} to ${show(Math.max(...values))})`;
}

/**
 * Returns a page with the table between its markers. The table leaves out the runs of `--before`,
 * and the decision time, which the pages take from the benchmark of sharing strategies.
 */
export function withShipped(page: string, results: ShippedResults): string {
  assert(GENERATED.test(page), 'the page needs [shipped-start] and [shipped-end]');
  const runs = results.runs.filter(({ id }) => id !== 'before');
  return page.replace(
    GENERATED,
    () => `\n${formatShipped({ ...results, runs }, LATENCY_ROWS)}\n\n`,
  );
}

/** Writes results of the steady load into latency.md, and of full load into benchmarks.md. */
export function publishShipped(files: readonly string[]): void {
  assert(files.length > 0, 'name the JSON files to publish');
  for (const file of files) {
    const results: ShippedResults = JSON.parse(readFileSync(file, 'utf8'));
    assert(results.load !== undefined, `${file} is not a result of npm run bench -- shipped`);
    const page = join(CONCEPTS, results.load === 'steady' ? 'latency.md' : 'benchmarks.md');
    writeFileSync(page, withShipped(readFileSync(page, 'utf8'), results));
  }
}
