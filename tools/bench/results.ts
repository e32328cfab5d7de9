/** The results of a run: every sample, and the table of medians. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Sample } from './measure.ts';

/** The file to which a run writes its samples by default. */
export const LATEST_RESULTS = join(import.meta.dirname, 'results/latest.json');

/** All samples of a run, as they are written to a JSON file. */
export interface Results {
  /** The machine, and the commit that ran on it. */
  readonly machine: string;
  /** Duration of each measurement. */
  readonly seconds: number;
  readonly scenarios: readonly ScenarioResult[];
}

/** The samples of all proxies in one scenario. */
export interface ScenarioResult {
  readonly id: string;
  readonly title: string;
  /**
   * One sample per round by name of the proxy; null if it failed. The others are compared with the
   * first proxy.
   */
  readonly proxies: Readonly<Record<string, (Sample | null)[]>>;
}

/** The rounds of one proxy in one scenario, reduced to a row of the table. */
export interface Summary {
  readonly name: string;
  /** Medians over the rounds. CPU time is that of the proxy, its limiter and Redis. */
  readonly micros: number;
  /** The median latency. Published results may lack it. */
  readonly p50Ms?: number;
  readonly p99Ms: number;
  /** CPU time relative to the first proxy in the same round. */
  readonly ratio: number;
  readonly minRatio: number;
  readonly maxRatio: number;
}

/** The rows of one scenario, which all come from the same run. */
export interface Report {
  readonly id: string;
  readonly title: string;
  readonly machine: string;
  readonly rounds: number;
  readonly proxies: readonly Summary[];
}

/** Compares each proxy with the first, and leaves out proxies that failed in every round. */
export function summarize({ proxies }: ScenarioResult): Summary[] {
  const baseline = Object.values(proxies)[0] ?? [];
  return Object.entries(proxies).flatMap(([name, rounds]) => {
    const samples = rounds.filter((sample) => sample !== null);
    if (samples.length === 0) return [];
    const relative = (value: (sample: Sample) => number): number[] =>
      rounds.flatMap((sample, round) => {
        const first = baseline[round];
        return sample === null || first === null || first === undefined
          ? []
          : [value(sample) / value(first)];
      });
    const ratios = relative(totalMicros);
    return [
      {
        name,
        micros: median(samples.map(totalMicros)),
        p50Ms: median(samples.map(({ p50Ms }) => p50Ms)),
        p99Ms: median(samples.map(({ p99Ms }) => p99Ms)),
        ratio: median(ratios),
        minRatio: Math.min(...ratios),
        maxRatio: Math.max(...ratios),
      },
    ];
  });
}

/** Reduces the samples of a run to one report for each scenario. */
export function reportsOf({ machine, scenarios }: Results): Report[] {
  return scenarios.map((scenario) => ({
    id: scenario.id,
    title: scenario.title,
    machine,
    rounds: Math.max(...Object.values(scenario.proxies).map((samples) => samples.length)),
    proxies: summarize(scenario),
  }));
}

/** Returns the machines of the reports, each with a letter by which results refer to it. */
export function machineLetters(reports: readonly Report[]): Map<string, string> {
  const machines = [...new Set(reports.map(({ machine }) => machine))];
  const first = 'A'.charCodeAt(0);
  return new Map(machines.map((machine, i) => [machine, String.fromCharCode(first + i)]));
}

/** Returns a table with a row for each proxy in each scenario, and a list of the machines. */
export function formatTable(reports: readonly Report[]): string {
  const letters = machineLetters(reports);
  const hasMedians = reports.some(({ proxies }) => proxies[0]?.p50Ms !== undefined);
  const medianCell = (text: string): string[] => (hasMedians ? [text] : []);
  const rows = reports.flatMap(({ title, machine, rounds, proxies }) =>
    proxies.map(({ name, micros, ratio, minRatio, maxRatio, p50Ms, p99Ms }, i) => [
      i === 0 ? title : '',
      name,
      micros.toFixed(1),
      i === 0 ? '1' : `**${ratio.toFixed(2)}** (${minRatio.toFixed(2)} to ${maxRatio.toFixed(2)})`,
      ...medianCell(p50Ms?.toFixed(2) ?? ''),
      p99Ms.toFixed(1),
      i === 0 ? rounds : '',
      letters.get(machine),
    ]),
  );
  const head = [
    [
      '',
      'proxy',
      'CPU µs per request',
      'ratio',
      ...medianCell('median in ms'),
      'p99 in ms',
      'rounds',
      'machine',
    ],
    ['---', '---', '---:', '---', ...medianCell('---:'), '---:', '---:', '---'],
  ];

  const table = [...head, ...rows].map((cells) => `| ${cells.join(' | ')} |`);
  const legend = [...letters].map(([machine, letter]) => `- Machine ${letter}: ${machine}.`);
  return [...table, '', ...legend].join('\n');
}

/** Writes samples or reports as JSON, with four significant digits. */
export function writeResults(file: string, results: object): void {
  const rounded = (_key: string, value: unknown): unknown =>
    typeof value === 'number' ? Number(value.toPrecision(4)) : value;
  writeFileSync(file, `${JSON.stringify(results, rounded, 2)}\n`);
}

function totalMicros({ proxyMicros, redisMicros }: Sample): number {
  return proxyMicros + redisMicros;
}

/** Returns the middle value, the mean of the two in the middle, or NaN without values. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return (
    ((sorted[Math.floor(middle)] ?? Number.NaN) + (sorted[Math.ceil(middle)] ?? Number.NaN)) / 2
  );
}
