/**
 * Draws the README's chart of the sharing strategies: the decision time against the excess in a
 * fast flood. The chart is narrow, so that a phone shows its text at almost its full size.
 */
import * as Plot from '@observablehq/plot';
import { drawImage, drawText, move, render } from '../../lab/svg.ts';
import { STRATEGY_COLORS } from '../../strategy-colors.ts';
import { median } from '../results.ts';
import type { Sharing, SharingSample } from './sharing-results.ts';
import {
  decisionTimesOf,
  excessesOf,
  INSTANCES,
  mean,
  roundsOf,
  SHARINGS,
} from './sharing-results.ts';
import { showExcess, showLatencies } from './tables.ts';

/** The results of one strategy. */
interface Point {
  readonly sharing: Sharing;
  /** The median decision time of each round, in milliseconds. */
  readonly times: readonly number[];
  /** The excess of each fast flood, in percent of the limit. */
  readonly excesses: readonly number[];
}

const HEADING = 'The fastest strategies are not exact';
const NOTES = [
  `Measured on ${INSTANCES} instances. Lines show the range.`,
  'An excess of 100% is twice the limit.',
];

// All sizes are in pixels.
const WIDTH = 360;
const MARGIN = 14;
const LINE_HEIGHT = 17;
const PLOT = { height: 320, marginTop: 30, marginRight: 20, marginBottom: 44, marginLeft: 60 };

/**
 * Strategies with similar results would hide each other, so `dx` moves a dot and its lines aside.
 * `label` is the position of the name relative to the dot.
 */
const PLACEMENTS: Readonly<Record<Sharing, { dx: number; label: Plot.TextOptions }>> = {
  redis: { dx: 0, label: { dy: -15 } },
  'random-leaders': { dx: 0, label: { dx: -12, dy: 15 } },
  leader: { dx: 0, label: { dy: -15 } },
  mesh: { dx: -3, label: { dx: 14, textAnchor: 'start' } },
  gossip: { dx: 3, label: { dx: 14, textAnchor: 'start' } },
};

/** Returns the text of the SVG file. */
export function drawChart(samples: readonly SharingSample[]): string {
  const plot = render({
    width: WIDTH,
    ...PLOT,
    x: {
      label: 'Median decision time, ms',
      labelAnchor: 'center',
      labelArrow: false,
      labelOffset: 36,
      zero: true,
      nice: true,
      ticks: 4,
      insetLeft: 8,
    },
    y: {
      label: null,
      grid: true,
      zero: true,
      nice: true,
      ticks: 5,
      insetBottom: 26,
      tickFormat: (percent) => `${percent}%`,
    },
    marks: pointsOf(samples).flatMap(marksOf),
  });
  const plotTop = 2 * LINE_HEIGHT;
  const notesTop = plotTop + PLOT.height + LINE_HEIGHT;
  return drawImage(describeChart(samples), WIDTH, notesTop + NOTES.length * LINE_HEIGHT, [
    drawText(HEADING, 'heading', MARGIN, MARGIN + LINE_HEIGHT / 2),
    drawText('Excess in a fast flood', 'metric', MARGIN, plotTop + MARGIN),
    move(0, plotTop, plot),
    ...NOTES.map((note, line) => drawText(note, 'note', MARGIN, notesTop + line * LINE_HEIGHT)),
  ]);
}

/** Returns the text alternative of the chart, with all its numbers. */
export function describeChart(samples: readonly SharingSample[]): string {
  const results = pointsOf(samples).map(({ sharing, times, excesses }) => {
    return `${sharing}: ${showLatencies(times, ' ms')} and ${showExcess(excesses)}.`;
  });
  return `${HEADING}. Median decision time and excess in a fast flood. ${results.join(' ')}`;
}

function pointsOf(samples: readonly SharingSample[]): Point[] {
  return SHARINGS.map((sharing) => {
    const rounds = roundsOf(samples, sharing);
    return { sharing, times: decisionTimesOf(rounds), excesses: excessesOf(rounds, 'fast') };
  });
}

/** Returns the dot of a strategy, a line for each of its two ranges, and its name. */
function marksOf({ sharing, times, excesses }: Point): Plot.Markish[] {
  const { dx, label } = PLACEMENTS[sharing];
  const color = STRATEGY_COLORS[sharing];
  const line = { stroke: color, strokeWidth: 2, dx };
  const [x, y] = [median(times), mean(excesses)];
  return [
    Plot.ruleY([y], { x1: Math.min(...times), x2: Math.max(...times), ...line }),
    Plot.ruleX([x], { y1: Math.min(...excesses), y2: Math.max(...excesses), ...line }),
    Plot.dot([[x, y]], { fill: color, r: 5, dx }),
    Plot.text([[x, y]], { text: () => sharing, fill: color, fontWeight: 600, ...label }),
  ];
}
