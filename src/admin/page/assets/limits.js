/**
 * The section of the dashboard for limits: a card for each busy limit, with its busiest keys, and a
 * table of the other limits.
 */
import { KeyButton } from './client.js';
import { byId, el, Rows, rebuild, setText, th } from './dom.js';
import { amount, count, isBudget, money, percent, plural } from './format.js';
import { remainderText, throttledWords, totalsText } from './limit-totals.js';
import { UpstreamTimes } from './upstream-time.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot-schema.ts').SnapshotLimit} Limit */
/**
 * One row of a card. `checked` is the requests or units of the key, if it is among the busiest.
 * `most` is the highest count on the card, for which the bar has its full width.
 *
 * @typedef {{ readonly limit: Limit, readonly key: string, readonly label?: string,
 *   readonly name?: string,
 *   readonly checked: number | undefined, readonly denied: number, readonly most: number }} Key
 */

const ROWS = 5;

class KeyRow {
  #key = new KeyButton();
  #bar = el('span', { class: 'bar', 'aria-hidden': 'true' });
  #checked = el('td');
  #denied = el('td');
  element = el(
    'tr',
    {},
    el('th', { scope: 'row' }, this.#key.element, this.#bar),
    this.#checked,
    this.#denied,
  );

  /** @param {Key} key */
  show({ limit, key, name, label, checked, denied, most }) {
    this.#key.show(limit, { key, ...(name && { name }), ...(label && { label }) });
    const format = isInMoney(limit) ? money : count;
    setText(this.#checked, checked === undefined ? 'few' : format(checked));
    setText(this.#denied, count(denied));
    this.#denied.className = denied === 0 ? 'quiet' : 'throttled';
    const all = checked ?? denied;
    this.#bar.style.width = `${((100 * all) / most).toFixed(1)}%`;
    const part = isInUnits(limit) ? 0 : Math.min(denied, all) / Math.max(1, all);
    this.#bar.style.setProperty('--throttled-part', `${(100 * part).toFixed(1)}%`);
  }
}

class Card {
  #title = el('h3');
  #rule = el('p', { class: 'quiet' });
  #totals = el('p', { class: 'quiet' });
  #remainder = el('p', { class: 'quiet remainder' });
  #throttled = th('Throttled');
  #unit = th('Requests');
  #body = el('tbody');
  #rows = new Rows(this.#body, () => new KeyRow());
  #table = el(
    'table',
    { class: 'keys' },
    el('thead', {}, el('tr', {}, th('Client'), this.#unit, this.#throttled)),
    this.#body,
  );
  #times = new UpstreamTimes();
  #idle = el('p', { class: 'empty' }, 'No requests in the last two minutes.');
  element = el(
    'article',
    { class: 'panel limit' },
    el('div', { class: 'head' }, this.#title, this.#totals),
    this.#rule,
    this.#table,
    this.#remainder,
    this.#idle,
    this.#times.element,
  );

  /** @param {Limit} limit */
  show(limit) {
    setText(this.#title, limit.name);
    setText(this.#rule, ruleOf(limit));
    setText(this.#totals, totalsText(limit));
    setText(this.#throttled, limit.mode === 'shadow' ? 'Would be throttled' : 'Throttled');
    setText(this.#unit, unitOf(limit));
    const keys = busiest(limit);
    this.#table.hidden = keys.length === 0;
    this.#idle.hidden = keys.length > 0;
    this.#times.show(limit);
    this.#rows.show(keys);
    setText(this.#remainder, remainderText(limit, keys));
  }
}

/** The section of the page that shows the limits. */
export class Limits {
  #cards = new Rows(byId('limits'), () => new Card());
  #others = byId('other-limits');
  #title = byId('others-title');
  #table = byId('others');
  #none = byId('no-limits');

  /** @param {Snapshot} snapshot */
  show({ limits, limitsLeftOut, fleetTop }) {
    this.#none.hidden = limits.length > 0;
    this.#cards.show(limits.filter(({ top }) => top !== undefined));
    const others = limits
      .filter(({ top }) => top === undefined)
      .map((limit) => [limit.name, ruleOf(limit), ...trafficOf(limit)]);
    this.#others.hidden = others.length === 0;
    const scope = fleetTop ? ', with their traffic on this instance' : '';
    setText(this.#title, plural(others.length + limitsLeftOut, 'less busy limit') + scope);
    rebuild(this.#table, others, () => [
      el('thead', {}, el('tr', {}, th('Name'), th('Rule'), th('Requests'), th('Throttled'))),
      el(
        'tbody',
        {},
        ...others.map(([name = '', ...cells]) =>
          el('tr', {}, th(name, '', 'row'), ...cells.map((cell) => el('td', {}, cell))),
        ),
      ),
    ]);
  }
}

/**
 * Requests per second, and the throttled share.
 * @param {Limit} limit
 */
function trafficOf(limit) {
  const { allowedPerSecond, deniedPerSecond, shadowDeniedPerSecond, mode } = limit;
  const denied = deniedPerSecond + shadowDeniedPerSecond;
  const all = allowedPerSecond + denied;
  const share = percent(denied / (all || 1));
  return [`${amount(all)}/s`, mode === 'shadow' ? `${share} ${throttledWords(limit)}` : share];
}

/** @param {Limit} limit */
function ruleOf(limit) {
  const { rates, max, key, overrides, algorithm, sharing, mode, ipv4Prefix, ipv6Prefix } = limit;
  const rule = max === undefined ? rates.join(' and ') : `${max} in flight`;
  const algorithms = new Set(rates.map((rate) => (rate.endsWith('/1mo') ? 'calendar' : algorithm)));
  const parts = [`${rule} by ${key.join(' + ')}`, ...algorithms, sharing];
  if (ipv4Prefix !== undefined) parts.push(`IPv4 /${ipv4Prefix}`);
  if (ipv6Prefix !== undefined) parts.push(`IPv6 /${ipv6Prefix}`);
  if (overrides > 0) parts.push(plural(overrides, 'override'));
  if (mode === 'shadow') parts.push('shadow mode');
  return parts.join(' · ');
}

/** @param {Limit} limit */
function isInUnits({ top }) {
  return top !== undefined && top.used.length > 0;
}

/** @param {Limit} limit */
function isInMoney(limit) {
  return isInUnits(limit) && limit.rates.some(isBudget);
}

/** @param {Limit} limit */
function unitOf(limit) {
  if (isInMoney(limit)) return 'Spent';
  return isInUnits(limit) ? 'Units' : 'Requests';
}

/**
 * The keys with the most units or requests, then those with the most denials.
 * @param {Limit} limit
 * @returns {readonly Key[]}
 */
function busiest(limit) {
  const { requested = [], used = [], denied = [] } = limit.top ?? {};
  const busy = used.length > 0 ? used : requested;
  const busyKeys = new Set(busy.map(({ key }) => key));
  const onlyDenied = denied.filter(({ key }) => !busyKeys.has(key));
  const denialsByKey = new Map(denied.map((row) => [row.key, row.count]));
  // The highest count gets a bar of the full width.
  const most = Math.max(1, ...[...busy, ...denied].map((row) => row.count));

  const busyRows = busy.map(({ count: checked, ...names }) => {
    return { ...names, limit, checked, denied: denialsByKey.get(names.key) ?? 0, most };
  });
  const deniedRows = onlyDenied.map(({ count: denials, ...names }) => {
    return { ...names, limit, checked: undefined, denied: denials, most };
  });
  return [...busyRows, ...deniedRows].slice(0, ROWS);
}
