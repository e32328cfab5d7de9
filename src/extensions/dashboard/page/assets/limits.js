/** The table of all limits. Each name leads to the view of its limit. */
import { callApi } from './api.js';
import { trafficScope } from './coverage.js';
import { byId, el, Rows, setText } from './dom.js';
import { amount, count, percent, plural, ratesText } from './format.js';
import { limitAddress } from './navigation.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */

/** A shorter table is read faster than it is filtered. */
const FILTER_FROM_LIMITS = 10;

class Row {
  #name = el('a');
  #ruleBelowName = el('p', { class: 'quiet narrow-only' });
  #rule = el('td', { class: 'text wide-only' });
  #sharing = el('td', { class: 'text wide-only' });
  #requests = el('td');
  #throttled = el('td');
  element = el(
    'tr',
    {},
    el('th', { scope: 'row' }, this.#name, this.#ruleBelowName),
    this.#rule,
    this.#sharing,
    this.#requests,
    this.#throttled,
  );

  /** @param {Limit} limit */
  show(limit) {
    const { name, sharing, traffic, mode } = limit;
    const denied = traffic?.deniedPerSecond ?? 0;
    const all = denied + (traffic?.allowedPerSecond ?? 0);
    const share = traffic ? percent(denied / (all || 1)) : '–';

    this.#name.href = limitAddress(name);
    setText(this.#name, name);
    setText(this.#ruleBelowName, ruleOf(limit));
    setText(this.#rule, ruleOf(limit));
    setText(this.#sharing, sharing);
    setText(this.#requests, traffic ? amount(all) : '–');
    setText(this.#throttled, mode === 'shadow' ? `${share} if enforced` : share);
    this.#throttled.className = denied > 0 && mode !== 'shadow' ? 'throttled' : 'quiet';
  }
}

/** The table of limits, with its filter. */
export class Limits {
  #rows = new Rows(
    byId('limit-rows'),
    () => new Row(),
    ({ name }) => name,
  );
  #filter = /** @type {HTMLInputElement} */ (byId('limit-filter'));
  /** @type {Snapshot | undefined} */
  #snapshot;
  /**
   * All limits, without their traffic. They are loaded only if snapshots leave some out.
   * @type {readonly Limit[]}
   */
  #configured = [];
  /**
   * Identifies the configuration that `#configured` was requested for.
   * @type {string | undefined}
   */
  #revision;

  constructor() {
    this.#filter.addEventListener('input', () => this.#draw());
  }

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    this.#snapshot = snapshot;
    if (snapshot.limitsLeftOut > 0) void this.#load(`${snapshot.instance} ${snapshot.reload?.at}`);
    this.#draw();
  }

  /** @param {string} revision */
  async #load(revision) {
    if (revision === this.#revision) return;

    this.#revision = revision;
    try {
      this.#configured = /** @type {{ limits: Limit[] }} */ (await callApi('/v1/limits')).limits;
      this.#draw();
    } catch {
      // The note below the table counts the missing limits, and the next snapshot tries again.
      this.#revision = undefined;
    }
  }

  #draw() {
    const snapshot = this.#snapshot;
    if (snapshot === undefined) return;

    const { limits, limitsLeftOut } = snapshot;
    const total = limits.length + limitsLeftOut;
    const names = new Set(limits.map(({ name }) => name));
    const leftOut = limitsLeftOut > 0 ? this.#configured.filter((it) => !names.has(it.name)) : [];
    this.#filter.hidden = total < FILTER_FROM_LIMITS && this.#filter.value === '';
    const wanted = this.#filter.value.trim().toLowerCase();
    const shown = [...limits.toSorted((a, b) => rankOf(a) - rankOf(b)), ...leftOut].filter((it) =>
      `${it.name} ${ruleOf(it)} ${it.sharing}`.toLowerCase().includes(wanted),
    );

    this.#rows.show(shown);
    byId('limits').hidden = shown.length === 0;
    byId('no-limits').hidden = total > 0;
    const scope = snapshot.hasFleetTop ? `, on ${trafficScope(snapshot)}` : '';
    setText(byId('limits-period'), total > 0 ? `in the last minute${scope}` : '');
    setText(byId('limits-note'), noteOf(shown, total));
  }
}

/**
 * Describes what a limit allows: 100/1m by ip.
 * @param {Limit} limit
 */
export function ruleOf({ rates, burst, max, key }) {
  if (max === undefined && rates.length === 0) return 'deny';

  const quota = max === undefined ? ratesText(rates, burst) : `${max} in flight`;
  return `${quota} by ${key.join(' + ')}`;
}

/**
 * Limits that throttle come first, then those with requests. Within these groups, the order of the
 * configuration stays, so that a link does not move away under the pointer.
 * @param {Limit} limit
 */
function rankOf({ traffic }) {
  if (traffic?.deniedPerSecond) return 0;
  return traffic?.allowedPerSecond ? 1 : 2;
}

/**
 * @param {readonly Limit[]} shown
 * @param {number} total
 */
function noteOf(shown, total) {
  const notes = [];
  if (shown.length < total) notes.push(`${count(shown.length)} of ${plural(total, 'limit')}.`);
  if (shown.some(({ traffic }) => traffic === undefined)) {
    notes.push('A dash means unknown: only the busiest limits are counted here.');
  }
  return notes.join(' ');
}
