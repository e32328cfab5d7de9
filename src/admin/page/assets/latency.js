/** The latency that limits add to a request, for each sharing strategy in use. */
import { byId, el, rebuild, setText } from './dom.js';
import { scopeNote } from './fleet.js';
import { amount, secondsText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {Snapshot['traffic']['bySharing'][number]} Strategy */

/** The axis starts at one microsecond, because a decision in memory takes a few. */
const MIN_SECONDS = 1e-6;
/** The axis reaches at least 100 ms, so that it rarely changes, and microseconds look small. */
const MIN_DECADES = 5;
/** Medians that differ by a smaller factor are a tie: they are estimates from a histogram. */
const CLEAR_LEAD = 1.2;

/** Compares two or more strategies by bars on a logarithmic axis, with the slowest first. */
export class Latency {
  #panel = byId('latency-panel');
  #rows = byId('latency-rows');
  #axis = byId('latency-axis');
  #redisNote = byId('latency-redis');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const strategies = slowestFirst(snapshot.traffic.bySharing);
    const slowest = Math.max(0, ...strategies.map(({ latency }) => latency?.p99 ?? 0));
    const decades = Math.max(MIN_DECADES, Math.ceil(decadesOf(slowest)));

    this.#panel.hidden = strategies.length < 2;
    this.#panel.style.setProperty('--decades', String(decades));
    this.#redisNote.hidden = !strategies.some(({ sharing }) => sharing === 'redis');
    setText(byId('latency-scope'), scopeNote(snapshot));
    setText(byId('latency-summary'), summaryOf(strategies));
    rebuild(this.#rows, strategies, () => strategies.map(row));
    rebuild(this.#axis, decades, () => Array.from({ length: decades + 1 }, (_, i) => tick(i)));
  }
}

/**
 * Sorts strategies by their median latency.
 * @param {readonly Strategy[]} strategies
 */
export function slowestFirst(strategies) {
  return strategies.toSorted((a, b) => medianOf(b) - medianOf(a));
}

/** @param {Strategy} strategy */
function medianOf({ latency }) {
  return latency?.p50 ?? 0;
}

/**
 * Returns the position of a time on the axis, in powers of ten from its start.
 * @param {number} seconds
 */
function decadesOf(seconds) {
  return Math.log10(Math.max(1, seconds / MIN_SECONDS));
}

/** @param {readonly Strategy[]} strategies the slowest first */
function summaryOf(strategies) {
  const measured = strategies.filter(({ latency }) => latency !== undefined);
  const [first] = measured;
  if (first === undefined || measured.length === 1) return '';

  const leaders = measured.filter((each) => medianOf(each) * CLEAR_LEAD >= medianOf(first));
  if (leaders.length === measured.length) return 'All strategies add about the same latency.';

  const names = new Intl.ListFormat('en').format(leaders.map(({ sharing }) => sharing));
  const subject = leaders.length === 1 ? `${names} strategy adds` : `${names} strategies add`;
  return `By median, the ${subject} the most latency.`;
}

/** @param {Strategy} strategy */
function row({ sharing, perSecond, latency }) {
  const bars = latency ? [bar('p99', latency.p99), bar('median', latency.p50)] : [];
  const track = el('span', { class: 'track', 'aria-hidden': 'true' }, ...bars);
  const times = latency ? [secondsText(latency.p50), secondsText(latency.p99)] : ['–', '–'];
  const cells = [amount(perSecond), ...times].map((text) => el('td', {}, text));
  return el('tr', {}, el('th', { scope: 'row' }, sharing, track), ...cells);
}

/**
 * @param {'median' | 'p99'} quantile
 * @param {number} seconds
 */
function bar(quantile, seconds) {
  const element = el('span', { class: quantile });
  element.style.setProperty('--at', decadesOf(seconds).toFixed(2));
  return element;
}

/** @param {number} decade */
function tick(decade) {
  const element = el('span', {}, secondsText(MIN_SECONDS * 10 ** decade).replace('.0', ''));
  element.style.setProperty('--at', String(decade));
  return element;
}
