/** Formats runs as Markdown. A cell shows a range if the runs differ. */
import { table } from '../../reference/markdown.ts';
import type { FleetResult, LimitsRun } from './counts.ts';
import { resultOf } from './counts.ts';
import type { Fleet } from './fleets.ts';
import { FLEETS } from './fleets.ts';
import type { OutageName } from './schedule.ts';

type Count = (result: FleetResult) => number;

/** One figure, which a table shows for each fleet. */
interface Figure {
  readonly title: string;
  readonly ideal: string;
  /** Formats the results of one fleet in all runs. */
  readonly format: (results: readonly FleetResult[]) => string;
}

const TITLES = Object.values(FLEETS).map(({ title }) => title);
const TITLES_WITH_REDIS = Object.values<Fleet>(FLEETS)
  .filter(({ ignoresRedis }) => !ignoresRedis)
  .map(({ title }) => title);

const HEALTHY: readonly Figure[] = [
  {
    title: 'flood: most allowed in any 60 s',
    ideal: '100',
    format: range(({ healthy }) => healthy.floodBusiestMinute),
  },
  {
    title: 'flood: allowed in its last 60 s',
    ideal: '100',
    format: range(({ healthy }) => healthy.floodLastMinute),
  },
  {
    title: 'burst on one instance: failed, of 60',
    ideal: '0',
    format: range(({ healthy }) => healthy.burstFailed),
  },
  {
    title: 'two batches, 60 s apart: failed, of 200',
    ideal: '0',
    format: range(({ healthy }) => healthy.batchFailed),
  },
];

const RESTART: readonly Figure[] = [
  {
    title: 'returning flood: allowed, of 290',
    ideal: '100',
    format: range(({ restart }) => restart.floodAllowed),
  },
  {
    title: 'job: failed, of the 60 after the restart',
    ideal: '0',
    format: failures(
      ({ restart }) => restart.jobFailed,
      ({ restart }) => restart.jobErrors,
    ),
  },
];

function figuresOf(outage: OutageName): Figure[] {
  const failuresOf = (client: 'steady' | 'nearLimit' | 'burst') =>
    failures(
      (result) => result[outage][`${client}Failed`],
      (result) => result[outage][`${client}Errors`],
    );
  const newFlood = range((result) => result[outage].newFloodAllowed);
  const inOutage = range((result) => result[outage].newFloodAllowedInOutage);
  return [
    {
      title: 'earlier flood: allowed, of 700',
      ideal: '100',
      format: range((result) => result[outage].floodAllowed),
    },
    {
      title: 'new flood: allowed, of 800 (of the 400 in the outage)',
      ideal: '100',
      format: (results) => `${newFlood(results)} (${inOutage(results)})`,
    },
    {
      title: 'burst on one instance: failed, of 60',
      ideal: '0',
      format: failuresOf('burst'),
    },
    {
      title: 'one connection at 95%: failed, of 95',
      ideal: '0',
      format: failuresOf('nearLimit'),
    },
    { title: 'steady clients: failed, of 175', ideal: '0', format: failuresOf('steady') },
    {
      title: 'steady clients: longest wait, s',
      ideal: '0',
      format: range((result) => result.longestWaitMs[outage] / 1_000, 1),
    },
  ];
}

/** Returns a table of the fleets for each situation, and the conditions of the runs. */
export function formatComparison(runs: readonly LimitsRun[]): string {
  const versions = new Set(runs.flatMap((run) => run.versions));
  const machines = new Set(runs.map((run) => run.machine));
  return [
    formatPhase('Redis is healthy', HEALTHY, runs),
    formatPhase(
      'A Cluster primary crashes, and its replica takes over',
      figuresOf('failover'),
      runs,
    ),
    formatPhase('The only Redis crashes, and returns empty after 10 s', figuresOf('crash'), runs),
    formatPhase('After that empty restart', RESTART, runs, TITLES_WITH_REDIS),
    formatPhase('The only Redis hangs for 10 s', figuresOf('hang'), runs),
    `${describeTakeovers(runs)} ${describeUndecided(runs)} ` +
      `Versions: ${[...versions].join(', ')}. Machine: ${[...machines].join('; ')}.`,
  ].join('\n\n');
}

function formatPhase(
  name: string,
  figures: readonly Figure[],
  runs: readonly LimitsRun[],
  titles = TITLES,
): string {
  const header = [name, ...figures.map(({ title }) => title)];
  const ideals = ['*ideal*', ...figures.map(({ ideal }) => `*${ideal}*`)];
  const rows = titles.map((title) => {
    const results = resultsOf(runs, title);
    return [title, ...figures.map(({ format }) => format(results))];
  });
  return table(header, [ideals, ...rows]);
}

function describeTakeovers(runs: readonly LimitsRun[]): string {
  const seconds = runs.flatMap(({ takeoversMs }) => takeoversMs.map((ms) => ms / 1_000));
  return `The replicas took over after ${formatRange(seconds, 1)} seconds.`;
}

function describeUndecided(runs: readonly LimitsRun[]): string {
  const affected = TITLES.flatMap((title) => {
    const count = range((result) => result.undecidedWhileHealthy)(resultsOf(runs, title));
    return count === '0' ? [] : [`${count} with "${title}"`];
  });
  if (affected.length === 0) {
    return 'Before the outages, no request got an error, and Envoy never failed open.';
  }
  return (
    'Although Redis was healthy, some requests of a run failed open or closed, as they do after ' +
    `a timeout on a busy machine: ${affected.join(', ')}.`
  );
}

/** Returns the result of a fleet in each run. */
export function resultsOf(runs: readonly LimitsRun[], title: string): FleetResult[] {
  return runs.map((run) => resultOf(run, title));
}

function range(count: Count, decimals = 0): Figure['format'] {
  return (results) => formatRange(results.map(count), decimals);
}

/** Formats the least and the greatest value, or one value if they are equal. */
export function formatRange(values: readonly number[], decimals: number): string {
  const least = Math.min(...values).toFixed(decimals);
  const most = Math.max(...values).toFixed(decimals);
  return least === most ? least : `${least} to ${most}`;
}

/** Formats a number of failed requests, and says whether they got a 429 or an error. */
function failures(countFailed: Count, countErrors: Count): Figure['format'] {
  return (results) => {
    const failed = range(countFailed)(results);
    const errors = range(countErrors)(results);
    if (failed === '0') return failed;
    if (errors === '0') return `${failed} throttled`;
    return errors === failed ? `${errors} errors` : `${failed} (${errors} errors)`;
  };
}
