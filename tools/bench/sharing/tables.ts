/** Formats the results of the benchmark of sharing strategies as tables. */
import { code, table } from '../../reference/markdown.ts';
import { median } from '../results.ts';
import type { FloodName, Sharing, SharingSample, TrafficCost } from './sharing-results.ts';
import { decisionTimesOf, excessesOf, mean, roundsOf, SHARINGS } from './sharing-results.ts';

/** A row of the detailed table: its title, and its cell for the rounds of one strategy. */
type Row = readonly [string, (rounds: readonly SharingSample[]) => string];

const DESCRIPTIONS: Readonly<Record<Sharing, string>> = {
  redis: 'asks Redis',
  'random-leaders': 'asks an instance that a hash picks',
  leader: 'asks an instance that is elected in etcd',
  mesh: 'sends its counts to all others',
  gossip: 'sends its counts to three others',
};

const BYTES_TO_KB = 0.001;
const FRACTION_TO_PERCENT = 100;

/** Formats the table of the project's README, with a row for each strategy. */
export function formatSummary(samples: readonly SharingSample[]): string {
  const header = [
    code('sharing'),
    'What each instance does',
    'Median decision time',
    'Messages per second',
    'Excess in a slow flood',
    'Excess in a fast flood',
  ];
  const rows = SHARINGS.map((sharing) => {
    const rounds = roundsOf(samples, sharing);
    return [
      code(sharing),
      DESCRIPTIONS[sharing],
      showLatencies(decisionTimesOf(rounds), ' ms'),
      showMedian(costsOf(rounds, 'messagesPerSecond')),
      showExcess(excessesOf(rounds, 'slow')),
      showExcess(excessesOf(rounds, 'fast')),
    ];
  });
  return table(header, rows);
}

/** Formats all measures of a run, with a column for each strategy. */
export function formatDetails(samples: readonly SharingSample[]): string {
  return formatRows(samples, 'measured', [
    ['median decision time, ms', (rounds) => showLatencies(decisionTimesOf(rounds))],
    ['p99 decision time, ms', (rounds) => showLatencies(costsOf(rounds, 'p99Ms'))],
    ['messages/s', (rounds) => showRange(costsOf(rounds, 'messagesPerSecond'))],
    ['kB/s', (rounds) => showRange(costsOf(rounds, 'bytesPerSecond', BYTES_TO_KB))],
    [
      'idle CPU, % of a core',
      (rounds) => showRange(costsOf(rounds, 'idleCores', FRACTION_TO_PERCENT)),
    ],
    ['CPU per request, µs', (rounds) => showRange(costsOf(rounds, 'microsPerRequest'))],
    ...floodRows('fast'),
    ...floodRows('slow'),
    ['fallbacks', (rounds) => showRange(rounds.map(({ fallbacks }) => fallbacks))],
  ]);
}

/** Formats what the simulator predicts for the same requests, with a column for each strategy. */
export function formatPredictions(samples: readonly SharingSample[]): string {
  const predictionsOf = (rounds: readonly SharingSample[]) =>
    rounds.flatMap(({ simulated }) => simulated ?? []);
  const excessRow = (name: FloodName): Row => [
    `${name} flood: excess`,
    (rounds) => {
      const excess = mean(predictionsOf(rounds).map((each) => each.excess[name]));
      return showExcess([FRACTION_TO_PERCENT * excess]);
    },
  ];
  return formatRows(samples, 'simulated', [
    [
      'messages/s',
      (rounds) => showMedian(predictionsOf(rounds).map((each) => each.messagesPerSecond)),
    ],
    [
      'kB/s',
      (rounds) => {
        const bytes = predictionsOf(rounds).flatMap((each) => each.bytesPerSecond ?? []);
        return showMedian(bytes.map((value) => value * BYTES_TO_KB));
      },
    ],
    excessRow('fast'),
    excessRow('slow'),
  ]);
}

function formatRows(samples: readonly SharingSample[], title: string, rows: Row[]): string {
  const cells = rows.map(([name, cellOf]) => [
    name,
    ...SHARINGS.map((sharing) => cellOf(roundsOf(samples, sharing))),
  ]);
  return table([title, ...SHARINGS.map(code)], cells);
}

function floodRows(name: FloodName): Row[] {
  const floodsOf = (rounds: readonly SharingSample[]) =>
    rounds.flatMap(({ floods }) => floods[name]);
  return [
    [`${name} flood: excess`, (rounds) => showExcess(excessesOf(rounds, name))],
    [
      `${name} flood: requests sent/s`,
      (rounds) => showRange(floodsOf(rounds).map(({ sentPerSecond }) => sentPerSecond)),
    ],
    [
      `${name} flood: longest lag of the generator, ms`,
      (rounds) => showRange(floodsOf(rounds).map(({ maxLagMs }) => maxLagMs)),
    ],
  ];
}

/** Returns one cost of each round, multiplied by a factor that converts its unit. */
function costsOf(rounds: readonly SharingSample[], name: keyof TrafficCost, factor = 1): number[] {
  return rounds.map(({ traffic }) => traffic[name] * factor);
}

/** Formats the median with two significant digits, or a dash if there are no values. */
function showMedian(values: readonly number[]): string {
  if (values.length === 0) return '–';
  return median(values).toLocaleString('en-US', { maximumSignificantDigits: 2 });
}

/** Formats the median with its unit, and the range if the rounds differ: `12 ms (11–14)`. */
function showRange(values: readonly number[], unit = '', show = showMedian): string {
  const lowest = show([Math.min(...values)]);
  const highest = show([Math.max(...values)]);
  return show(values) + unit + (lowest === highest ? '' : ` (${lowest}–${highest})`);
}

/** Formats the mean of percentages, and their range if the floods differ: `20% (0–59)`. */
export function showExcess(percentages: readonly number[]): string {
  return showRange(percentages, '%', (values) => String(Math.round(mean(values))));
}

/**
 * Formats quantiles in milliseconds like {@link showRange}, but only as precisely as the buckets of
 * their histogram allow: with one significant digit, or with the upper bound of a wide bucket.
 */
export function showLatencies(values: readonly number[], unit = ''): string {
  // If the median has no certain digit, all rounds get one bound, in tenths of a millisecond.
  if (wideBoundOf(median(values)) !== undefined) {
    return `below ${Math.ceil(Math.max(...values) * 10) / 10}${unit}`;
  }

  return showRange(values, unit, (rounds) => {
    const ms = median(rounds);
    const bound = wideBoundOf(ms);
    if (bound !== undefined) return `below ${bound}`;
    return ms.toLocaleString('en-US', { maximumSignificantDigits: 1 });
  });
}

/** Up to 0.2 ms, neighboring bounds differ by up to a factor of 2.5, so no digit is certain. */
function wideBoundOf(ms: number): number | undefined {
  return [0.1, 0.2].find((bound) => ms <= bound);
}
