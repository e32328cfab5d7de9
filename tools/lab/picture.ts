/** Turns the results of the lab into a picture that can be read without the table. */
import assert from 'node:assert/strict';
import { showCount, showPart, showWhole } from '../../src/replay/numbers.ts';
import { drawBarChart } from './bar-chart.ts';
import { adviceOf, timesOut } from './conclusion.ts';
import { formatPlot } from './plot.ts';
import type { Measures } from './simulate.ts';
import { isUndisturbed } from './table.ts';
import type { Result } from './threads.ts';

interface Measure {
  readonly title: string;
  readonly barOf: (measures: Measures) => { value: number; label: string };
}

const MEASURES: readonly Measure[] = [
  {
    title: 'Latency added to an allowed request, p99',
    barOf: ({ p99Ms }) => {
      if (p99Ms === null) return { value: 0, label: 'none allowed' };
      return { value: p99Ms, label: `${showCount(p99Ms)} ms` };
    },
  },
  {
    title: 'Messages per second, all instances',
    barOf: ({ messagesPerSecond: value }) => ({ value, label: showWhole(value) }),
  },
  {
    title: 'Largest excess, % of the limit',
    barOf: ({ excess: value }) => ({ value, label: showPart(value) }),
  },
  {
    title: 'False denials, % of the requests',
    barOf: ({ falseDenials: value }) => ({ value, label: showPart(value) }),
  },
];

/** A picture in a design document is read without our pages. */
const TERMS =
  'Excess: allowed above the limit. False denials: denied, although an exact limiter would allow.';

/**
 * Returns an SVG image: bars and advice for one number of instances, or lines for several. It
 * leaves out `local`, whose excess would flatten all other values.
 *
 * @param notes sentences that describe the simulation
 */
export function drawPicture(rows: readonly Result[], notes: readonly string[]): string {
  const shared = rows.filter(({ run }) => run.sharing !== 'local');
  const [first] = shared;
  assert(first !== undefined, 'a picture needs a strategy that shares counts');
  const { instances, interval, scenario } = first.run;
  if (shared.some(({ run }) => run.instances !== instances)) return formatPlot(shared, notes);

  const conditions = [
    isUndisturbed(first.run) && 'Nothing fails.',
    `Mesh and gossip send every ${interval}.`,
    scenario === 'double' && 'One client with a large limit is their best case.',
  ].filter((condition) => condition !== false);
  return drawBarChart({
    title: `Cost of sharing a rate limit between ${instances} instances (lower is better)`,
    assumptions: [...notes, conditions.join(' '), TERMS],
    panels: MEASURES.map(({ title, barOf }) => ({
      title,
      bars: shared.map((row) => ({
        name: row.run.sharing,
        ...(timesOut(row) ? { value: 0, label: 'times out' } : barOf(row.measures)),
      })),
    })),
    advice: adviceOf(shared).map((sentences) => sentences.join(' ')),
  });
}
