/** The dialog of a client is about one limit. This part of it shows the others that throttle. */
import { callApi } from './api.js';
import { el, Rows, setChildren } from './dom.js';
import { denialItems, skippedText } from './explain.js';
import { limitNamed } from './known-limits.js';
import { QuotaRow } from './quota-row.js';

/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchResult} SearchResult */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientQuota} Quota */

const SEVERAL_PARTS = 'To see the limits that count by one part of this key, search for that part.';

/** Lists the other limits that throttle a client, and the recent denials of a customer. */
export class OtherLimits {
  #quotas = el('div');
  #notes = el('ul', { class: 'quota quiet' });
  element = el('div', { id: 'client-others' }, this.#quotas, this.#notes);
  #rows = new Rows(
    this.#quotas,
    () => new QuotaRow(),
    ({ quota }) => quota.limit,
  );
  #open;

  /** @param {import('./quota-row.js').Open} open shows the dialog for another limit */
  constructor(open) {
    this.#open = open;
  }

  clear() {
    this.#rows.show([]);
    setChildren(this.#notes, []);
  }

  /**
   * @param {string} client the ID of the client
   * @param {string} shownLimit the name of the limit that the dialog is about
   * @param {() => boolean} isWanted whether the dialog still waits for this response
   */
  async load(client, shownLimit, isWanted) {
    const body = { text: client, among: [] };
    const result = /** @type {SearchResult} */ (await callApi('/v1/search', body));
    if (!isWanted()) return;

    const found = result.matches.find((each) => each.client === client) ?? result.selected;
    const match = found ?? { client, matchedBy: 'value' };
    const { quotas = [], skipped = [] } = match;
    const others = quotas.filter((quota) => quota.limit !== shownLimit && throttles(quota));
    const items = others.map((quota) => {
      const title = `Also throttled by ${quota.limit}`;
      return { match, quota, limit: limitNamed(quota.limit), title, open: this.#open };
    });
    this.#rows.show(items);

    const hasSeveralParts = (limitNamed(shownLimit)?.key.length ?? 1) > 1;
    const gaps = hasSeveralParts ? SEVERAL_PARTS : skippedText(skipped);
    setChildren(this.#notes, [...denialItems(match), ...(gaps === '' ? [] : [el('li', {}, gaps)])]);
  }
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
