/** The keys of a team, from `GET /v1/customers`. */
import { callApi, messageOf } from './api.js';
import { el, setText } from './dom.js';
import { DetailsLoader } from './following.js';
import { untilText } from './format.js';
import { KeyTable } from './key-table.js';
import { lastUseText, rotationText } from './match-text.js';

/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/customers/last-use-schema.ts').LastUse} LastUse */
/** @typedef {Match['customer'] & Pick<Match, 'client' | 'rotation'> & LastUse} Customer */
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
    const table = { name: 'team-keys', column: 'Last used' };
    this.#table = new KeyTable(table, select, () => this.#loader.load());
    this.element.append(this.#error, this.#table.element);
  }

  refresh() {
    this.#loader.loadIfDue();
  }

  async #load() {
    try {
      const { customers, isComplete } = await this.#read();
      this.#table.show(customers.toSorted(byLabel).map(rowOf), isComplete);
      setText(this.#note, customers.length === 0 ? 'This team has no keys.' : HINT);
      setText(this.#error, '');
    } catch (reason) {
      setText(this.#note, '');
      setText(this.#error, `The keys could not be read, because ${messageOf(reason)}.`);
    }
  }

  /** Reads only as many pages as the user wants to see. */
  async #read() {
    /** @type {Customer[]} */
    const customers = [];
    const query = new URLSearchParams({ team: this.#team });
    while (customers.length < this.#table.wantedRows) {
      const { clients, next } = /** @type {Page} */ (await callApi(`/v1/customers?${query}`));
      customers.push(...clients);
      if (next === undefined) return { customers, isComplete: true };
      query.set('after', next);
    }
    return { customers, isComplete: false };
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
  const { client, label, plan, expires } = customer;
  const notes = [plan && `plan ${plan}`, expires && untilText(expires), rotationText(customer)];
  const note = notes.filter(Boolean).join(' · ');
  return { key: client, ...(label && { label }), note, text: lastUseText(customer) };
}
