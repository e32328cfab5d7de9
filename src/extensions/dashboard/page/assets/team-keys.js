/** The keys of a team, from the first page of `GET /v1/customers`. */
import { callApi, messageOf } from './api.js';
import { el, setText } from './dom.js';
import { DetailsLoader } from './following.js';
import { untilText } from './format.js';
import { KeyTable } from './key-table.js';
import { lastUseText, rotationText } from './match-text.js';

/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/customers/last-use-schema.ts').LastUse} LastUse */
/** @typedef {Match['customer'] & Pick<Match, 'client' | 'rotation' | 'blocked'>} Listed */
/** @typedef {Listed & LastUse} Customer */
/** @typedef {{ readonly clients: readonly Customer[], readonly next?: string }} Page */

const HINT = 'Select a key to see its quota and its denials.';

/** Lists the keys of one team, with their last use. */
export class TeamKeys {
  #note = el('p', { class: 'quiet' }, 'Loading…');
  #error = el('p', { class: 'error' });
  element = el('div', { class: 'quota' }, el('p', {}, el('strong', {}, 'Keys')), this.#note);
  #loader = new DetailsLoader(this.element, () => this.#load());
  #table;
  #team;

  /**
   * @param {string} team the name of the team
   * @param {import('./match-card.js').Select} select
   */
  constructor(team, select) {
    this.#team = team;
    this.#table = new KeyTable({ name: 'team-keys', column: 'Last used' }, select);
    this.element.append(this.#error, this.#table.element);
  }

  refresh() {
    this.#loader.loadIfDue();
  }

  async #load() {
    try {
      const query = new URLSearchParams({ team: this.#team });
      const { clients, next } = /** @type {Page} */ (await callApi(`/v1/customers?${query}`));
      this.#table.show(clients.toSorted(byLabel).map(rowOf), next === undefined);
      setText(this.#note, clients.length === 0 ? 'This team has no keys.' : HINT);
      setText(this.#error, '');
      return clients.length;
    } catch (reason) {
      setText(this.#note, '');
      setText(this.#error, `The keys could not be read, because ${messageOf(reason)}.`);
      return 0;
    }
  }
}

const { compare } = new Intl.Collator('en', { numeric: true });

/**
 * Unlike an order by last use, this order keeps the rows in place during a refresh.
 * @param {Customer} a
 * @param {Customer} b
 */
function byLabel(a, b) {
  const unlabeledLast = Number(a.label === undefined) - Number(b.label === undefined);
  return unlabeledLast || compare(a.label ?? '', b.label ?? '');
}

/**
 * @param {Customer} customer
 * @returns {import('./key-table.js').KeyRow}
 */
function rowOf(customer) {
  const { client, label, plan, expires, blocked } = customer;
  const notes = [
    blocked && 'blocked',
    plan && `plan ${plan}`,
    expires && untilText(expires),
    rotationText(customer),
  ];
  const note = notes.filter(Boolean).join(' · ');
  return { key: client, ...(label && { label }), note, text: lastUseText(customer) };
}
