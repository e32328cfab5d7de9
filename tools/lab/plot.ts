/** Draws decision time, messages and accuracy by the number of instances, as one SVG image. */
import * as Plot from '@observablehq/plot';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { showWhole } from '../../src/extensions/replay/numbers.ts';
import { STRATEGY_COLORS } from '../strategy-colors.ts';
import type { Measures } from './simulate.ts';
import { drawImage, drawText, move, render } from './svg.ts';
import type { Result } from './threads.ts';

/** One line in each panel. Symbols and dashes differ, because lines often coincide. */
interface Series {
  readonly sharing: SharingName;
  /** The general name of this way to share counts. */
  readonly way: string;
  readonly color: string;
  readonly symbol: Plot.SymbolName;
  readonly dashes: string;
}

interface Panel {
  readonly title: string;
  readonly unit: string;
  readonly isLogarithmic: boolean;
  readonly value: (measures: Measures) => number | null;
}

/** `local` is missing: it shares nothing, and its excess would flatten all other lines. */
export const SERIES: readonly Series[] = [
  {
    sharing: 'redis',
    way: 'distributed cache',
    color: STRATEGY_COLORS.redis,
    symbol: 'circle',
    dashes: 'none',
  },
  {
    sharing: 'mesh',
    way: 'full mesh',
    color: STRATEGY_COLORS.mesh,
    symbol: 'square',
    dashes: 'none',
  },
  {
    sharing: 'gossip',
    way: 'gossip protocol',
    color: STRATEGY_COLORS.gossip,
    symbol: 'triangle',
    dashes: '7 7',
  },
  {
    sharing: 'leader',
    way: 'coordination service',
    color: STRATEGY_COLORS.leader,
    symbol: 'diamond',
    dashes: '9 9',
  },
  {
    sharing: 'random-leaders',
    way: 'leaders without a store',
    color: STRATEGY_COLORS['random-leaders'],
    symbol: 'cross',
    dashes: '3 6',
  },
];

const PANELS: readonly Panel[] = [
  {
    title: 'Decision time of an allowed request',
    unit: 'milliseconds, 99th percentile',
    isLogarithmic: false,
    value: ({ p99Ms }) => p99Ms,
  },
  {
    title: 'Messages of all instances',
    unit: 'messages per second, logarithmic',
    isLogarithmic: true,
    value: ({ messagesPerSecond }) => messagesPerSecond,
  },
  {
    title: 'Accuracy: largest excess',
    unit: '% of the limit',
    isLogarithmic: false,
    value: ({ excess }) => 100 * excess,
  },
  {
    title: 'Accuracy: false denials',
    unit: '% of the requests',
    isLogarithmic: false,
    value: ({ falseDenials }) => 100 * falseDenials,
  },
];

const FLOOD: Panel = {
  title: 'Accuracy: largest excess in a flood',
  unit: '% of the limit',
  isLogarithmic: false,
  value: ({ excess }) => 100 * excess,
};

const TITLE = 'Cost and error by the number of instances (lower is better)';

// All sizes are in pixels.
const PADDING = 20;
const LINE_HEIGHT = 18;
// Each note moves the legend and the panels down by one line.
const LEGEND = { top: 60, entryWidth: 168, sampleWidth: 16 };
const PANEL = { top: 94, width: 430, height: 300, titleHeight: 24 };
const PLOT_SIZE = { width: PANEL.width, height: PANEL.height - PANEL.titleHeight };
const COLUMNS = 2;
const WIDTH = 2 * PADDING + COLUMNS * PANEL.width;
/** The symbols of the strategies are this far apart, so that equal values stay visible. */
const SYMBOL_SPACING = 7;

/**
 * Returns the text of the SVG file.
 *
 * @param rows one for each sharing strategy and number of instances
 * @param notes lines below the title that describe the simulation
 * @param floods the results of a flood, whose excess gets a further panel
 */
