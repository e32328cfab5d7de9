/** What is wrong, who is affected, and what works. Signs and words say it, not colors alone. */
import { openSuspect } from './client.js';
import { byId, el, Rows, setText } from './dom.js';
import { SIGNS, stableTitle, withLocalTimes } from './problem-text.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../../status/verdict-schema.ts').Problem} Problem */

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
  #suspects = new Rows(this.#buttons, () => new BlockButton());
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

/**
 * A problem that is folded to its title until the user opens it. An open problem stays open when it
 * moves to another row.
 */
class FoldedRow extends Row {
  #summary = el('summary', {}, this.heading);
  #details = el('details', {}, this.#summary, this.body);
  #opened;

  /** @param {Set<string>} opened the stable titles of open problems, shared by all rows */
  constructor(opened) {
    super();
    this.#opened = opened;
    this.element.append(this.#details);
  }

  /**
   * @override
   * @param {Problem} problem
   */
  show(problem) {
    super.show(problem);

    const title = stableTitle(problem);
    this.#details.open = this.#opened.has(title);
    this.#summary.onclick = () => {
      if (this.#details.open) this.#opened.delete(title);
      else this.#opened.add(title);
    };
  }
}

/** The box at the top of the page, which also sets the title and informs screen readers. */
export class Status {
  #first = new Rows(byId('problems'), () => new Row());
  /** @type {Set<string>} */
  #opened = new Set();
  #others = new Rows(byId('problems'), () => new FoldedRow(this.#opened));
  #healthy = byId('healthy');
  #announcer = byId('announcer');
  /** @type {string | undefined} */
  #announced;

  /**
   * Shows the first problem in full and the others folded, and names the parts that have none.
   * What shadow mode would do is not a problem, so it changes neither the sign nor the title.
   * @param {Snapshot | undefined} snapshot the last one that was received, if any
   * @param {boolean} isLost whether the latest request for a snapshot failed
   */
  show(snapshot, isLost) {
    byId('connecting').hidden = true;

    const verdict = snapshot?.verdict;
    const problems = [
      ...(isLost ? [lost(snapshot)] : []),
      ...(snapshot ? problemsOf(snapshot) : []),
    ];
    const notes = verdict?.notes ?? [];

    const [first, ...others] = problems;
    if (first !== undefined) {
      this.#first.show([first]);
      setText(this.#healthy, notes.join('\n'));
      const worstLevel = isLost || verdict === undefined ? 'bad' : verdict.level;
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
  return verdict.problems.map((each) => ({ ...each, details: withLocalTimes(each.details, at) }));
}

/**
 * @param {Snapshot | undefined} snapshot
 * @returns {Problem}
 */
function lost(snapshot) {
  const time = snapshot && new Date(snapshot.at).toLocaleTimeString('en-GB');
  const details = time ? [`The data below was last updated at ${time}`] : [];
  return { level: 'bad', title: 'This instance is unreachable', details };
}
