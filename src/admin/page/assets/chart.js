/** A chart of the recent past, with a scale, ticks of time, and the numbers under the pointer. */
import { el, rebuild, setText, svg } from './dom.js';
import { percent } from './format.js';

/**
 * @typedef {object} Series
 * @property {string} label its name in the legend
 * @property {'successful' | 'throttled' | 'failed' | 'accent'} color a class of chart.css
 * @property {boolean} [showsShare] whether its share of all series stands next to its number
 */
/**
 * @typedef {object} ChartOptions
 * @property {string} title for screen readers
 * @property {'stacked' | 'lines'} shape Stacked bars have the first series on top.
 * @property {readonly Series[]} series
 * @property {(value: number) => string} format
 * @property {number} minTop The scale reaches at least this value, so that noise looks small.
 */
/**
 * @typedef {object} ChartData
 * @property {string} at when the newest step ended, in ISO 8601
 * @property {number} stepSeconds
 * @property {readonly (readonly (number | null)[])[]} values For each series, the values of the
 *   same steps, the oldest first. A step without a value is null, and is drawn as a gap.
 */

const WIDTH = 900;
const HEIGHT = 200;
/** A new chart is this long, so that its first steps are not stretched over its width. */
const MIN_SECONDS = 120;
/** More ticks would touch each other on a phone. */
const MAX_TICKS = 4;
const MINUTE_MS = 60_000;
const TICK_MINUTES = [1, 2, 5, 10, 15, 30];
const HOUR_MINUTES = 60;
/** Each of these multiples of a power of ten has a round half, for the middle of the scale. */
const ROUND_TOPS = [1, 2, 4, 6, 8, 10];

/** Draws series over time. The newest step is at the right edge. */
export class TimeChart {
  element = el('div', { class: 'chart' });
  #options;
  #parts;
  #description = svg('desc');
  #grid = svg('path', { class: 'grid' });
  #cursor = svg('path', { class: 'cursor' });
  #scale = el('p', { class: 'scale', 'aria-hidden': 'true' });
  #times = el('p', { class: 'times', 'aria-hidden': 'true' });
  #pointedTime = el('span', { class: 'pointed', 'aria-hidden': 'true' });
  /** @type {ChartData | undefined} */
  #data;
  /**
   * The position of the pointer, as a fraction of the width.
   * @type {number | undefined}
   */
  #pointer;

