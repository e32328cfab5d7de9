/** The state of a client in one limit, as a search result and the dialog list it. */
import { el, setChildren, setText } from './dom.js';
import { quotaItems } from './explain.js';
import { nameOfMatch } from './match-text.js';

/** @typedef {import('../../../../admin/schemas.ts').LimitSummary} Limit */
/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientQuota} Quota */
/** @typedef {{ match: Match, quota: Quota, limit: Limit | undefined }} Item */
/** @typedef {(match: Match, quota: Quota, limit: Limit) => void} Open shows a quota's dialog */

/** Shows the counters of a quota, and a button that opens its dialog if the limit is known. */
export class QuotaRow {
  #title = el('strong');
  #notes = el('span');
  #details = el('button', { type: 'button', class: 'small' }, 'Details…');
  #counters = el('ul', { class: 'counters' });
  element = el(
    'div',
    { class: 'quota' },
    el('div', { class: 'head' }, el('p', {}, this.#title, this.#notes), this.#details),
    this.#counters,
  );

  /** @param {Item & { readonly title: string, readonly open: Open }} item */
  show({ match, quota, limit, title, open }) {
    const notes = [
      quota.plan && `plan ${quota.plan}`,
      ['override', 'record'].includes(quota.origin) && 'override',
      quota.sharedBy && `shared by its ${quota.sharedBy}`,
      limit?.mode === 'shadow' && 'shadow mode',
      limit?.sharing === 'local' && 'this instance only',
    ];
    setText(this.#title, title);
    setText(this.#notes, ['', ...notes.filter(Boolean)].join(' · '));
    setChildren(this.#counters, quotaItems(quota, limit?.mode ?? 'enforce'));

    this.#details.hidden = limit === undefined;
    this.#details.ariaLabel = `Details… ${nameOfMatch(match)} in ${quota.limit}`;
    this.#details.onclick = () => limit && open(match, quota, limit);
  }
}
