/** A chart of the recent past, drawn by uPlot, with the numbers under the pointer above it. */
import { el, setText } from './dom.js';
import { clockText, percent } from './format.js';
import uPlot from './uplot.js';

/**
 * @typedef {object} Series
 * @property {string} label its name in the legend
 * @property {'successful' | 'throttled' | 'blocked' | 'failed' | 'clients' | 'estimated' |
 *   'median' | 'p99'} color what the series means; a color of theme.css
 * @property {boolean} [isRare] whether its number is hidden while the series has only zeros
 * @property {boolean} [showsShare] whether its share of all series stands next to its number
 */
/**
 * @typedef {object} ChartOptions
 * @property {string} title for screen readers
 * @property {'stacked' | 'lines'} shape Stacked bars have the first series on top.
 * @property {readonly Series[]} series
 * @property {(value: number) => string} format
 * @property {number} minTop The scale reaches at least this value, so that noise looks small.
 * @property {TimeAxis} [axis] The default shows the time of day.
 */
/**
 * @typedef {object} TimeAxis All of its times are in seconds.
 * @property {number[]} ticks the possible distances between two ticks
 * @property {(time: number) => string} tickText
 * @property {(time: number) => string} stepText names the step under the pointer
 */
/**
 * @typedef {object} ChartData
 * @property {string} at when the newest step ended, in ISO 8601
 * @property {number} stepSeconds
 * @property {readonly (readonly (number | null)[])[]} values For each series, the values of the
 *   same steps, the oldest first. A step without a value is null, and is drawn as a gap.
 * @property {readonly number[]} [lastMinute] the figure of each series without a pointer, instead
 *   of its newest step
 * @property {{ readonly step: number, readonly name: string }} [featured] the step whose numbers
 *   are shown without a pointer, instead of the newest step
 * @property {readonly boolean[]} [marks] whether each step is shaded, the oldest first
 * @property {number} [minSteps] The axis of time has at least this many steps.
 */

/** A new chart is this long, so that its first steps are not stretched over its width. */
const MIN_SECONDS = 120;
/** @type {TimeAxis} */
const TIME_OF_DAY = {
  ticks: [60, 120, 300, 600, 900, 1_800, 3_600],
  tickText: (time) => clockText(time * 1_000, 'short'),
  stepText: (time) => `${clockText(time * 1_000, 'medium')} UTC`,
};
const FONT = '12px Inter, system-ui, sans-serif';
const darkScheme = matchMedia('(prefers-color-scheme: dark)');

/** Draws series over time. The newest step is at the right edge. */
export class TimeChart {
  element = el('div', { class: 'chart' });
  #options;
  #figures;
  #plot;
  #frame = el('div', { class: 'plot', role: 'img' });
  #period = el('span', { class: 'pointed' });
  #sizes = new ResizeObserver(() => this.#resize());
  #repaint = () => this.#plot.redraw(true, true);
  /**
   * The values of each series at the times of the plot. Unlike those of the plot, they are not
   * stacked.
   * @type {ChartData['values']}
   */
  #values = [];
  /** @type {ChartData['lastMinute']} */
  #lastMinute;
  /** @type {ChartData['featured']} */
  #featured;
  /**
   * The start and the end of each shaded step on the axis of time.
   * @type {readonly { from: number, to: number }[]}
   */
  #marks = [];

