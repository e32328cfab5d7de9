/**
 * The usage of one key of a limit in a month: its total, and its breakdown by day and by API key.
 *
 * A breakdown can lack units, so that a day without a row is not known to be zero. The total and
 * the row `(other)` are therefore always shown.
 */
import { callApi, messageOf } from './api.js';
import { TimeChart } from './chart.js';
import { el, setChildren, setText, th } from './dom.js';
import { DetailsLoader } from './following.js';
import { amount, count, money, plural, shortMoney, sumOf, utcText } from './format.js';
import { KeyTable } from './key-table.js';

/** @typedef {{ readonly incompleteSince?: string, readonly incompleteUntil?: string }} Gap */
/**
 * @typedef {object} Counts
 * @property {string} [day]
 * @property {string} [customer]
 * @property {string} [customerLabel]
 * @property {number} units They include `adjustedUnits`, but not `estimatedUnits`.
 * @property {number} estimatedUnits
 * @property {number} adjustedUnits
 * @property {'USD'} [currency] With it, the units are millionths of a dollar.
 * @property {string} from
 * @property {string} to
 */
/** @typedef {Counts & Gap} Row a row of `GET /v1/limits/NAME/usage` */
/** @typedef {Gap & { readonly usage: Row[], readonly formerLimits?: string[] }} UsageList */

/** The name of the row with the units that a breakdown lacks. */
const OTHER = '(other)';
const DAY_SECONDS = 86_400;

/**
 * A day is a date in the time zone of its limit. The chart places it at that date in UTC.
 * @type {import('./chart.js').TimeAxis}
 */
const DAYS = {
  ticks: [1, 2, 4, 7, 14].map((days) => days * DAY_SECONDS),
  tickText: (time) => dateOf(time / DAY_SECONDS).slice('YYYY-'.length),
  stepText: (time) => dateOf(time / DAY_SECONDS),
};

