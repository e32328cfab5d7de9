/** Turns the results of the lab into a picture that can be read without the table. */
import assert from 'node:assert/strict';
import { plural } from '../../src/base/text/plural.ts';
import { FLEET_SIZES } from '../../src/base/vocabulary/fleet-sizes.ts';
import { showCount, showPart, showWhole } from '../../src/extensions/replay/numbers.ts';
import { drawBarChart } from './bar-chart.ts';
import { adviceOf, timesOut } from './conclusion.ts';
import type { Overview } from './overview.ts';
import { notesOn, worstCasesOf } from './overview.ts';
import { formatPlot } from './plot.ts';
import type { Measures } from './simulate.ts';
import { isUndisturbed } from './table.ts';
import type { Result } from './threads.ts';

interface Measure {
  readonly title: string;
  readonly barOf: (measures: Measures) => { value: number; label: string };
}

const DECISION_TIME: Measure = {
  title: 'Decision time of an allowed request, p99',
  barOf: ({ p99Ms }) => {
    if (p99Ms === null) return { value: 0, label: 'none allowed' };
    return { value: p99Ms, label: `${showCount(p99Ms)} ms` };
  },
};
const MESSAGES: Measure = {
  title: 'Messages per second, all instances',
  barOf: ({ messagesPerSecond: value }) => ({ value, label: showWhole(value) }),
};
const EXCESS: Measure = {
  title: 'Largest excess, % of the limit',
  barOf: ({ excess: value }) => ({ value, label: showPart(value) }),
};
const FALSE_DENIALS: Measure = {
  title: 'False denials, % of the requests',
  barOf: ({ falseDenials: value }) => ({ value, label: showPart(value) }),
};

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
  const { instances, interval, scenario, rate } = first.run;
  if (shared.some(({ run }) => run.instances !== instances)) return formatPlot(shared, notes);

  const conditions = [
    isUndisturbed(first.run) && 'Nothing fails.',
    `Mesh and gossip send every ${interval}.`,
    scenario === 'double' &&
      rate === undefined &&
      'One client with a large limit is their best case.',
  ].filter((condition) => condition !== false);
  return drawBarChart({
    title: `Cost of sharing a rate limit between ${instances} instances (lower is better)`,
    assumptions: [...notes, conditions.join(' '), TERMS],
    panels: [DECISION_TIME, MESSAGES, EXCESS, FALSE_DENIALS].map((measure) => ({
      title: measure.title,
      bars: shared.map((row) => barOf(measure, row)),
    })),
    advice: adviceOf(shared).map((sentences) => sentences.join(' ')),
  });
}

/**
 * Returns an SVG image of steady traffic and a flood: bars for one fleet, or lines for several.
 * If a fleet was not simulated, the image compares only messages and recommended sizes.
 */
export function drawOverviews(overviews: readonly Overview[], notes: readonly string[]): string {
  const [first] = overviews;
  assert(first !== undefined, 'a picture needs a fleet');
  if (overviews.some((it) => simulatedRowsOf(it).length === 0)) return drawSizes(overviews, notes);

  const rows = overviews.flatMap(simulatedRowsOf);
  const steady = rows.map((row) => row.steady);
  if (overviews.length > 1) {
    const sizeNote =
      'No line goes beyond the recommended size of its strategy. Only one panel shows the flood.';
    return formatPlot(
      steady,
      [...notes, sizeNote],
      rows.map(({ flood }) => flood),
    );
  }

  const steadyBars = (measure: Measure) => steady.map((row) => barOf(measure, row));
  const excessBars = rows.flatMap((row) => [
    { ...barOf(EXCESS, row.steady), detail: 'steady' },
    { ...barOf(EXCESS, row.flood), detail: 'flood' },
  ]);
  return drawBarChart({
    title: first.verdict,
    assumptions: [
      [
        `Cost of sharing a limit between ${first.instances} instances (lower is better).`,
        ...notesOn(first),
      ].join(' '),
      ...notes,
      'Nothing fails. Only the excess includes the flood.',
      TERMS,
    ],
    panels: [
      { title: DECISION_TIME.title, bars: steadyBars(DECISION_TIME) },
      { title: MESSAGES.title, bars: messageBarsOf(first) },
      { title: EXCESS.title, bars: excessBars },
      { title: FALSE_DENIALS.title, bars: steadyBars(FALSE_DENIALS) },
    ],
    advice: adviceOf(worstCasesOf(rows)).map((sentences) => sentences.join(' ')),
  });
}

/** Draws the messages of each fleet next to the recommended sizes. */
function drawSizes(overviews: readonly Overview[], notes: readonly string[]): string {
  const sizeBars = Object.entries(FLEET_SIZES).map(([name, { maxInstances: value }]) => {
    return { name, value, label: showWhole(value) };
  });
  const messagePanels = overviews.map((overview) => ({
    title: `Messages per second, ${showFleet(overview)}`,
    bars: messageBarsOf(overview),
  }));
  const [only] = overviews.length === 1 ? overviews : [];
  return drawBarChart({
    title: only?.verdict ?? 'Messages and recommended sizes of the sharing strategies',
    assumptions: [
      ...overviews.map((it) => {
        const verdict = only === undefined ? [it.verdict] : [];
        return [`${showFleet(it)}.`, ...verdict, ...notesOn(it)].join(' ');
      }),
      ...notes,
    ],
    panels: [
      ...messagePanels.filter(({ bars }) => bars.length > 0),
      { title: 'Recommended up to, instances', bars: sizeBars },
    ],
    advice: [],
  });
}

function showFleet({ instances }: Overview): string {
  return plural(showWhole(instances), 'instance');
}

function simulatedRowsOf({ rows }: Overview) {
  return rows.filter((row) => row.source === 'simulated').filter((row) => row.sharing !== 'local');
}

function messageBarsOf({ rows }: Overview) {
  return rows.flatMap((row) => {
    if (row.source === 'simulated') return barOf(MESSAGES, row.steady);

    const { sharing: name, messagesPerSecond: value } = row;
    return value === null ? [] : { name, value, label: `${showWhole(value)} (calculated)` };
  });
}

function barOf(measure: Measure, row: Result) {
  const bar = timesOut(row) ? { value: 0, label: 'times out' } : measure.barOf(row.measures);
  return { name: row.run.sharing, ...bar };
}
