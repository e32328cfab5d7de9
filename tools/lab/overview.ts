/** The short answer for a fleet: a verdict, and a table of steady traffic next to a flood. */
import { FLEET_SIZES } from '../../src/base/vocabulary/fleet-sizes.ts';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { SHARINGS } from '../../src/base/vocabulary/sharings.ts';
import { showPart, showWhole } from '../../src/extensions/replay/numbers.ts';
import {
  calculateMessages,
  canSimulate,
  isSizeExtrapolated,
  showMaxInstances,
  verdictBySize,
} from './calculation.ts';
import { byPreference, timesOut, verdictOf } from './conclusion.ts';
import type { Measures } from './simulate.ts';
import { showMs, showRange } from './table.ts';
import type { Result } from './threads.ts';

export const STEADY_SCENARIO = 'double';
export const FLOOD_SCENARIO = 'flood';

interface SimulatedRow {
  readonly source: 'simulated';
  readonly sharing: SharingName;
  readonly steady: Result;
  readonly flood: Result;
}

interface CalculatedRow {
  readonly source: 'calculated';
  readonly sharing: SharingName;
  /** Null if the strategy has no formula. */
  readonly messagesPerSecond: number | null;
}

type Row = SimulatedRow | CalculatedRow;

/** The answer for one number of instances. */
export interface Overview {
  readonly instances: number;
  readonly verdict: string;
  readonly rows: readonly Row[];
}

interface OverviewOptions {
  readonly sharings: readonly SharingName[];
  readonly intervalMs: number;
  /** The means of both scenarios. A strategy that is missing here is calculated. */
  readonly means: readonly Result[];
}

const UNKNOWN = '–';
const STORE_NAMES = { redis: 'Redis', etcd: 'etcd', peers: undefined };
const HEAD = [
  ['', 'decision', 'too many', 'too many', '', 'grows to', ''],
  ['', 'time (p99)', 'steady', 'flood', 'messages/s', '(instances)', 'you run'],
];

/** Returns the answer for a fleet, with the strategies in the order of our preference. */
export function overviewOf(instances: number, options: OverviewOptions): Overview {
  const { intervalMs, means } = options;
  const sharings: SharingName[] =
    instances === 1 ? ['local'] : options.sharings.toSorted(byPreference);
  const rows = sharings.map((sharing): Row => {
    const own = means.filter(({ run }) => run.instances === instances && run.sharing === sharing);
    const steady = own.find(({ run }) => run.scenario === STEADY_SCENARIO);
    const flood = own.find(({ run }) => run.scenario === FLOOD_SCENARIO);
    if (steady && flood) return { source: 'simulated', sharing, steady, flood };

    const messagesPerSecond = calculateMessages(sharing, instances, intervalMs);
    return { source: 'calculated', sharing, messagesPerSecond };
  });
  const verdict = verdictOf(worstCasesOf(rows)) ?? verdictBySize(instances);
  return { instances, verdict, rows };
}

/**
 * Returns the steady results of the simulated rows, but with the excess of the flood where that is
 * larger. Advice that rests on them does not take the best case of a strategy for the rule.
 */
export function worstCasesOf(rows: readonly Row[]): Result[] {
  return rows
    .filter((row) => row.source === 'simulated')
    .map(({ steady, flood }) => {
      const measures: Measures = {
        ...steady.measures,
        excess: Math.max(steady.measures.excess, flood.measures.excess),
        fallbacks: Math.max(steady.measures.fallbacks, flood.measures.fallbacks),
      };
      return { run: steady.run, measures };
    });
}

/** Returns the verdict, the table, and the notes on its rows. */
export function formatOverview(overview: Overview): string {
  const { instances, verdict, rows } = overview;
  if (instances === 1) return `${verdict}\n`;

  const lines = [...HEAD, ...rows.flatMap((row) => [cellsOf(row), ...rangeLinesOf(row)])];
  const widthOf = (column: number) => Math.max(...lines.map((it) => it[column]?.length ?? 0));
  const table = lines.map((cells) =>
    cells
      .map((cell, i) => (i === 0 ? cell.padEnd(widthOf(i)) : cell.padStart(widthOf(i))))
      .join('   ')
      .trimEnd(),
  );
  const notes = [`${showWhole(instances)} instances.`, ...notesOn(overview)].join(' ');
  return `${verdict}\n\n${table.join('\n')}\n\n${notes}\n`;
}

/** Returns sentences that explain the rows that are calculated or time out. */
export function notesOn({ instances, rows }: Overview): string[] {
  const notes = [];
  if (!canSimulate(instances)) {
    notes.push('Calculated, not simulated.');
    if (instances > 1) notes.push('With Redis, a decision takes at most one call and its reply.');
  } else if (rows.some(({ source }) => source === 'calculated')) {
    notes.push('A strategy that is too small for this fleet is simulated only with --scenario.');
  }
  if (worstCasesOf(rows).some(timesOut)) {
    notes.push('If a strategy times out, raise redis.timeout or peers.timeout.');
  }
  return notes;
}

/** Returns the calculated rows as they appear in the file of `--json`. */
export function calculatedRecordsOf({ instances, verdict, rows }: Overview): object[] {
  return rows
    .filter((row) => row.source === 'calculated')
    .map((row) => {
      const maxInstances = FLEET_SIZES[row.sharing]?.maxInstances ?? null;
      return { ...row, instances, maxInstances, advice: verdict };
    });
}

function cellsOf(row: Row): string[] {
  const { sharing } = row;
  const stores = SHARINGS[sharing].needs.flatMap((need) => STORE_NAMES[need] ?? []);
  const size = showMaxInstances(sharing) + (isSizeExtrapolated(sharing) ? ' (extrapolated)' : '');
  return [sharing, ...measuresOf(row), size, stores.join(', ') || UNKNOWN];
}

/** Returns a line with the lowest and the highest excess of the runs, or no line if they agree. */
function rangeLinesOf(row: Row): string[][] {
  if (row.source === 'calculated' || timesOut(row.steady) || timesOut(row.flood)) return [];

  const ranges = [row.steady, row.flood].map(({ measures, samples = [measures] }) =>
    showRange(samples.map(({ excess }) => excess)),
  );
  return ranges.every((range) => range === '') ? [] : [['  range', '', ...ranges]];
}

function measuresOf(row: Row): string[] {
  if (row.source === 'calculated') {
    const { messagesPerSecond: messages } = row;
    const cell = messages === null ? UNKNOWN : `${showWhole(messages)} (calculated)`;
    return [UNKNOWN, UNKNOWN, UNKNOWN, cell];
  }

  const { steady, flood } = row;
  if (timesOut(steady) || timesOut(flood)) return ['times out', UNKNOWN, UNKNOWN, UNKNOWN];
  return [
    showMs(steady.measures.p99Ms),
    showPart(steady.measures.excess),
    showPart(flood.measures.excess),
    showWhole(steady.measures.messagesPerSecond),
  ];
}
