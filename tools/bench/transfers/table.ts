/** Formats the results as Markdown. */
import { median } from '../results.ts';
import type { Sample } from './measure.ts';
import type { Scenario } from './scenarios.ts';
import { titleOf } from './scenarios.ts';

/** The samples of each contestant in one scenario, one for each round. */
export interface Row {
  readonly scenario: Scenario;
  readonly samples: Readonly<Record<string, Sample[]>>;
}

const LEGEND =
  'Waits are the median (and the maximum) in milliseconds of the CPU time of the proxy, on an ' +
  'open / on a new connection. "≥" marks a lower bound, because visits timed out. Throughput is ' +
  'in MB per second of CPU time, followed by the share of a core that the proxy used.';

function formatNumber(value: number): string {
  if (Number.isNaN(value)) return '–';
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 10 ? 1 : 0 });
}

function formatWait(samples: readonly Sample[], connection: 'open' | 'new'): string {
  const waits = samples.map((sample) => sample[connection]);
  const bound = waits.some(({ timeouts }) => timeouts > 0) ? '≥ ' : '';
  const typical = formatNumber(median(waits.map(({ medianMs }) => medianMs)));
  return `${bound}${typical} (${formatNumber(median(waits.map(({ maxMs }) => maxMs)))})`;
}

/** Returns the waits of the visitor, and the failures of all rounds if there were any. */
export function formatWaits(samples: readonly Sample[]): string {
  const waits = samples.flatMap((sample) => [sample.open, sample.new]);
  const visits = waits.reduce((sum, each) => sum + each.visits, 0);
  const failures = waits.reduce((sum, each) => sum + each.failures, 0);
  const note = failures > 0 ? `, ${failures} of ${visits} failed` : '';
  return `${formatWait(samples, 'open')} / ${formatWait(samples, 'new')}${note}`;
}

/** Returns the throughput, the share of a core, and the stalled transfers if there were any. */
export function formatThroughput(samples: readonly Sample[]): string {
  const megabytes = formatNumber(median(samples.map((each) => each.mbPerCpuSecond)));
  const percent = Math.round(median(samples.map((each) => each.corePercent)));
  const stalled = Math.ceil(median(samples.map((each) => each.stalledTransfers)));
  return `${megabytes} (${percent}%)${stalled > 0 ? `, ${stalled} stalled` : ''}`;
}

/** Returns a table with the medians of all rounds, and its legend. */
export function formatTable(names: readonly string[], rows: readonly Row[]): string {
  const columns = [
    ...names.map((name) => ({ name, title: `wait: ${name}`, format: formatWaits })),
    ...names.map((name) => ({ name, title: `throughput: ${name}`, format: formatThroughput })),
  ];
  const lines = [
    ['load', ...columns.map(({ title }) => title)],
    ['---', ...columns.map(() => '---:')],
    ...rows.map(({ scenario, samples }) => [
      titleOf(scenario),
      ...columns.map(({ name, format }) => (samples[name]?.length ? format(samples[name]) : '–')),
    ]),
  ];
  return `${lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}\n\n${LEGEND}`;
}
