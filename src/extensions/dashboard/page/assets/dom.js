/** Creates elements from text only, so that text from clients cannot become markup. */

const HOUR_MS = 3_600_000;

/** Matches a port, together with its host if that is an IPv4 address. */
const WITH_PORT = /((?:\b\d{1,3}(?:\.\d{1,3}){3})?:\d+\b)/;

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Readonly<Record<string, string | undefined>>} [attributes]
 * @param {...(Node | string)} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function el(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes))
    if (value !== undefined) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/**
 * @param {string} text
 * @param {string} [name]
 * @param {'col' | 'row'} [scope]
 */
export function th(text, name = '', scope = 'col') {
  return el('th', { scope, class: name === '' ? undefined : name }, text);
}

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (element === null) throw new Error(`the page has no ${id}`);
  return element;
}

/**
 * Changes the page only if the text differs.
 * @param {Node} node
 * @param {string} text
 */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/**
 * Sets a text that may contain addresses. Lines break neither in a port nor in its IPv4 address.
 * @param {HTMLElement} element
 * @param {string} text
 */
export function setAddressText(element, text) {
  if (element.textContent === text) return;

  // `split` puts what the pattern has matched at the odd positions.
  const pieces = text.split(WITH_PORT);
  element.replaceChildren(
    ...pieces.map((piece, i) => (i % 2 === 0 ? piece : el('span', { class: 'whole' }, piece))),
  );
}

/**
 * Replaces the children of `parent` if `from`, the data that they show, has changed.
 * @param {HTMLElement} parent
 * @param {unknown} from
 * @param {() => readonly (Node | string)[]} build
 */
export function rebuild(parent, from, build) {
  const text = JSON.stringify(from) ?? '';
  if (built.get(parent) === text) return;
  built.set(parent, text);
  parent.replaceChildren(...build());
}

/** @type {WeakMap<HTMLElement, string>} */
const built = new WeakMap();

/**
 * One element for each item. They are reused in their order, so that the focus and selections stay.
 * @template Item
 */
export class Rows {
  #parent;
  #create;
  /** @type {{ readonly element: HTMLElement, show(item: Item): void }[]} */
  #rows = [];

  /**
   * @param {HTMLElement} parent
   * @param {() => { readonly element: HTMLElement, show(item: Item): void }} create
   */
  constructor(parent, create) {
    this.#parent = parent;
    this.#create = create;
  }

  /** @param {readonly Item[]} items */
  show(items) {
    while (this.#rows.length > items.length) this.#rows.pop()?.element.remove();
    for (const [i, item] of items.entries()) {
      const row = this.#rows[i] ?? this.#create();
      if (row !== this.#rows[i]) this.#parent.append(row.element);
      this.#rows[i] = row;
      row.show(item);
    }
  }
}

/**
 * @param {string} hours the choice in a form; empty for no end
 * @returns {string | undefined} the value of `expires` for a record
 */
export function expiryAfter(hours) {
  return hours === '' ? undefined : new Date(Date.now() + Number(hours) * HOUR_MS).toISOString();
}
