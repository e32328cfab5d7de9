/** What is wrong, who is affected, and what works. Signs and words say it, not colors alone. */
import { ApiError, UNAUTHORIZED } from './api.js';
import { openSuspect } from './client.js';
import { byId, el, Rows, setText } from './dom.js';
import { clockText } from './format.js';
import { SIGNS, stableTitle, withShortTimes } from './problem-text.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../status/verdict-schema.ts').Problem} Problem */

/** The statuses with which a proxy in front of the dashboard says that it has no answer. */
const PROXY_FAILURES = [502, 503, 504];

class BlockButton {
  element = el('button', { type: 'button', class: 'small' });

  /** @param {import('../../status/verdict-schema.ts').Suspect} suspect */
  show(suspect) {
    setText(this.element, `Block this ${suspect.kind}…`);
    this.element.onclick = () => openSuspect(suspect);
  }
}

/** A problem in full. */
class Row {
  #sign = el('span', { class: 'sign', 'aria-hidden': 'true' });
  #title = el('b');
  #lines = document.createTextNode('');
  #link = el('a');
  #buttons = el('div', { class: 'buttons' });
  #suspects = new Rows(
    this.#buttons,
    () => new BlockButton(),
    ({ client }) => client,
  );
  #text = el('span', {}, this.#lines, this.#link);
  heading = el('span', { class: 'heading' }, this.#sign, this.#title);
  body = el('div', { class: 'body' }, this.#text, this.#buttons);
  element = el('li', {}, this.heading, this.body);

  /** @param {Problem} problem */
  show({ level, title, details, link, suspects = [] }) {
    this.element.dataset['level'] = level;
    setText(this.#sign, SIGNS[level]);
    setText(this.#title, title);
    setText(this.#lines, details.join('\n') + (link ? '\n' : ''));

    this.#link.hidden = link === undefined;
    setText(this.#link, link?.text ?? '');
    if (link) this.#link.href = link.href;
    this.#suspects.show(suspects);
  }
}

/** A problem that is folded to its title until the user opens it. */
class FoldedRow extends Row {
  constructor() {
    super();
    this.element.append(el('details', {}, el('summary', {}, this.heading), this.body));
  }
}

/** The box at the top of the page, which also sets the title and informs screen readers. */
export class Status {
  #first = new Rows(
    byId('problems'),
    () => new Row(),
    () => 'first',
  );
  /** @type {Rows<Problem>} */
  #others = new Rows(byId('problems'), () => new FoldedRow(), stableTitle);
  #healthy = byId('healthy');
  #announcer = byId('announcer');
  /** @type {string | undefined} */
  #announced;

  /**
   * Shows the first problem in full and the others folded, and names the parts that have none.
   * What shadow mode would do is not a problem, so it changes neither the sign nor the title.
   * @param {Snapshot | undefined} snapshot the last one that was received, if any
   * @param {unknown} failure why the latest request for a snapshot failed, if it did
   */
  show(snapshot, failure) {
    byId('connecting').hidden = true;

    const isLost = failure !== undefined;
    const verdict = snapshot?.verdict;
    const problems = [
      ...(isLost ? [lost(snapshot, failure)] : []),
      ...(snapshot ? problemsOf(snapshot) : []),
    ];
    // What was healthy in the last snapshot may no longer be healthy.
    const notes = isLost ? [] : (verdict?.notes ?? []);

    const [first, ...others] = problems;
    if (first !== undefined) {
      this.#first.show([first]);
      setText(this.#healthy, notes.join('\n'));
      const worstLevel = isLost || verdict === undefined ? first.level : verdict.level;
      document.title = `${SIGNS[worstLevel]} Sluice`;
    } else if (verdict !== undefined) {
      this.#first.show([{ level: verdict.level, title: verdict.title, details: notes }]);
      setText(this.#healthy, '');
      document.title = 'Sluice';
    }

    this.#others.show(others);
    this.#announce(problems);
  }

  /**
   * Tells screen readers when the problems change.
   * @param {readonly Problem[]} problems
   */
  #announce(problems) {
    const states = problems.map(stableTitle).join('. ') || 'No problems';
    if (this.#announced !== undefined && this.#announced !== states)
      setText(this.#announcer, states);
    this.#announced = states;
  }
}

/** @param {Snapshot} snapshot */
function problemsOf({ verdict, at }) {
  return verdict.problems.map((each) => ({ ...each, details: withShortTimes(each.details, at) }));
}

/**
 * Says in a few words whether the page is up to date.
 * @param {unknown} failure why the latest request for a snapshot failed, if it did
 */
export function connectionText(failure) {
  if (failure === undefined) return 'live';
  if (!isAnswerOfInstance(failure)) return 'no connection, retrying';
  return failure.status === UNAUTHORIZED ? 'logged out' : 'no data, retrying';
}

/**
 * @param {unknown} failure
 * @returns {failure is ApiError}
 */
function isAnswerOfInstance(failure) {
  return failure instanceof ApiError && !PROXY_FAILURES.includes(failure.status);
}

/**
 * Explains why the page gets no snapshots, and what that means for clients.
 * @param {Snapshot | undefined} snapshot
 * @param {unknown} failure
 * @returns {Problem}
 */
function lost(snapshot, failure) {
  const time = snapshot && clockText(Date.parse(snapshot.at), 'medium');
  const age = time ? [`The data below was last updated at ${time} UTC`] : [];
  if (!isAnswerOfInstance(failure)) {
    const details = [
      'If Sluice has stopped, its clients get connection errors, unless a load balancer sends ' +
        'them to another instance',
      'If only your connection to it has ended, such as a port forward, clients are not affected',
    ];
    return { level: 'bad', title: 'This instance is unreachable', details: [...age, ...details] };
  }

  if (failure.status !== UNAUTHORIZED) {
    const details = [`The instance is running, but answers: ${failure.message}`, ...age];
    return { level: 'warn', title: 'The dashboard gets no data', details };
  }
  return {
    level: 'warn',
    title: 'Your login is no longer valid',
    details: [
      'The admin token has changed. Sluice is running, and clients are not affected',
      ...age,
    ],
    link: { text: 'Log in again', href: location.pathname },
  };
}