  /** @param {ChartOptions} options */
  constructor(options) {
    this.#options = options;
    this.#figures = options.series.map(figureOf);
    this.#frame.setAttribute('aria-label', options.title);
    this.#frame.append(this.#period);
    const figures = el('ul', { class: 'figures' }, ...this.#figures.map(({ element }) => element));
    this.element.append(figures, this.#frame);

    const hooks = { setCursor: [() => this.#showFigures()], drawClear: [() => this.#drawMarks()] };
    this.#plot = new uPlot({ ...plotOptions(options), hooks }, undefined, this.#frame);
    this.#sizes.observe(this.#frame);
    darkScheme.addEventListener('change', this.#repaint);
  }

  /** @param {ChartData} data */
  show({ at, stepSeconds, values, lastMinute, featured, marks = [], minSteps = 0 }) {
    const { title, shape, format } = this.#options;
    const steps = Math.max(Math.ceil(MIN_SECONDS / stepSeconds), minSteps, values[0]?.length ?? 0);
    const end = Date.parse(at) / 1_000;
    const times = Array.from({ length: steps }, (_, i) => end - (steps - 1 - i) * stepSeconds);
    const padded = values.map((series) => times.map((_, i) => series.at(i - steps) ?? null));
    // Each bar reaches from zero to the top of its series, and the next series covers its base.
    const drawn = shape === 'stacked' ? padded.map((_, i) => sumsOf(padded.slice(i))) : padded;

    this.#values = padded;
    this.#lastMinute = lastMinute;
    this.#featured = featured;
    for (const [i, { element, isRare }] of this.#figures.entries()) {
      element.hidden = isRare && !values[i]?.some(Boolean) && !lastMinute?.[i];
    }
    this.#marks = times
      .filter((_, i) => marks.at(i - steps))
      .map((time) => ({ from: time - stepSeconds / 2, to: time + stepSeconds / 2 }));
    this.#plot.setData([times, ...drawn]);
    this.#showFigures();

    const peak = Math.max(0, ...drawn.flat().filter((value) => value !== null));
    const { step = -1, name = 'Now' } = featured ?? {};
    const numbers = this.#figures.flatMap(({ label, element }, i) =>
      element.hidden ? [] : `${this.#text(values[i]?.at(step))} ${label}`,
    );
    const description = `${title}. ${name} ${numbers.join(', ')}. Maximum: ${format(peak)}.`;
    this.#frame.setAttribute('aria-label', description);
  }

  /** Releases the listeners of a chart that is not shown again. */
  destroy() {
    this.#sizes.disconnect();
    darkScheme.removeEventListener('change', this.#repaint);
    this.#plot.destroy();
  }

  #resize() {
    const { clientWidth: width, clientHeight: height } = this.#frame;
    // The chart of a hidden view has no size.
    if (width > 0) this.#plot.setSize({ width, height });
  }

  #drawMarks() {
    const { ctx, bbox } = this.#plot;
    // uPlot remembers the colors that it has set, so they must be restored.
    ctx.save();
    ctx.fillStyle = colorOf('marked');
    for (const { from, to } of this.#marks) {
      // Whole pixels leave no seam between two steps.
      const left = Math.floor(this.#plot.valToPos(from, 'x', true));
      const right = Math.ceil(this.#plot.valToPos(to, 'x', true));
      ctx.fillRect(left, bbox.top, right - left, bbox.height);
    }
    ctx.restore();
  }

  /** Shows the numbers of the step under the pointer, or else the newest numbers. */
  #showFigures() {
    const { axis = TIME_OF_DAY } = this.#options;
    const pointed = this.#plot.cursor.idx;
    const step = pointed ?? this.#featured?.step ?? -1;
    const time = this.#plot.data[0]?.[pointed ?? -1];
    const means = time === undefined ? this.#lastMinute : undefined;
    setText(this.#period, time === undefined ? (this.#featured?.name ?? '') : axis.stepText(time));

    const values = means ?? this.#values.map((series) => series.at(step) ?? null);
    const total = values.filter((value) => value !== null).reduce((sum, value) => sum + value, 0);
    for (const [i, { number, share, showsShare }] of this.#figures.entries()) {
      const value = values[i];
      setText(number, this.#text(value));
      setText(share, showsShare && value && total ? percent(value / total) : '');
    }
  }

  /** @param {number | null | undefined} value */
  #text(value) {
    return typeof value === 'number' ? this.#options.format(value) : '–';
  }
}

/**
 * @param {ChartOptions} options
 * @returns {uPlot.Options}
 */
function plotOptions({ shape, series, format, minTop, axis: timeAxis = TIME_OF_DAY }) {
  const axis = {
    font: FONT,
    stroke: () => colorOf('quiet'),
    grid: { stroke: () => colorOf('line'), width: 1 },
    ticks: { show: false },
  };
  return {
    // The size is replaced as soon as the chart is visible.
    width: 300,
    height: 150,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: {
      // As a scale of time, it would put its ticks at midnight in the browser's time zone.
      x: { time: false, range: withHalfSteps },
      y: { range: (_plot, _min, max) => [0, 1.1 * Math.max(minTop, max)] },
    },
    axes: [
      {
        ...axis,
        size: 26,
        // A time at the left edge must not touch the 0 of the other axis.
        gap: 9,
        space: 70,
        incrs: timeAxis.ticks,
        values: (_plot, ticks) => ticks.map(timeAxis.tickText),
      },
      {
        ...axis,
        size: 54,
        space: 36,
        // A round value needs no decimal: "2.0 s" becomes "2 s".
        values: (_plot, ticks) =>
          ticks.map((value) => (value === 0 ? '0' : format(value).replace(/\.0(?!\d)/, ''))),
      },
    ],
    series: [{}, ...series.map(shape === 'stacked' ? barsOf : lineOf)],
  };
}

/**
 * Widens the axis of time for the outer bars, which are centered on their times.
 * @type {uPlot.Range.Function}
 */
function withHalfSteps(plot, min, max) {
  const [first = 0, second = 0] = plot.data[0] ?? [];
  const halfStep = (second - first) / 2;
  return [min - halfStep, max + halfStep];
}

/**
 * @param {Series} series
 * @returns {uPlot.Series}
 */
function barsOf({ color }) {
  const paths = uPlot.paths.bars?.({ size: [1, Number.POSITIVE_INFINITY] });
  return { ...(paths && { paths }), fill: () => colorOf(color), width: 0, points: { show: false } };
}

/**
 * @param {Series} series
 * @returns {uPlot.Series}
 */
function lineOf({ color }) {
  const stroke = () => colorOf(color);
  return { stroke, width: 2, points: { show: false, fill: stroke, filter: isolatedSteps } };
}

/**
 * Returns the steps between two gaps. No line reaches them, so they are drawn as points.
 * @param {uPlot} plot
 * @param {number} series
 */
function isolatedSteps(plot, series) {
  const hasValue = Array.from(plot.data[series] ?? [], (value) => typeof value === 'number');
  return [...hasValue.keys()].filter((i) => hasValue[i] && !hasValue[i - 1] && !hasValue[i + 1]);
}

/**
 * Returns a color of theme.css in the current scheme. A canvas cannot resolve `light-dark()`.
 * @param {string} name
 */
function colorOf(name) {
  const probe = document.body.appendChild(el('span', { hidden: '' }));
  probe.style.color = `var(--${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

/**
 * Creates the figure of a series, which is also its legend.
 * @param {Series} series
 */
function figureOf({ label, color, showsShare = false, isRare = false }) {
  const number = el('b', {}, '–');
  const share = el('span', { class: 'quiet' });
  const element = el('li', {}, el('span', { class: `legend ${color}` }, label), number, share);
  return { label, showsShare, isRare, number, share, element };
}

/**
 * Adds up the series in each step. A gap adds nothing.
 * @param {ChartData['values']} values
 */
function sumsOf(values) {
  const [first = []] = values;
  return first.map((_, step) => values.reduce((sum, series) => sum + (series[step] ?? 0), 0));
}
