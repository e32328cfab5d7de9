/**
 * The one path of all changes. It sends a change, shows its result, its warning or its error, and
 * then refreshes every view that shows a client.
 */
import { messageOf, NoResponse } from './api.js';
import { byId, setText } from './dom.js';
import { ignoreStrayClicks } from './stray-clicks.js';

/**
 * What the instance has answered to a change.
 * @typedef {object} Outcome
 * @property {string} [result] a sentence that says what was changed
 * @property {string | undefined} [warning] as the admin API words it
 * @property {string} [error]
 */
/**
 * @typedef {object} Change
 * @property {string} subject the name of the client
 * @property {() => Promise<Outcome>} send
 * @property {() => boolean} [isInDialog] whether the dialog that began the change is still open
 */

/** Shows an outcome at the lower edge of the page or the dialog, however far that is scrolled. */
class OutcomeBox {
  #id;

  /** @param {string} id the common start of the IDs of its elements */
  constructor(id) {
    this.#id = id;
  }

  /** @param {Outcome} outcome an empty one hides the box */
  show({ result = '', warning, error = '' }) {
    setText(byId(`${this.#id}-result`), result);
    setText(byId(`${this.#id}-warning`), warning === undefined ? '' : `Warning: ${warning}.`);
    setText(byId(`${this.#id}-error`), error);
  }
}

const onPage = new OutcomeBox('change');
const inDialog = new OutcomeBox('client');

/** @type {(() => Promise<void>)[]} */
const views = [];
let updateSnapshot = async () => {};

/**
 * Prepares the page for changes. The page calls it once.
 * @param {() => Promise<void>} update requests and shows a snapshot
 */
export function startChanges(update) {
  updateSnapshot = update;
  ignoreStrayClicks();
  byId('change-dismiss').addEventListener('click', () => {
    onPage.show({});
    byId('main').focus({ preventScroll: true });
  });
}

/**
 * Registers a view that shows the state of a client, and does not get it from snapshots.
 * @param {() => Promise<void>} refresh requests the state again, and shows its own errors
 */
export function addView(refresh) {
  views.push(refresh);
}

/** Refreshes all registered views. */
export async function refreshViews() {
  await Promise.all(views.map((refresh) => refresh()));
}

/** Removes the outcome in the dialog, which belongs to the client that it showed before. */
export function clearDialogOutcome() {
  inDialog.show({});
}

/**
 * Runs a change. Resolves when the views are up to date.
 * @param {Change} change
 */
export async function runChange({ subject, send, isInDialog = () => false }) {
  (isInDialog() ? inDialog : onPage).show({});
  const outcome = await send().catch(failureOf);

  const { error } = outcome;
  if (isInDialog()) {
    inDialog.show(outcome);
    // The outcome may cover the field that the user must correct.
    document.activeElement?.scrollIntoView({ block: 'nearest' });
  } else {
    onPage.show(error === undefined ? outcome : { error: `${subject}: ${error}` });
  }

  // An error often means that a view is outdated, or that the change was made in part.
  await Promise.all([refreshViews(), updateSnapshot()]);
}

/**
 * @param {unknown} reason
 * @returns {Outcome}
 */
function failureOf(reason) {
  const doubt =
    reason instanceof NoResponse ? ', so it is unknown whether the change was made' : '';
  return { error: messageOf(reason) + doubt };
}