/** Shows the usage of the current or the last month. */
export class Usage {
  #period = el(
    'select',
    {},
    el('option', { value: 'current' }, 'This month'),
    el('option', { value: 'last' }, 'Last month'),
  );
  #total = el('span');
  #error = el('p', { class: 'error' });
  #notes = el('div');
  #dayRows = el('tbody');
  #days = el('div');
  #otherDays = el('p', { class: 'quiet' });
  #otherKeys = el('p', { class: 'quiet remainder' });
  #cards = el('div', { class: 'cards', hidden: '' });
  element = el('div', { class: 'quota usage' });
  #loader = new DetailsLoader(this.element, () => this.#load());
  #isMoney = false;
  #chart = new TimeChart({
    title: 'Usage by day',
    shape: 'stacked',
    series: [
      { label: 'estimated', color: 'estimated', isRare: true },
      { label: 'used that day', color: 'clients' },
    ],
    format: (units) => this.#shortText(units),
    minTop: 4,
    axis: DAYS,
  });
  #keys;
  #quota;

  /**
   * @param {import('./quota-row.js').Match} match
   * @param {import('./quota-row.js').Quota} quota
   * @param {import('./match-card.js').Select} select
   */
  constructor(match, quota, select) {
    this.#quota = quota;
    const team = quota.sharedBy === 'team' ? match.customer?.team : match.teamName;
    const owner = team === undefined ? '' : ` of the team ${team}`;
    const title = el('strong', {}, `Usage${owner} in ${quota.limit}`);
    const head = el('p', { class: 'head' }, el('span', {}, title, this.#total), this.#period);
    this.element.append(head, this.#error, this.#notes, this.#cards);

    const columns = el('thead', {}, el('tr', {}, th('Day'), th('Used')));
    const table = el('table', { class: 'keys' }, columns, this.#dayRows);
    const summary = el('summary', { class: 'quiet' }, 'Days as a table');
    this.#days.append(this.#chart.element, el('details', {}, summary, table));
    this.#cards.append(el('div', { class: 'by-day' }, this.#days, this.#otherDays));
    if (team !== undefined) {
      this.#keys = new KeyTable({ name: 'keys', column: 'Used' }, select);
      this.#cards.append(el('div', { class: 'by-key' }, this.#keys.element, this.#otherKeys));
    }

    this.#period.ariaLabel = `Month of the usage in ${quota.limit}`;
    this.#period.addEventListener('change', () => {
      this.#clear();
      this.#loader.load();
    });
    this.#clear();
  }

  show() {
    this.#loader.loadIfDue();
  }

  destroy() {
    this.#chart.destroy();
  }

  /** Removes the numbers of another month. */
  #clear() {
    setText(this.#total, '');
    setText(this.#error, '');
    setChildren(this.#notes, [el('p', { class: 'quiet' }, 'Loading…')]);
    this.#cards.hidden = true;
  }

  async #load() {
    const period = this.#period.value;
    try {
      const byDay = await this.#read(period, 'day');
      const byKey = this.#keys && (await this.#read(period, 'customer'));
      if (period !== this.#period.value) return 0;

      this.#isMoney = byDay.usage.some(({ currency }) => currency !== undefined);
      this.#showTotal(byDay);
      this.#showDays(byDay.usage);
      this.#showKeys(byKey?.usage ?? []);
      setText(this.#error, '');
      return byKey?.usage.length ?? 0;
    } catch (reason) {
      if (period !== this.#period.value) return 0;

      if (this.#cards.hidden) setChildren(this.#notes, []);
      setText(this.#error, `The usage could not be read, because ${messageOf(reason)}.`);
      return 0;
    }
  }

  /**
   * @param {string} period
   * @param {'day' | 'customer'} by
   */
  async #read(period, by) {
    const { limit, key } = this.#quota;
    const query = new URLSearchParams({ key, period, by });
    const path = `/v1/limits/${encodeURIComponent(limit)}/usage?${query}`;
    return /** @type {UsageList} */ (await callApi(path));
  }

  /** @param {UsageList} list */
  #showTotal(list) {
    const { usage: rows, formerLimits } = list;
    const [first] = rows;
    const units = sumOf(rows.map((row) => row.units));
    const estimated = sumOf(rows.map((row) => row.estimatedUnits));
    const adjusted = sumOf(rows.map((row) => row.adjustedUnits));
    const total = this.#isMoney ? money(units) : plural(units, 'unit');
    setText(this.#total, first === undefined ? ': none recorded' : `: ${total}`);
    this.#cards.hidden = first === undefined;

    const facts = [
      first && `From ${utcText(first.from)} to ${utcText(first.to)}.`,
      adjusted !== 0 && `The total includes adjustments of ${this.#text(adjusted)}.`,
      adjusted !== 0 && 'The command “sluice usage adjustments” lists their reasons.',
      estimated > 0 && `An additional ${this.#text(estimated)} is estimated.`,
      formerLimits && `Renamed or removed limits have more usage: ${formerLimits.join(', ')}.`,
    ];
    const notes = [el('p', { class: 'quiet' }, facts.filter(Boolean).join(' '))];
    const { incompleteSince, incompleteUntil } = rows.find((row) => row.incompleteSince) ?? list;
    if (incompleteSince !== undefined && incompleteUntil !== undefined) {
      const gap = `from ${utcText(incompleteSince)} to ${utcText(incompleteUntil)}`;
      notes.push(el('p', { class: 'warning' }, `Incomplete: usage may be missing ${gap}.`));
    }
    setChildren(this.#notes, notes);
  }

  /** @param {readonly Row[]} rows */
  #showDays(rows) {
    const days = rows.filter(({ day }) => day !== OTHER);
    const other = rows.find(({ day }) => day === OTHER);
    setText(this.#otherDays, this.#otherText(other, 'day'));
    this.#days.hidden = days.length === 0;
    const rowOf = (/** @type {Row} */ row) => {
      const estimate = el('p', { class: 'quiet' }, this.#estimateText(row));
      const day = el('th', { scope: 'row' }, row.day ?? '', estimate);
      return el('tr', {}, day, el('td', {}, this.#text(row.units)));
    };
    setChildren(this.#dayRows, days.map(rowOf));

    const [busiest] = days.toSorted(mostFirst);
    if (busiest === undefined) return;

    const numbers = days.map(({ day = '' }) => dayNumberOf(day));
    const first = Math.min(dayNumberOf(busiest.from), ...numbers);
    const last = Math.max(dayNumberOf(busiest.to) - 1, ...numbers);
    const dates = Array.from({ length: last - first + 1 }, (_, i) => dateOf(first + i));
    const steps = dates.map((date) => days.find(({ day }) => day === date));
    this.#chart.show({
      at: dateOf(last),
      stepSeconds: DAY_SECONDS,
      values: [
        steps.map((row) => row?.estimatedUnits ?? null),
        steps.map((row) => row?.units ?? null),
      ],
      featured: { step: steps.indexOf(busiest), name: `Busiest day: ${busiest.day}` },
    });
  }

  /**
   * The rows come from the usage, so that a key stays listed after it has left the team.
   * @param {readonly Row[]} rows
   */
  #showKeys(rows) {
    const keys = rows.filter(({ customer }) => customer !== OTHER).toSorted(mostFirst);
    const most = Math.max(1, ...keys.map(chargedUnitsOf));
    const rowOf = (/** @type {Row} */ row) => ({
      key: row.customer ?? '',
      ...(row.customerLabel && { label: row.customerLabel }),
      text: this.#text(row.units),
      note: this.#estimateText(row),
      share: chargedUnitsOf(row) / most,
    });
    this.#keys?.show(keys.map(rowOf), true);
    const other = rows.find(({ customer }) => customer === OTHER);
    setText(this.#otherKeys, this.#otherText(other, 'key'));
  }

  /**
   * @param {Row | undefined} row
   * @param {string} part what the units are not listed under
   */
  #otherText(row, part) {
    if (row === undefined) return '';

    const units = `${this.#text(row.units)} ${this.#estimateText(row)}`.trim();
    return `${OTHER}: ${units}, from adjustments, or from usage whose ${part} was not recorded`;
  }

  /** @param {Row} row */
  #estimateText({ estimatedUnits }) {
    return estimatedUnits === 0 ? '' : `+ ${this.#text(estimatedUnits)} estimated`;
  }

  /** @param {number} units */
  #text(units) {
    return this.#isMoney ? money(units) : count(units);
  }

  /**
   * Rounds a large number, so that it fits next to the axis of the chart.
   * @param {number} units
   */
  #shortText(units) {
    if (this.#isMoney) return shortMoney(units);
    return units < 1_000 ? count(units) : amount(units);
  }
}

/** @param {Row} row */
function chargedUnitsOf({ units, estimatedUnits }) {
  return units + estimatedUnits;
}

/**
 * @param {Row} a
 * @param {Row} b
 */
function mostFirst(a, b) {
  return chargedUnitsOf(b) - chargedUnitsOf(a);
}

/**
 * Returns the days from 1970 to a date, or to the midnight in UTC that is nearest to a time.
 * @param {string} iso
 */
function dayNumberOf(iso) {
  return Math.round(Date.parse(iso) / 1_000 / DAY_SECONDS);
}

/** @param {number} dayNumber */
function dateOf(dayNumber) {
  return new Date(dayNumber * DAY_SECONDS * 1_000).toISOString().slice(0, 'YYYY-MM-DD'.length);
}
