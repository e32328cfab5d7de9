/** The busiest clients of one limit, and those of all limits together. */
import { isGlobalKey, KeyButton, openGlobalQuota } from './client.js';
import { byId, el, Rows, setText } from './dom.js';
import { count, isBudget, money } from './format.js';
import { remainderText, totalsText } from './limit-totals.js';
import { limitAddress } from './navigation.js';
import { banText } from './throttled.js';
import { UpstreamTimes } from './upstream-time.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot-schema.ts').SnapshotLimit} Limit */
/**
 * One row of a table. `checked` is the requests or units of the key, if it is among the busiest.
 * `most` is the highest count of its limit, for which the bar has its full width.
 *
 * @typedef {{ readonly limit: Limit, readonly key: string, readonly label?: string,
 *   readonly name?: string,
 *   readonly checked: number | undefined, readonly denied: number, readonly most: number }} Key
 */

const ROWS = 5;
const ROWS_OF_ALL_LIMITS = 12;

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

/** The clients in the view of one limit. */
export class LimitClients {
  #rows = new Rows(byId('limit-client-rows'), () => new KeyRow());
  #times = new UpstreamTimes();
  #globalQuota = byId('limit-global');

  constructor() {
    byId('limit-clients').append(this.#times.element);
  }

  /**
   * @param {Limit} limit
   * @param {string} note replaces the table if the clients of the limit are unknown
   */
  show(limit, note) {
    const keys = busiest(limit);
    setText(byId('limit-totals'), totalsText(limit));
    setText(byId('limit-unit'), unitOf(limit));
    setText(byId('limit-denied'), limit.mode === 'shadow' ? 'Would be throttled' : 'Throttled');
    setText(byId('limit-remainder'), keys.length === 0 ? '' : remainderText(limit, keys));
    setText(byId('limit-idle'), keys.length === 0 ? whyNoClients(limit, note) : '');
    byId('limit-client-table').hidden = keys.length === 0;
    this.#rows.show(keys);
    this.#times.show(limit);
    this.#globalQuota.hidden = !hasGlobalKey(limit);
    this.#globalQuota.onclick = () => openGlobalQuota(limit);
  }
}

/**
 * @param {Limit} limit
 * @param {string} note why the clients of the limit are unknown
 */
function whyNoClients(limit, note) {
  if (limit.top === undefined) return note;

  const isShared = limit.top.requested.some(({ key }) => isGlobalKey(limit, key));
  return isShared ? 'This limit counts all clients together.' : 'No requests in this time.';
}

/**
 * Returns whether the key of a limit is `global`, or has it as an alternative.
 * @param {Limit} limit
 */
function hasGlobalKey({ key }) {
  return key.length === 1 && key.join().split('|').includes('global');
}

class ClientRow {
  #key = new KeyButton();
  #limit = el('a');
  #ban = el('span', { class: 'ban' });
  #checked = el('td');
  #denied = el('td');
  element = el(
    'tr',
    {},
    el('th', { scope: 'row' }, this.#key.element, this.#limit, this.#ban),
    this.#checked,
    this.#denied,
  );

  /** @param {Key} client */
  show(client) {
    const { limit, checked, denied } = client;
    const isShadow = limit.mode === 'shadow';
    const ban = limit.top?.denied.find(({ key, bannedMs }) => key === client.key && bannedMs);
    this.#key.show(limit, client);
    this.#limit.href = limitAddress(limit.name);
    setText(this.#limit, isShadow ? `${limit.name} (shadow mode)` : limit.name);
    setText(this.#ban, ban ? banText(ban) : '');
    setText(this.#checked, checked === undefined ? 'few' : count(checked));
    setText(this.#denied, count(isShadow ? 0 : denied));
    this.#denied.className = denied === 0 || isShadow ? 'quiet' : 'throttled';
  }
}

/** The clients with the most requests. A client has a row for each of its limits. */
export class BusiestClients {
  #rows = new Rows(byId('busiest-rows'), () => new ClientRow());

  /** @param {Snapshot} snapshot */
  show({ limits }) {
    const keys = limits
      .flatMap((limit) => busiest(limit, limit.top?.requested))
      .toSorted((a, b) => (b.checked ?? b.denied) - (a.checked ?? a.denied));
    byId('busiest').hidden = keys.length === 0;
    byId('no-busiest').hidden = keys.length > 0;
    this.#rows.show(keys.slice(0, ROWS_OF_ALL_LIMITS));
  }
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
 * The keys with the highest counts, then those with the most denials.
 * @param {Limit} limit
 * @param busy the counts; by default units if the limit has a cost, or else requests
 * @returns {readonly Key[]}
 */
function busiest(limit, busy = (isInUnits(limit) ? limit.top?.used : limit.top?.requested) ?? []) {
  const denied = limit.top?.denied ?? [];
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
  return [...busyRows, ...deniedRows].filter(({ key }) => !isGlobalKey(limit, key)).slice(0, ROWS);
}
