/** A table of API keys that can have thousands of rows. Each key leads to its own card. */
import { el, Rows, setText, th } from './dom.js';
import { clientName, count, withDistinctLabels } from './format.js';

/**
 * @typedef {object} KeyRow
 * @property {string} key the ID of the customer
 * @property {string} [label]
 * @property {string} text the second column
 * @property {string} [note] stands next to the name
 * @property {number} [share] the length of a bar, from 0 to 1
 */

const FIRST_ROWS = 10;
const MORE_ROWS = 100;

class Row {
  #button = el('button', { type: 'button', class: 'key' });
  #note = el('span', { class: 'plan quiet' });
  #bar = el('span', { class: 'bar clients', 'aria-hidden': 'true' });
  #text = el('td');
  element = el(
    'tr',
    {},
    el('th', { scope: 'row' }, el('div', { class: 'client' }, this.#button, this.#note), this.#bar),
    this.#text,
  );

  /** @param {() => void} select shows the card of the key */
  constructor(select) {
    this.#button.onclick = select;
  }

  /** @param {KeyRow} row */
  show(row) {
    const { key, text, note = '', share = 0 } = row;
    setText(this.#button, clientName(row));
    this.#button.title = key;
    setText(this.#note, note);
    setText(this.#text, text);
    this.#bar.style.width = `${(100 * share).toFixed(1)}%`;
  }
}

/** Shows the first rows, and says so if there are more. */
export class KeyTable {
  #body = el('tbody');
  #cut = el('span', { class: 'quiet' });
  #next = el('button', { type: 'button', class: 'small' }, 'Show more');
  #more = el('p', { class: 'head more' }, this.#cut, this.#next);
  #rows;
  /** @type {readonly KeyRow[]} */
  #all = [];
  #isComplete = true;
  /** How many rows the user wants to see. */
  #wantedRows = FIRST_ROWS;
  element;

  /**
   * @param {{ name: string, column: string }} table its class, and the title of its second column
   * @param {import('./match-card.js').Select} select
   */
  constructor({ name, column }, select) {
    const head = el('thead', {}, el('tr', {}, th('Key'), th(column)));
    this.element = el('div', {}, el('table', { class: name }, head, this.#body), this.#more);
    this.element.hidden = true;
    this.#rows = new Rows(
      this.#body,
      ({ key }) => new Row(() => select(key)),
      ({ key }) => key,
    );
    this.#next.addEventListener('click', () => {
      this.#wantedRows += MORE_ROWS;
      this.show(this.#all, this.#isComplete);
    });
  }

  /**
   * @param {readonly KeyRow[]} rows
   * @param {boolean} isComplete whether the instance has no other rows
   */
  show(rows, isComplete) {
    this.#all = rows;
    this.#isComplete = isComplete;
    const shown = rows.slice(0, this.#wantedRows);
    this.#rows.show(withDistinctLabels(shown));
    this.element.hidden = rows.length === 0;

    const total = `${isComplete ? '' : 'more than '}${count(rows.length)}`;
    const showsAllRows = shown.length === rows.length;
    const advice = showsAllRows ? ' Search for another key by its label.' : '';
    this.#next.hidden = showsAllRows;
    this.#more.hidden = isComplete && showsAllRows;
    setText(this.#cut, `Only ${count(shown.length)} of ${total} keys are listed.${advice}`);
  }
}
