/** The dialog of a client is about one limit. This part of it shows the others that throttle. */
import { callApi, messageOf } from './api.js';
import { el, Rows, setChildren, setText } from './dom.js';
import { denialItems, quotaItems } from './explain.js';
import { limitNamed } from './known-limits.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchResult} SearchResult */
/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientQuota} Quota */
/** @typedef {(limit: Limit, quota: Quota, match: Match) => void} Open */

class Row {
  #title = el('strong');
  #button = el('button', { type: 'button', class: 'small' }, 'Details…');
  #counters = el('ul', { class: 'counters' });
  element = el(
    'div',
    { class: 'quota' },
    el('p', { class: 'head' }, this.#title, this.#button),
    this.#counters,
  );
  #open;

  /** @param {Open} open */
  constructor(open) {
    this.#open = open;
  }

  /** @param {{ readonly quota: Quota, readonly match: Match }} item */
  show({ quota, match }) {
    const limit = limitNamed(quota.limit);
    const shared = quota.sharedBy ? `, shared by its ${quota.sharedBy}` : '';
    setText(this.#title, `Also throttled by ${quota.limit}${shared}`);
    setChildren(this.#counters, quotaItems(quota, 'enforce'));
    this.#button.hidden = limit === undefined;
    this.#button.ariaLabel = `Details… ${quota.limit}`;
    this.#button.onclick = () => limit && this.#open(limit, quota, match);
  }
}

/** Lists the other limits that throttle a client, and the recent denials of a customer. */
export class OtherLimits {
  #quotas = el('div');
  #notes = el('ul', { class: 'quota quiet' });
  element = el('div', { id: 'client-others' }, this.#quotas, this.#notes);
  #rows;

  /** @param {Open} open shows the dialog for another limit */
  constructor(open) {
    this.#rows = new Rows(
      this.#quotas,
      () => new Row(open),
      ({ quota }) => quota.limit,
    );
  }

  clear() {
    this.#rows.show([]);
    setChildren(this.#notes, []);
  }

  /**
   * @param {Match | undefined} client
   * @param {string} shownLimit the name of the limit that the dialog is about
   * @param {() => boolean} isWanted whether the dialog still waits for this response
   */
  async load(client, shownLimit, isWanted) {
    if (client === undefined) return;

    try {
      const text = client.client;
      const result = /** @type {SearchResult} */ (await callApi('/v1/search', { text }));
      if (!isWanted()) return;

      const match = result.matches.find((each) => each.client === text) ?? client;
      const others = match.quotas?.filter((each) => each.limit !== shownLimit) ?? [];
      this.#rows.show(others.filter(throttles).map((quota) => ({ quota, match })));
      const unknown = result.unavailable.map((name) => `The store of ${name} is unreachable.`);
      setChildren(this.#notes, [...unknown.map(errorItem), ...denialItems(match)]);
    } catch (reason) {
      const text = `Other limits could not be read, because ${messageOf(reason)}.`;
      if (isWanted()) setChildren(this.#notes, [errorItem(text)]);
    }
  }
}

/** @param {string} text */
function errorItem(text) {
  return el('li', { class: 'error' }, text);
}

/**
 * A short window can have room again whenever it is read, so the top keys count, too.
 * @param {Quota} quota
 */
function throttles({ limit: name, key, counters, bannedMs }) {
  const limit = limitNamed(name);
  if (limit?.mode === 'shadow') return false;
  if (bannedMs !== undefined || counters.some(({ remaining }) => remaining === 0)) return true;
  return limit?.top?.denied.some((entry) => entry.key === key) === true;
}