  /** @param {ChartOptions} options */
  constructor(options) {
    this.#options = options;
    this.#parts = options.series.map((series) => partOf(series, options.shape));

    const plot = svg(
      'svg',
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img' },
      svg('title', {}, options.title),
      this.#description,
      this.#grid,
      ...this.#parts.map(({ path }) => path),
      this.#cursor,
    );
    plot.addEventListener('pointermove', ({ offsetX }) => this.#point(offsetX / plot.clientWidth));
    plot.addEventListener('pointerleave', () => this.#point(undefined));

    this.element.append(
      el('ul', { class: 'figures' }, ...this.#parts.map(({ figure }) => figure)),
      this.#scale,
      el('div', { class: 'plot' }, plot, this.#pointedTime),
      this.#times,
    );
  }

  /** @param {ChartData} data */
  show(data) {
    this.#data = data;
    const { shape, minTop, format } = this.#options;
    const peak = Math.max(0, ...(shape === 'stacked' ? sumsOf(data.values) : knownOf(data.values)));
    const frame = new Frame(data, roundAbove(Math.max(minTop, peak)));

    for (const [i, { path }] of this.#parts.entries()) {
      const values = data.values.slice(i);
      path.setAttribute('d', shape === 'stacked' ? barsOf(values, frame) : lineOf(values, frame));
    }
    this.#showAxes(frame);
    this.#showFigures(data, frame);

    const now = this.#parts.map(({ label }, i) => `${this.#text(data.values[i]?.at(-1))} ${label}`);
    setText(this.#description, `Now ${now.join(', ')}. Maximum: ${format(peak)}.`);
  }

  /** @param {number | undefined} fraction */
  #point(fraction) {
    this.#pointer = fraction;
    if (this.#data !== undefined) this.show(this.#data);
  }

  /** @param {Frame} frame */
  #showAxes(frame) {
    // A round value needs no decimal: "2.0 s" becomes "2 s".
    const labels = [frame.top, frame.top / 2].map((value) =>
      this.#options.format(value).replace(/\.0(?!\d)/, ''),
    );
    rebuild(this.#scale, labels, () => [...labels, '0'].map((label) => el('span', {}, label)));

    const ticks = frame.ticks();
    rebuild(this.#times, ticks, () => ticks.map(tickLabel));

    const across = [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`);
    const down = ticks.map(({ fraction }) => `M${(fraction * WIDTH).toFixed(1)} 0V${HEIGHT}`);
    this.#grid.setAttribute('d', [...across, ...down].join(''));
  }

  /**
   * Shows the numbers of the step under the pointer, or else of the newest step.
   * @param {ChartData} data
   * @param {Frame} frame
   */
  #showFigures({ values }, frame) {
    const isPointing = this.#pointer !== undefined;
    const step = frame.stepAt(this.#pointer ?? 1);
    this.#cursor.setAttribute('d', isPointing ? `M${frame.x(step + 0.5)} 0V${HEIGHT}` : '');
    setText(this.#pointedTime, isPointing ? frame.timeOf(step) : '');

    const total = sumsOf(values)[step];
    for (const [i, { number, share, showsShare }] of this.#parts.entries()) {
      const value = values[i]?.[step];
      setText(number, this.#text(value));
      setText(share, showsShare && value && total ? percent(value / total) : '');
    }
  }

  /** @param {number | null | undefined} value */
  #text(value) {
    return typeof value === 'number' ? this.#options.format(value) : '–';
  }
}

/** Converts between steps, values and times, and the coordinates of a chart. */
class Frame {
  #length;
  /** The steps before the first value, in a new chart. */
  #emptySteps;
  #stepMs;
  #end;

  /**
   * @param {ChartData} data
   * @param {number} top the value at the upper edge
   */
  constructor({ at, stepSeconds, values: [first = []] }, top) {
    this.top = top;
    this.#length = first.length;
    this.#emptySteps = Math.max(0, Math.ceil(MIN_SECONDS / stepSeconds) - first.length);
    this.#stepMs = stepSeconds * 1_000;
    this.#end = Date.parse(at);
  }

  get #steps() {
    return this.#emptySteps + this.#length;
  }

  /** @param {number} step */
  x(step) {
    return ((WIDTH * (this.#emptySteps + step)) / this.#steps).toFixed(1);
  }

  /** @param {number} value */
  y(value) {
    return (HEIGHT * (1 - value / this.top)).toFixed(1);
  }

  /**
   * Returns the step with a value that is nearest to a fraction of the width.
   * @param {number} fraction
   */
  stepAt(fraction) {
    const step = Math.floor(fraction * this.#steps) - this.#emptySteps;
    return Math.max(0, Math.min(this.#length - 1, step));
  }

  /** @param {number} step */
  timeOf(step) {
    const time = this.#end - (this.#length - 1 - step) * this.#stepMs;
    return new Date(time).toLocaleTimeString('en-GB');
  }

  /** Returns round minutes in the time zone of the browser, with their fractions of the width. */
  ticks() {
    const spanMs = this.#steps * this.#stepMs;
    const start = this.#end - spanMs;
    const minutes = TICK_MINUTES.find((each) => spanMs / (each * MINUTE_MS) <= MAX_TICKS);
    const gapMs = (minutes ?? HOUR_MINUTES) * MINUTE_MS;

    const ticks = [];
    for (let time = (Math.floor(start / gapMs) + 1) * gapMs; time <= this.#end; time += gapMs) {
      const label = new Date(time).toLocaleTimeString('en-GB', { timeStyle: 'short' });
      ticks.push({ label, fraction: (time - start) / spanMs });
    }
    return ticks;
  }
}

/**
 * Creates the elements of a series: its shape, and its figure above the chart.
 * @param {Series} series
 * @param {ChartOptions['shape']} shape
 */
function partOf({ label, color, showsShare = false }, shape) {
  const number = el('b', {}, '–');
  const share = el('span', { class: 'quiet' });
  const figure = el('li', {}, el('span', { class: `legend ${color}` }, label), number, share);
  const path = svg('path', { class: `${shape === 'stacked' ? 'area' : 'line'} ${color}` });
  return { label, showsShare, number, share, figure, path };
}

/** @param {{ readonly label: string, readonly fraction: number }} tick */
function tickLabel({ label, fraction }) {
  const element = el('span', {}, label);
  element.style.left = `${(100 * fraction).toFixed(2)}%`;
  return element;
}

/** @param {ChartData['values']} values */
function knownOf(values) {
  return values.flat().filter((value) => value !== null);
}

/**
 * Adds up the series in each step. A gap adds nothing.
 * @param {ChartData['values']} values
 */
function sumsOf(values) {
  const [first = []] = values;
  return first.map((_, step) => values.reduce((sum, series) => sum + (series[step] ?? 0), 0));
}

/**
 * Returns the path of the bars of the first series, which stand on those of the other series.
 * @param {ChartData['values']} values
 * @param {Frame} frame
 */
function barsOf(values, frame) {
  const bars = sumsOf(values).map((top, step) => {
    const height = values[0]?.[step];
    if (!height) return '';
    const left = frame.x(step);
    return `M${left} ${frame.y(top)}H${frame.x(step + 1)}V${frame.y(top - height)}H${left}Z`;
  });
  return bars.join('');
}

/**
 * Returns the path of the first series. Each value spans its step, so that one between two gaps is
 * visible too.
 * @param {ChartData['values']} values
 * @param {Frame} frame
 */
function lineOf([series = []], frame) {
  const pieces = series.map((value, step) => {
    if (value === null) return '';
    const middle = frame.x(step + 0.5);
    const y = frame.y(value);
    const isFirst = typeof series[step - 1] !== 'number';
    const isLast = typeof series[step + 1] !== 'number';
    const start = isFirst ? `M${frame.x(step)} ${y}H${middle}` : `L${middle} ${y}`;
    return isLast ? `${start}H${frame.x(step + 1)}` : start;
  });
  return pieces.join('');
}

/**
 * Rounds a positive value up to one of 1, 2, 4, 6, 8, 10, 20, …
 * @param {number} value
 */
function roundAbove(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ROUND_TOPS.map((top) => top * power).find((top) => top >= value) ?? value;
}
