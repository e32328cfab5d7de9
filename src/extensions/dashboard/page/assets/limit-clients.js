/** The busiest clients of one limit, and those of all limits together. */
import { isGlobalKey, KeyButton, openGlobalQuota } from './client.js';
import { addUp, groupByClient, identityOf } from './client-totals.js';
import { byId, el, Rows, setText } from './dom.js';
import { count, isBudget, money, planText, withDistinctLabels } from './format.js';
import { remainderText, totalsText } from './limit-totals.js';
import { limitAddress } from './navigation.js';
import { banText, cutText, longestBanOf } from './throttled.js';
import { UpstreamTimes } from './upstream-time.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {NonNullable<Limit['top']>['denied'][number]} Entry */
/** @typedef {Entry & { readonly limit: Limit }} LimitEntry */
/**
 * One row of the table of a limit. `checked` is the requests or units of the key, if it is among
 * the busiest. `most` is the highest count of its limit, for which the bar has its full width.
 *
 * @typedef {Omit<LimitEntry, 'count'> & { readonly checked: number | undefined,
 *   readonly denied: number, readonly most: number }} Key
 */

const ROWS = 5;
const ROWS_OF_ALL_LIMITS = 12;

class KeyRow {
  #key = new KeyButton();
  #plan = el('span', { class: 'plan quiet' });
  #bar = el('span', { class: 'bar', 'aria-hidden': 'true' });
  #checked = el('td');
  #denied = el('td');
  element = el(
    'tr',
    {},
    el(
      'th',
      { scope: 'row' },
      el('div', { class: 'client' }, this.#key.element, this.#plan),
      this.#bar,
    ),
    this.#checked,
    this.#denied,
  );

  /** @param {Key} client */
  show(client) {
    const { limit, checked, denied, most } = client;
    this.#key.show(limit, client);
    setText(this.#plan, planText(client));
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
  #rows = new Rows(
    byId('limit-client-rows'),
    () => new KeyRow(),
    ({ limit, key }) => `${limit.name} ${key}`,
  );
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
  return isShared ? 'This limit counts all clients together.' : 'No requests in this period.';
}

/**
 * Returns whether the key of a limit is `global`, or has it as an alternative.
 * @param {Limit} limit
 */
function hasGlobalKey({ key }) {
  return key.length === 1 && key.join().split('|').includes('global');
}

/** One of the limits of a client, with the plan and the ban that the client has in it. */
class LimitOfClient {
  #link = el('a');
  #plan = el('span', { class: 'plan quiet' });
  #ban = el('span', { class: 'ban' });
  element = el('span', {}, this.#link, ' ', this.#plan, ' ', this.#ban);

  /** @param {LimitEntry} entry */
  show(entry) {
    const { limit } = entry;
    const plan = planText(entry);
    const denied = denialsOf(entry);
    this.#link.href = limitAddress(limit.name);
    setText(this.#link, limit.mode === 'shadow' ? `${limit.name} (shadow mode)` : limit.name);
    setText(this.#plan, plan === '' ? '' : `(${plan})`);
    setText(this.#ban, denied?.bannedMs ? banText(denied) : '');
  }
}

class ClientRow {
  #key = new KeyButton();
  #header = el('th', { scope: 'row' }, this.#key.element);
  #limits = new Rows(
    this.#header,
    () => new LimitOfClient(),
    ({ limit }) => limit.name,
  );
  #requested = el('td');
  #denied = el('td');
  element = el('tr', {}, this.#header, this.#requested, this.#denied);

  /** @param {ReturnType<typeof clientOf>} client */
  show({ entries, main, requested, denied }) {
    if (main === undefined) return;

    this.#key.show(main.limit, main);
    this.#limits.show(entries);
    setText(this.#requested, totalText(requested));
    setText(this.#denied, totalText(denied));
    this.#denied.className = denied.requests === 0 ? 'quiet' : 'throttled';
  }
}

/** The clients with the most requests. Each client has one row, which lists its limits. */
export class BusiestClients {
  #rows = new Rows(
    byId('busiest-rows'),
    () => new ClientRow(),
    ({ main }) => (main === undefined ? '' : identityOf(main.limit, main.key)),
  );

  /** @param {Snapshot} snapshot */
  show({ limits }) {
    const entries = limits.flatMap((limit) => entriesOf(limit, limit.top?.requested ?? []));
    const clients = groupByClient(withDistinctLabels(entries))
      .map(clientOf)
      .toSorted((a, b) => b.requested.requests - a.requested.requests);
    byId('busiest').hidden = clients.length === 0;
    byId('no-busiest').hidden = clients.length > 0;
    const shown = clients.slice(0, ROWS_OF_ALL_LIMITS);
    this.#rows.show(shown);
    setText(byId('busiest-cut'), cutText(shown.length, clients.length, limits, 'requested'));
  }
}

/**
 * Adds up the requests of one client. Its dialog opens for `main`, the limit that bans it, or else
 * the limit that throttles it most.
 * @param {readonly (LimitEntry & { readonly isBusy: boolean })[]} entries one for each limit
 */
function clientOf(entries) {
  const enforced = entries.filter(({ limit }) => limit.mode === 'enforce');
  const denials = enforced.flatMap((entry) => {
    const denied = denialsOf(entry);
    return denied === undefined ? [] : [{ ...denied, limit: entry.limit }];
  });
  const mostDenied = denials.toSorted((a, b) => b.count - a.count)[0];
  const mainLimit = (longestBanOf(denials) ?? mostDenied)?.limit;
  const main = entries.find(({ limit }) => limit === mainLimit) ?? entries[0];

  const { requests, isExact } = addUp(entries);
  const requested = { requests, isExact: isExact && entries.every(({ isBusy }) => isBusy) };
  return { entries, main, requested, denied: addUp(denials) };
}

/**
 * Returns the entry of a key in the list of the keys that its limit has denied.
 * @param {Pick<LimitEntry, 'limit' | 'key'>} entry
 */
function denialsOf({ limit, key }) {
  return limit.top?.denied.find((denied) => denied.key === key);
}

/** @param {ReturnType<typeof addUp>} total */
function totalText({ requests, isExact }) {
  return isExact ? count(requests) : `≥ ${count(requests)}`;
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
 * Lists the busiest clients of a limit, and then its other throttled clients, for which `isBusy` is
 * false. The total of such a client is unknown, so its `count` is that of its throttled requests.
 * @param {Limit} limit
 * @param {readonly Entry[]} busy the keys with the most requests or units
 */
function entriesOf(limit, busy) {
  const busyKeys = new Set(busy.map(({ key }) => key));
  const onlyDenied = (limit.top?.denied ?? []).filter(({ key }) => !busyKeys.has(key));
  return [...busy, ...onlyDenied]
    .filter(({ key }) => !isGlobalKey(limit, key))
    .map((entry) => ({ ...entry, limit, isBusy: busyKeys.has(entry.key) }));
}

/**
 * Returns the rows of a limit. They count units if the limit has a cost, or else requests.
 * @param {Limit} limit
 * @returns {readonly Key[]}
 */
function busiest(limit) {
  const busy = (isInUnits(limit) ? limit.top?.used : limit.top?.requested) ?? [];
  // The highest count gets a bar of the full width.
  const most = Math.max(1, ...[...busy, ...(limit.top?.denied ?? [])].map((row) => row.count));

  const shown = withDistinctLabels(entriesOf(limit, busy)).slice(0, ROWS);
  return shown.map((entry) => {
    const checked = entry.isBusy ? entry.count : undefined;
    return { ...entry, checked, denied: denialsOf(entry)?.count ?? 0, most };
  });
}
