/** Who is throttled: by which limits, on which routes, and since when. */
import { isGlobalKey, KeyButton } from './client.js';
import { addUp, groupByClient, identityOf } from './client-totals.js';
import { byId, el, Rows, setText } from './dom.js';
import { listed, planText, plural, span, sumOf, timeOf, withDistinctLabels } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {NonNullable<Limit['top']>['denied'][number] & { readonly limit: Limit }} Denied */
/** @typedef {ReturnType<typeof addUp> & { readonly denied: readonly Denied[] }} Client */

const ROWS = 6;
/** A trap bans at the first request, so banned clients get further rows after the busiest. */
const EXTRA_ROWS_FOR_BANS = 3;

class Row {
  #key = new KeyButton();
  #times = el('span');
  #where = el('p', { class: 'quiet' });
  element = el('li', {}, this.#key.element, this.#times, this.#where);

  /** @param {Client & { readonly at: string }} client */
  show({ denied, requests, isExact, at }) {
    // The dialog of the client opens for the limit that has banned it.
    const longestBan = longestBanOf(denied);
    const first = longestBan ?? denied[0];
    if (first === undefined) return;

    const { limit, ...key } = first;
    const [since] = denied.flatMap((entry) => entry.since ?? []).toSorted();
    const routes = [...new Set(denied.flatMap((entry) => entry.routes ?? []))];
    this.#key.show(limit, key);
    const ban = longestBan ? `, ${banText(longestBan)}` : '';
    setText(this.#times, `${isExact ? '' : 'at least '}${plural(requests, 'request')}${ban}`);

    const limits = listed(denied.map(limitText));
    const hasManyRoutes = denied.some((by) => by.limit.routes.length > 1);
    const where = hasManyRoutes && routes.length > 0 ? ` on ${listed(routes)}` : '';
    // The count covers at most two minutes, so it must not read as the count since this time.
    const start = since === undefined ? '' : ` · throttling began at ${timeOf(since, at)}`;
    setText(this.#where, `${limits}${where}${start}`);
  }
}

/** The section of the page that lists the throttled clients. */
export class Throttled {
  /** @type {Rows<Client & { readonly at: string }>} */
  #rows = new Rows(byId('throttled'), () => new Row(), identityOfDenied);
  #none = byId('not-throttled');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { limits, at } = snapshot;
    const enforced = limits.filter(({ mode }) => mode === 'enforce');
    const { clients, shared } = deniedBy(enforced);
    const otherBanned = clients.slice(ROWS).filter(({ denied }) => longestBanOf(denied));
    const shown = [...clients.slice(0, ROWS), ...otherBanned.slice(0, EXTRA_ROWS_FOR_BANS)];
    this.#rows.show(shown.map((client) => ({ ...client, at })));
    const notes = [
      cutText(shown.length, clients.length, enforced),
      ...shared.map(sharedText),
      noteOf(snapshot, clients.length + shared.length > 0),
    ];
    setText(this.#none, notes.join(' ').trim());
  }
}

/**
 * Returns the clients that limits have denied, with the most requests first, and the keys that all
 * clients share.
 * @param {readonly Limit[]} limits all in the same mode, because their counts are added up
 */
export function deniedBy(limits) {
  const all = limits
    .flatMap((limit) => (limit.top?.denied ?? []).map((entry) => ({ ...entry, limit })))
    .toSorted((a, b) => b.count - a.count);
  const ofClients = all.filter(({ limit, key }) => !isGlobalKey(limit, key));
  const shared = all.filter(({ limit, key }) => isGlobalKey(limit, key));
  const clients = groupByClient(withDistinctLabels(ofClients))
    .map((denied) => ({ denied, ...addUp(denied) }))
    .toSorted((a, b) => b.requests - a.requests);
  return { clients, shared };
}

/**
 * Says that a list of clients is cut, by the page or already in the snapshot. The text is empty if
 * the list is complete.
 * @param {number} shown the number of rows
 * @param {number} known the number of clients in the snapshot
 * @param {readonly Limit[]} limits whose clients the list has
 * @param {'denied' | 'requested'} [list]
 */
export function cutText(shown, known, limits, list = 'denied') {
  const lacksKeys = limits.some(
    ({ top, totals }) => top && totals && totals[list] > sumOf(top[list].map(({ count }) => count)),
  );
  if (shown === 0 || (shown === known && !lacksKeys)) return '';
  return `Only the top ${plural(shown, 'client is', 'clients are')} listed. sluice top shows more.`;
}

/**
 * Identifies a client of {@link deniedBy}, whichever limits deny it.
 * @param {Client} client
 */
export function identityOfDenied({ denied: [first] }) {
  return first === undefined ? '' : identityOf(first.limit, first.key);
}

/**
 * Names a limit, and the plan that the client has in it.
 * @param {Denied} denied
 */
export function limitText(denied) {
  const plan = planText(denied);
  return plan === '' ? denied.limit.name : `${denied.limit.name} (${plan})`;
}

/**
 * Returns the entry of the limit whose ban of a client ends last, unless all bans have ended.
 * @param {readonly Denied[]} denied
 */
export function longestBanOf(denied) {
  const bans = denied.filter(({ banned, bannedMs }) => banned && bannedMs !== 0);
  return bans.toSorted((a, b) => (b.bannedMs ?? 0) - (a.bannedMs ?? 0))[0];
}

/**
 * Describes a ban, with its remaining time if that is known.
 * @param {Pick<Denied, 'bannedMs'>} denied by a limit that has banned the client
 */
export function banText({ bannedMs }) {
  return bannedMs === undefined ? 'banned' : `banned for ${span(bannedMs + 999)}`;
}

/** @param {Denied} denied by a key that all clients share */
function sharedText({ limit, count, error }) {
  const requests = plural(count - error, 'request');
  return `${limit.name} counts all clients together, and has throttled ${requests}.`;
}

/**
 * Shows that no client is throttled only if that is known of every instance and limit.
 * @param {Snapshot} snapshot
 * @param {boolean} hasClients whether any throttled client is listed
 */
function noteOf({ hasFleetTop, fleet }, hasClients) {
  const others = fleet?.otherThrottlingLimits ?? [];
  if (others.length > 0) return `Not listed: clients that are throttled by ${listed(others)}.`;
  if (fleet?.sampledFrom !== undefined) {
    return hasClients ? 'Counted on a sample of the instances.' : 'None on the sampled instances.';
  }
  if (hasClients) return '';

  const isComplete = fleet !== undefined && fleet.missing === 0 && fleet.error === undefined;
  if (isComplete || !hasFleetTop) return 'No client is throttled.';
  if (fleet !== undefined && fleet.instances > 1) return 'None on the instances that responded.';
  return 'None on this instance.';
}
