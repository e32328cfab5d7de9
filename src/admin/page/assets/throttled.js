/** Who is throttled: by which limits, on which routes, and since when. */
import { KeyButton } from './client.js';
import { byId, el, Rows, setText } from './dom.js';
import { listed, plural, timeOf } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {NonNullable<Limit['top']>['denied'][number] & { readonly limit: Limit }} Denied */

const ROWS = 6;

class Row {
  #key = new KeyButton();
  #times = el('span');
  #where = el('p', { class: 'quiet' });
  element = el('li', {}, this.#key.element, this.#times, this.#where);

  /**
   * @param {{ readonly denied: readonly [Denied, ...Denied[]], readonly at: string }} item by each
   *   limit
   */
  show({ denied, at }) {
    const [{ limit, count, since, routes = [], ...key }] = denied;
    this.#key.show(limit, key);
    const ban = denied.some(({ banned }) => banned) ? ', banned' : '';
    setText(this.#times, `${plural(count, 'request')}${ban}`);
    const time = since && `since ${timeOf(since, at)}`;
    const where = limit.routes.length > 1 && routes.length > 0 && `on ${listed(routes)}`;
    setText(
      this.#where,
      [listed(denied.map((by) => by.limit.name)), time, where].filter(Boolean).join(' '),
    );
  }
}

/** The section of the page that lists the throttled clients. */
export class Throttled {
  #rows = new Rows(byId('throttled'), () => new Row());
  #none = byId('not-throttled');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { limits, at } = snapshot;
    const all = limits
      .filter(({ mode }) => mode === 'enforce')
      .flatMap((limit) => (limit.top?.denied ?? []).map((entry) => ({ ...entry, limit })))
      .toSorted((a, b) => b.count - a.count);
    const clients = [...Map.groupBy(all, ({ key }) => key).values()];
    this.#rows.show(
      clients.slice(0, ROWS).map((denied) => ({ denied: /** @type {[Denied]} */ (denied), at })),
    );
    setText(this.#none, noteOf(snapshot, all.length > 0));
  }
}

/**
 * Shows that no client is throttled only if that is known of every instance and limit.
 * @param {Snapshot} snapshot
 * @param {boolean} hasClients whether any throttled client is listed
 */
function noteOf({ fleetTop, fleet }, hasClients) {
  const others = fleet?.otherThrottlingLimits ?? [];
  if (others.length > 0) return `Not listed: clients that are throttled by ${listed(others)}.`;
  if (fleet?.sampledFrom !== undefined) {
    return hasClients ? 'Counted on a sample of the instances.' : 'None on the sampled instances.';
  }
  if (hasClients) return '';

  const isComplete = fleet !== undefined && fleet.missing === 0 && fleet.error === undefined;
  if (isComplete || !fleetTop) return 'No client is throttled.';
  if (fleet !== undefined && fleet.instances > 1) return 'None on the instances that responded.';
  return 'None on this instance.';
}
