/** All clients together: the number of addresses, and the busiest networks and user agents. */
import { TimeChart } from './chart.js';
import { byId, el, Rows, setText } from './dom.js';
import { fleetNoun } from './fleet.js';
import { amount, count, percent, timeOf } from './format.js';
import { SCRAPERS_RECIPE } from './recipes.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {Snapshot['crowd']['networks'][number]} Group */

class GroupRow {
  #name = el('span', { class: 'name' });
  #bar = el('span', { class: 'bar clients', 'aria-hidden': 'true' });
  #share = el('td');
  element = el('tr', {}, el('th', { scope: 'row' }, this.#name, this.#bar), this.#share);

  /** @param {{ readonly name: string, readonly share: number, readonly isRest: boolean }} row */
  show({ name, share, isRest }) {
    setText(this.#name, name);
    this.#name.title = name;
    this.#name.className = isRest ? 'quiet' : 'name';
    this.#bar.style.width = isRest ? '0' : `${(100 * share).toFixed(1)}%`;
    setText(this.#share, percent(share));
  }
}

/** The chart of client addresses, and the tables of networks and user agents. */
export class Crowd {
  #panels = ['addresses-panel', 'networks-panel', 'agents-panel'].map(byId);
  #chart = new TimeChart({
    title: 'Distinct client addresses over the last 15 minutes',
    shape: 'lines',
    series: [{ label: 'in one minute', color: 'clients' }],
    format: (value) => (value < 1_000 ? count(value) : amount(value)),
    minTop: 10,
  });
  #inFleet = el('span');
  #networks = new Rows(byId('network-rows'), () => new GroupRow());
  #userAgents = new Rows(byId('agent-rows'), () => new GroupRow());

  constructor() {
    const link = el('a', { href: SCRAPERS_RECIPE.href }, SCRAPERS_RECIPE.text);
    byId('addresses').append(this.#chart.element, el('p', { class: 'quiet' }, this.#inFleet, link));
  }

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { at, history, crowd, fleet } = snapshot;
    const hasClients = crowd.addresses > 0 || crowd.history.some((addresses) => addresses > 0);
    for (const panel of this.#panels) panel.hidden = !hasClients;
    this.#chart.show({ at, stepSeconds: history.stepSeconds, values: [crowd.history] });

    const instances = fleet?.instances ?? 1;
    const scope = instances > 1 ? `${count(instances)} ${fleetNoun(snapshot)}s` : 'this instance';
    const together = `Distinct addresses in the last minute on ${scope}`;
    setText(this.#inFleet, instances > 1 ? `${together}: ${count(crowd.addresses)}. ` : '');
    for (const id of ['networks-scope', 'agents-scope']) setText(byId(id), `on ${scope}`);

    this.#networks.show(rowsOf(crowd.networks, crowd.requests, 'networks'));
    this.#userAgents.show(rowsOf(crowd.userAgents, crowd.requests, 'user agents'));
  }
}

/**
 * Returns the share of each group, followed by the share of all that are not listed.
 * @param {readonly Group[]} groups
 * @param {number} total the requests of all clients
 * @param {string} kind what the groups are, in the plural
 */
function rowsOf(groups, total, kind) {
  const rows = groups.map(({ name, requests }) => ({
    name,
    share: requests / total,
    isRest: false,
  }));
  const rest = groups.reduce((left, { requests }) => left - requests, total);
  if (rest <= 0) return rows;

  const name = groups.length > 0 ? `Other ${kind}` : `Many ${kind}, and none stands out`;
  return [...rows, { name, share: rest / total, isRest: true }];
}

/**
 * Warns about a sudden multiple of client addresses. It may also be a rush of real visitors.
 * @param {Snapshot} snapshot
 * @returns {import('./problem.js').Problem[]}
 */
export function crowdProblems({ crowd, at }) {
  const { surge, networks, userAgents, requests, addresses } = crowd;
  if (surge === undefined) return [];

  const now = count(crowd.history.at(-1) ?? addresses);
  const numbers =
    `${now} addresses in the last minute, usually ${count(surge.usualAddresses)}. ` +
    `Since ${timeOf(surge.since, at)}`;
  const more = [
    numbers,
    majorityText('user agent', userAgents, requests),
    majorityText('network', networks, requests),
  ];
  return [{ level: 'warn', title: 'Sudden crowd of clients', more, link: SCRAPERS_RECIPE }];
}

/**
 * Names the group that sends most of the requests, if there is one.
 * @param {string} kind
 * @param {readonly Group[]} groups
 * @param {number} total the requests of all clients
 */
function majorityText(kind, [busiest], total) {
  if (busiest === undefined || busiest.requests <= total / 2) return undefined;
  return `${percent(busiest.requests / total)} of the requests have the ${kind} ${busiest.name}`;
}
