/** How long limits delay requests in their queues. */
import { byId, el, Rows, setText } from './dom.js';
import { count, latencyText } from './format.js';
import { limitAddress } from './navigation.js';
import { queuesOf } from './queues.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('./queues.js').Queue} Queue */

class Wait {
  #limit = el('a');
  #scope = el('span', { class: 'scope' }, '\u00a0on this instance');
  #times = document.createTextNode('');
  element = el('b', {}, 'Wait for ', this.#limit, this.#scope, this.#times);

  /** @param {Queue} queue */
  show({ name, length, waited }) {
    this.#limit.href = limitAddress(name);
    setText(this.#limit, name);

    const facts = [waited && latencyText(waited), length > 0 && `${count(length)} waiting now`];
    setText(this.#times, `: ${facts.filter(Boolean).join(', ')}.`);
  }
}

/** The line below the chart of requests. It names the longest wait, if any. */
export class Delays {
  #wait = new Rows(
    byId('delays'),
    () => new Wait(),
    ({ name }) => name,
  );

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const queues = queuesOf(snapshot.limits).toSorted((a, b) => longWaitOf(b) - longWaitOf(a));
    this.#wait.show(queues.slice(0, 1));
  }
}

/** @param {Queue} queue */
function longWaitOf({ waited }) {
  return waited?.p99 ?? 0;
}
