/** Shows the clients that limits in shadow mode would deny. */
import { KeyButton } from './client.js';
import { byId, el, Rows, setText } from './dom.js';
import { listed, plural } from './format.js';
import { deniedShareOf, isShadow } from './shadow-share.js';
import { cutText, deniedBy, identityOfDenied, limitText } from './throttled.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

const ROWS = 6;

class Row {
  #key = new KeyButton();
  #times = el('p', { class: 'quiet' });
  #limits = el('p', { class: 'quiet' });
  element = el('li', {}, this.#key.element, this.#times, this.#limits);

  /** @param {import('./throttled.js').Client} client */
  show({ denied, requests, isExact }) {
    const [first] = denied;
    if (first === undefined) return;

    const { limit, ...key } = first;
    const amount = `${isExact ? '' : 'at least '}${plural(requests, 'request')}`;
    this.#key.show(limit, key);
    setText(this.#times, `${amount} would be throttled`);
    setText(this.#limits, listed(denied.map(limitText)));
  }
}

/** The card of the clients that limits in shadow mode would throttle. It is hidden if empty. */
export class ShadowClients {
  #panel = byId('shadow-panel');
  #rows = new Rows(byId('shadow-clients'), () => new Row(), identityOfDenied);
  #note = byId('shadow-note');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const limits = snapshot.limits.filter(isShadow);
    const { clients, shared } = deniedBy(limits);
    const notes = shared.map(sharedText);
    const unlisted = limits.filter((limit) => limit.top === undefined && deniedShareOf(limit) > 0);
    if (unlisted.length > 0) {
      const names = listed(unlisted.map(({ name }) => name));
      notes.push(`Not listed: clients that ${names} would throttle.`);
    }

    this.#panel.hidden = clients.length === 0 && notes.length === 0;
    const shown = clients.slice(0, ROWS);
    this.#rows.show(shown);
    setText(this.#note, [cutText(shown.length, clients.length, limits), ...notes].join(' ').trim());
  }
}

/** @param {import('./throttled.js').Denied} denied by a key that all clients share */
function sharedText({ limit, count, error }) {
  const requests = plural(count - error, 'request');
  return `${limit.name} counts all clients together, and would throttle ${requests}.`;
}
