/**
 * Draws the README's picture of the comparison: three bar charts, with one configuration of each
 * product. The charts are stacked, so that a phone shows their text at almost its full size.
 */
import { drawImage, drawText, move } from '../../lab/svg.ts';
import type { FleetResult, LimitsRun } from './counts.ts';
import { FLEETS, LIMIT } from './fleets.ts';
import { formatRange, resultsOf } from './tables.ts';

interface Product {
  readonly name: string;
  readonly fleet: { readonly title: string };
}

interface Chart {
  readonly heading: string;
  /** What the bars count. */
  readonly metric: string;
  readonly ideal: number;
  readonly products: readonly Product[];
  readonly count: (result: FleetResult) => number;
  /** The lines below the bars, which explain the results of the other proxies. */
  readonly notes: readonly string[];
}

interface Bar {
  readonly name: string;
  /** The highest count of all runs. */
  readonly value: number;
  /** The count, or a range if the runs differ. */
  readonly label: string;
}

const WITH_REDIS: readonly Product[] = [
  { name: 'Sluice', fleet: FLEETS.sluice },
  { name: 'Envoy', fleet: FLEETS.envoyLocal },
  { name: 'Traefik', fleet: FLEETS.traefik },
];
/** nginx has no Redis in this comparison, so the charts of a failover leave it out. */
const NGINX: Product = { name: 'nginx', fleet: FLEETS.nginxDivided };

const CHARTS: readonly Chart[] = [
  {
    heading: 'A flood while Redis is healthy',
    metric: 'Requests allowed in its busiest 60 seconds',
    ideal: LIMIT,
    products: [...WITH_REDIS, NGINX],
    count: ({ healthy }) => healthy.floodBusiestMinute,
    notes: [
      'Fixed windows and buckets allow this by design.',
      'Over time, all four allow about 100 per minute.',
    ],
  },
  {
    heading: 'A flood during a Redis failover',
    metric: 'Requests allowed, out of 800',
    ideal: LIMIT,
    products: WITH_REDIS,
    count: ({ failover }) => failover.newFloodAllowed,
    notes: [
      'Envoy falls back to a bucket in each instance.',
      'Traefik fails closed while the primary is down.',
    ],
  },
  {
    heading: 'An honest client in that failover',
    metric: 'Failed requests, out of 95 on one connection',
    ideal: 0,
    products: WITH_REDIS,
    count: ({ failover }) => failover.nearLimitFailed,
    notes: ['Failing closed also rejects honest requests.'],
  },
];

// All sizes are in pixels.
const WIDTH = 360;
const MARGIN = 14;
const LINE_HEIGHT = 17;
const ROW_HEIGHT = 20;
const BAR = { left: 72, maxLength: 230, height: 14 };
/** From the baseline of a line of text to the bottom of a bar in that line. */
const DESCENT = 2;
/** Between a bar and its label, and between the parts of a chart. */
const GAP = 6;

/** These colors have enough contrast on the light and on the dark background. */
const COLORS = { sluice: '#2f81f7', other: '#8c959f' };

/** Returns the text of the SVG file. */
export function drawPicture(runs: readonly LimitsRun[]): string {
  const elements: string[] = [];
  let top = MARGIN / 2;
  for (const chart of CHARTS) {
    const { content, height } = drawChart(chart, barsOf(chart, runs));
    elements.push(move(0, top, content));
    top += height + ROW_HEIGHT;
  }
  return drawImage(describePicture(runs), WIDTH, top, elements);
}

/** Returns the text alternative of the picture, with all its numbers and notes. */
export function describePicture(runs: readonly LimitsRun[]): string {
  const descriptions = CHARTS.map((chart) => {
    const { heading, metric, ideal, notes } = chart;
    const counts = barsOf(chart, runs).map(({ name, label }) => `${name} ${label}`);
    return `${heading}. ${metric}: ${counts.join(', ')}. The ideal is ${ideal}. ${notes.join(' ')}`;
  });
  return `Three bar charts. ${descriptions.join(' ')}`;
}

function barsOf({ products, count }: Chart, runs: readonly LimitsRun[]): Bar[] {
  return products.map(({ name, fleet }) => {
    const counts = resultsOf(runs, fleet.title).map(count);
    return { name, value: Math.max(...counts), label: formatRange(counts, 0) };
  });
}

function drawChart(chart: Chart, bars: readonly Bar[]): { content: string; height: number } {
  const { heading, metric, ideal, notes } = chart;
  // The scale includes 1, so that it is defined if all counts are 0.
  const longest = Math.max(1, ideal, ...bars.map(({ value }) => value));
  const lengthOf = (value: number) => Math.round((value / longest) * BAR.maxLength);

  const idealX = BAR.left + lengthOf(ideal);
  const idealY = 3 * LINE_HEIGHT + GAP;
  const lastRowY = idealY + bars.length * ROW_HEIGHT;
  const notesY = lastRowY + GAP;
  const elements = [
    drawText(heading, 'heading', MARGIN, LINE_HEIGHT),
    drawText(metric, 'metric', MARGIN, 2 * LINE_HEIGHT + DESCENT),
    ...bars.map((bar, row) => {
      return move(0, idealY + (row + 1) * ROW_HEIGHT, drawBar(bar, lengthOf(bar.value), idealX));
    }),
    drawText(`ideal: ${ideal}`, 'note', idealX + GAP, idealY),
    `<path d="M${idealX},${idealY - LINE_HEIGHT / 2} V${notesY}" ` +
      'stroke="currentColor" stroke-width="1.5" stroke-dasharray="4 2"/>',
    ...notes.map((note, line) => drawText(note, 'note', MARGIN, notesY + (line + 1) * LINE_HEIGHT)),
  ];
  return { content: elements.join('\n'), height: notesY + notes.length * LINE_HEIGHT };
}

/** Draws a bar with its name and its label, on the baseline 0. */
function drawBar({ name, label }: Bar, length: number, idealX: number): string {
  const color = name === 'Sluice' ? COLORS.sluice : COLORS.other;
  // The line of the ideal must not cross the label of a shorter bar.
  const labelX = Math.max(BAR.left + length, idealX) + GAP;
  return [
    drawText(name, 'name', MARGIN, 0),
    `<rect x="${BAR.left}" y="${DESCENT - BAR.height}" ` +
      `width="${length}" height="${BAR.height}" fill="${color}"/>`,
    drawText(label, 'value', labelX, 0),
  ].join('');
}
