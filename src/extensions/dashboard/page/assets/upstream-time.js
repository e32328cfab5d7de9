/** Ranks the clients of a limit by the time that upstreams have spent on them. */
import { isGlobalKey, KeyButton } from './client.js';
import { el, Rows, setText, th } from './dom.js';
import { secondsText, wholeSeconds, withDistinctLabels } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {NonNullable<Limit['top']>['requested'][number]} Entry */
/** @typedef {{ readonly limit: Limit, readonly entry: Entry, readonly mostMs: number }} Row */

const ROWS = 3;
/** Long times stay in seconds, so that the rows of a table can be compared at a glance. */
const WHOLE_SECONDS_FROM_MS = 1_000_000;

class TimeRow {
  #key = new KeyButton();
  #bar = el('span', { class: 'bar clients', 'aria-hidden': 'true' });
  #time = el('td');
  element = el('tr', {}, el('th', { scope: 'row' }, this.#key.element, this.#bar), this.#time);

  /** @param {Row} row */
  show({ limit, entry, mostMs }) {
    const ms = entry.count;
    const seconds = ms / 1_000;
    this.#key.show(limit, entry);
    setText(this.#time, ms < WHOLE_SECONDS_FROM_MS ? secondsText(seconds) : wholeSeconds(seconds));
    this.#bar.style.width = `${((100 * ms) / mostMs).toFixed(1)}%`;
    this.#bar.style.setProperty('--throttled-part', '0%');
  }
}

/** The table in the view of a limit. It is hidden if no request has been forwarded. */
export class UpstreamTimes {
  #body = el('tbody');
  #rows = new Rows(
    this.#body,
    () => new TimeRow(),
    ({ limit, entry }) => `${limit.name} ${entry.key}`,
  );
  #title = th('');
  element = el(
    'table',
    { class: 'keys upstream-time' },
    el('thead', {}, el('tr', {}, this.#title, th('Time'))),
    this.#body,
  );

  /** @param {Limit} limit */
  show(limit) {
    const entries = (limit.top?.upstreamMs ?? []).filter(({ key }) => !isGlobalKey(limit, key));
    const mostMs = Math.max(1, ...entries.map(({ count }) => count));
    this.element.hidden = entries.length === 0;
    const shown = withDistinctLabels(entries).slice(0, ROWS);
    setText(this.#title, `Most upstream time${entries.length > ROWS ? ` (top ${ROWS})` : ''}`);
    this.#rows.show(shown.map((entry) => ({ limit, entry, mostMs })));
  }
}
