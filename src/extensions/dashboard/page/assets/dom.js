/** Creates elements from text only, so that text from clients cannot become markup. */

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
 * Fills a field, unless the user has edited or emptied it since its form was reset.
 * @param {HTMLInputElement} field
 * @param {string} text
 */
export function setDefault(field, text) {
  if (field.defaultValue !== text) field.defaultValue = text;
}

/**
 * Changes the page only if the elements differ, so that selected text stays selected.
 * @param {HTMLElement} parent
 * @param {readonly HTMLElement[]} children without listeners, because they may be dropped
 */
export function setChildren(parent, children) {
  for (const [i, child] of children.entries()) {
    const previous = parent.children[i];
    if (previous === undefined) parent.append(child);
    else if (!previous.isEqualNode(child)) previous.replaceWith(child);
  }
  for (const child of [...parent.children].slice(children.length)) child.remove();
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
 * @template Item
 * @typedef {{ readonly element: HTMLElement, show(item: Item): void, destroy?(): void }} Row
 */

/**
 * One element for each item. An element stays with its item when the order changes, so the focus
 * never passes to another client.
 * @template Item
 */
export class Rows {
  #parent;
  #create;
  #keyOf;
  /** @type {Map<string, Row<Item>>} */
  #rows = new Map();

  /**
   * @param {HTMLElement} parent the rows follow its other children
   * @param {(item: Item) => Row<Item>} create
   * @param {(item: Item) => string} keyOf identifies an item from one snapshot to the next
   */
  constructor(parent, create, keyOf) {
    this.#parent = parent;
    this.#create = create;
    this.#keyOf = keyOf;
  }

  /** @param {readonly Item[]} items */
  show(items) {
    const previous = this.#rows;
    this.#rows = new Map();
    for (const item of items) {
      let key = this.#keyOf(item);
      // Two problems can have the same title, and a file can list a client twice.
      while (this.#rows.has(key)) key += '\n';

      const row = previous.get(key) ?? this.#create(item);
      previous.delete(key);
      this.#rows.set(key, row);
      row.show(item);
    }

    for (const row of previous.values()) {
      if (hasFocus(row.element)) focusSectionOf(row.element);
      row.element.remove();
      row.destroy?.();
    }
    this.#arrange([...this.#rows.values()].map(({ element }) => element));
  }

  /**
   * Moving an element takes the focus from it, so the other rows move around the focused row.
   * @param {readonly HTMLElement[]} elements in their new order
   */
  #arrange(elements) {
    const fixed =
      elements.find(hasFocus) ?? elements.find((each) => each.parentNode) ?? elements[0];
    if (fixed === undefined) return;
    if (fixed.parentNode === null) this.#parent.append(fixed);

    const position = elements.indexOf(fixed);
    let next = fixed;
    for (const element of elements.slice(0, position).reverse()) {
      if (element.nextSibling !== next) next.before(element);
      next = element;
    }
    let last = fixed;
    for (const element of elements.slice(position + 1)) {
      if (last.nextSibling !== element) last.after(element);
      last = element;
    }
  }
}

/**
 * Returns whether an element or one of its descendants has the focus.
 * @param {Element} element
 */
export function hasFocus(element) {
  return element.contains(document.activeElement);
}

/**
 * Keeps the focus near an element that is about to disappear. The next row must not get the focus,
 * because a second press of Enter would then change another client.
 * @param {HTMLElement} element
 */
function focusSectionOf(element) {
  const section = element.closest('section');
  if (section === null) return;

  section.tabIndex = -1;
  section.focus({ preventScroll: true });
}