export function formatPlot(
  rows: readonly Result[],
  notes: readonly string[],
  floods: readonly Result[] = [],
): string {
  const series = SERIES.filter(({ sharing }) => rows.some(({ run }) => run.sharing === sharing));
  const shown = floods.length > 0 ? [...PANELS, FLOOD] : PANELS;

  const notesHeight = notes.length * LINE_HEIGHT;
  const panels = shown.map((panel, i) => {
    const x = PADDING + (i % COLUMNS) * PANEL.width;
    const y = notesHeight + PANEL.top + Math.floor(i / COLUMNS) * PANEL.height;
    const title = drawText(panel.title, 'heading', 0, LINE_HEIGHT);
    const sorted = (panel === FLOOD ? floods : rows)
      .filter(({ run }) => series.some(({ sharing }) => sharing === run.sharing))
      .toSorted((a, b) => a.run.instances - b.run.instances);
    const plot = drawPanel(panel, series, sorted);
    return move(x, y, title + move(0, PANEL.titleHeight, plot));
  });

  const height = notesHeight + PANEL.top + Math.ceil(shown.length / COLUMNS) * PANEL.height;
  return drawImage(TITLE, WIDTH, height, [
    drawText(TITLE, 'title', PADDING, 30),
    ...notes.map((note, i) => drawText(note, 'note', PADDING, 52 + i * LINE_HEIGHT)),
    ...drawLegend(series, notesHeight + LEGEND.top),
    ...panels,
  ]);
}

function drawPanel(panel: Panel, series: readonly Series[], rows: readonly Result[]): string {
  const x = ({ run }: Result): number => run.instances;
  const y = ({ measures }: Result): number | null => panel.value(measures);

  const values = rows.map(y).filter((value) => value !== null);
  const marks = series.flatMap(({ sharing, color, symbol, dashes }, i) => {
    const points = rows.filter(({ run }) => run.sharing === sharing);
    const dx = (i - (series.length - 1) / 2) * SYMBOL_SPACING;
    return [
      Plot.line(points, { x, y, dx, stroke: color, strokeWidth: 2, strokeDasharray: dashes }),
      Plot.dot(points, { x, y, dx, fill: color, symbol, r: 4 }),
    ];
  });
  return render({
    ...PLOT_SIZE,
    marginTop: 32,
    marginRight: 30,
    marginBottom: 52,
    marginLeft: 80,
    x: {
      type: 'log',
      label: 'number of instances',
      labelAnchor: 'center',
      labelArrow: 'none',
      labelOffset: 38,
      ticks: [...new Set(rows.map(x))],
      tickFormat: 'd',
      inset: 22,
    },
    y: { ...scaleOf(panel, values), label: panel.unit, labelArrow: 'none', grid: true },
    marks,
  });
}

/** A logarithmic axis spans whole powers of ten, and a linear axis starts at 0. */
function scaleOf({ isLogarithmic }: Panel, values: readonly number[]): Plot.ScaleOptions {
  const largest = Math.max(...values);
  if (!isLogarithmic || largest <= 1) {
    return { domain: [0, largest > 0 ? largest : 1], nice: 5, ticks: 5 };
  }

  const first = Math.floor(Math.log10(Math.max(1, Math.min(...values))));
  const last = Math.floor(Math.log10(largest)) + 1;
  const ticks = Array.from({ length: last - first + 1 }, (_, i) => 10 ** (first + i));
  return { type: 'log', domain: [10 ** first, 10 ** last], ticks, tickFormat: showWhole };
}

function drawLegend(series: readonly Series[], y: number): string[] {
  return series.map((each, i) => move(PADDING + i * LEGEND.entryWidth, y, drawLegendEntry(each)));
}

function drawLegendEntry({ sharing, way, color, symbol }: Series): string {
  const size = LEGEND.sampleWidth;
  const dot = Plot.dot([sharing], { frameAnchor: 'middle', x: null, fill: color, symbol, r: 5 });
  const sample = render({ width: size, height: size, margin: 0, marks: [dot] });
  return [
    move(0, 3 - size, sample),
    drawText(sharing, 'heading', size + 6, 0),
    drawText(way, 'note', size + 6, LINE_HEIGHT),
  ].join('');
}
