/** Successful, throttled and failed requests of the last 15 minutes. */
import { byId, el, setText, svg } from './dom.js';
import { amount, count, percent, secondsText, span } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */

const WIDTH = 900;
const HEIGHT = 200;
/** From the bottom to the top. */
const KINDS = /** @type {const} */ (['failed', 'throttled', 'successful']);
/**
 * A new chart has at least this many points, so that the first ones are not stretched over its
 * width.
 */
const MIN_POINTS = 24;

/** The chart of requests per second. */
export class Requests {
  #time = byId('requests-time');
  #parts = KINDS.map((kind) => ({
    kind,
    number: el('b', {}, '–'),
    share: el('span', { class: 'quiet' }),
    area: svg('path', { class: `area ${kind}` }),
  }));
  #description = svg('desc');
  #cursor = svg('path', { class: 'cursor', 'vector-effect': 'non-scaling-stroke' });
  #top = el('span', { class: 'scale', 'aria-hidden': 'true' });
  #start = el('span');
  #facts = el('p', { class: 'quiet' });
  /** @type {Snapshot['history'] | undefined} */
  #history;
  /**
   * The position of the pointer, as a fraction of the width.
   * @type {number | undefined}
   */
  #pointer;

  constructor() {
    const plot = svg(
      'svg',
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img' },
      svg('title', {}, 'Requests per second over the last 15 minutes'),
      this.#description,
      ...this.#parts.map(({ area }) => area),
      this.#cursor,
    );
    plot.addEventListener('pointermove', ({ offsetX }) => this.#point(offsetX / plot.clientWidth));
    plot.addEventListener('pointerleave', () => this.#point(undefined));
    byId('requests').append(
      el(
        'ul',
        { class: 'figures' },
        ...this.#parts
          .toReversed()
          .map(({ kind, number, share }) =>
            el('li', {}, el('span', { class: `legend ${kind}` }, kind), number, share),
          ),
      ),
      el('div', { class: 'plot' }, plot, this.#top),
      el('p', { class: 'times quiet', 'aria-hidden': 'true' }, this.#start, el('span', {}, 'now')),
      this.#facts,
    );
  }

  /** @param {Snapshot} snapshot */
  show({ history, requests, fleetTop }) {
    this.#history = history;
    this.#draw(history);
    setText(this.#facts, factsOf(requests, fleetTop));
  }

  /** @param {number | undefined} part */
  #point(part) {
    this.#pointer = part;
    if (this.#history !== undefined) this.#draw(this.#history);
  }

  /**
   * Draws one stacked bar for each step of the history. The newest step is at the right edge.
   * @param {Snapshot['history']} history
   */
  #draw(history) {
    const length = history.successful.length;
    const steps = Math.max(MIN_POINTS, length);
    const x = (/** @type {number} */ i) => ((WIDTH * (steps - length + i)) / steps).toFixed(1);
    const chosen =
      this.#pointer === undefined
        ? length - 1
        : Math.max(0, Math.floor(this.#pointer * steps) - steps + length);

    const sums = history.successful.map(
      (value, i) => value + (history.throttled[i] ?? 0) + (history.failed[i] ?? 0),
    );
    const top = niceAbove(Math.max(1, ...sums));
    const y = (/** @type {number} */ value) => (HEIGHT * (1 - value / top)).toFixed(1);

    let below = sums.map(() => 0);
    for (const { kind, area } of this.#parts) {
      const above = below.map((value, i) => value + (history[kind][i] ?? 0));
      const bars = above.map(
        (value, i) => `M${x(i)} ${y(value)}H${x(i + 1)}V${y(below[i] ?? 0)}H${x(i)}Z`,
      );
      area.setAttribute('d', bars.join(''));
      below = above;
    }

    const isPointing = this.#pointer !== undefined;
    const ago = (/** @type {number} */ back) => `${span(back * history.stepSeconds * 1_000)} ago`;
    this.#cursor.setAttribute('d', isPointing ? `M${x(chosen)} 0V${HEIGHT}` : '');
    setText(this.#time, isPointing ? ago(length - 1 - chosen) : '');
    setText(this.#start, ago(steps));
    setText(this.#top, count(top));

    this.#showFigures(history, chosen, sums[chosen] ?? 1);
    this.#describe(history, Math.max(0, ...sums));
  }

  /**
   * Shows the numbers of one step above the chart.
   * @param {Snapshot['history']} history
   * @param {number} step
   * @param {number} total the requests per second of all kinds in this step
   */
  #showFigures(history, step, total) {
    for (const { kind, number, share } of this.#parts) {
      const value = history[kind][step] ?? 0;
      setText(number, amount(value));
      setText(share, kind === 'successful' || value === 0 ? '' : percent(value / total));
    }
  }

  /**
   * Describes the chart for screen readers.
   * @param {Snapshot['history']} history
   * @param {number} maximum the requests per second of the busiest step
   */
  #describe(history, maximum) {
    const now = this.#parts
      .map(({ kind }) => `${amount(history[kind].at(-1) ?? 0)} ${kind}`)
      .reverse();
    setText(this.#description, `Now ${now.join(', ')}. Maximum: ${amount(maximum)}.`);
  }
}

/**
 * @param {Snapshot['requests']} requests
 * @param {boolean} isInFleet
 */
function factsOf({ latency }, isInFleet) {
  if (latency !== undefined) {
    return `Response time: median ${secondsText(latency.p50)}, p99 ${secondsText(latency.p99)}`;
  }
  if (isInFleet) return 'This instance got no requests in the last minute.';
  return 'No requests in the last minute. Check that clients use the address of Sluice.';
}

/**
 * Rounds the top of the chart up to one of 1, 2, 3, 4, 5, 6, 8, 10, 20, …
 * @param {number} value
 */
function niceAbove(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return (
    [1, 2, 3, 4, 5, 6, 8, 10].map((step) => step * power).find((step) => step >= value) ?? value
  );
}
