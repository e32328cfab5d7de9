/** The blocks that shut out a client, each with its end, its reason and a button to remove it. */
import { listedId, removeEntry, subjectOf } from './clients.js';
import { el, Rows, setText } from './dom.js';
import { untilText } from './format.js';

/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientBlock} Block */
/** @typedef {(change: import('./changes.js').Change) => Promise<void>} RunChange */

class Row {
  #text = el('p');
  #unblock = el('button', { type: 'button', class: 'small', 'data-change': '' });
  element = el('li', { class: 'head' }, this.#text, this.#unblock);

  /** @param {{ readonly block: Block, readonly match: Match, readonly run: RunChange }} item */
  show({ block, match, run }) {
    const { reason, expires, source, wide } = block;
    const { who, action } = wordsFor(block, match);
    const end = expires === undefined ? 'without an end' : untilText(expires);
    const how = source === 'file' ? 'by the configuration file' : end;
    const why = reason ? ` Reason: ${reason}` : '';
    setText(this.#text, `${who} is blocked on all routes, ${how}.${why}`);

    const subject = subjectOf(block);
    setText(this.#unblock, action);
    this.#unblock.hidden = source === 'file';
    this.#unblock.dataset['scope'] = wide ? 'all' : 'block';
    this.#unblock.ariaLabel = `${action} ${subject}`;
    this.#unblock.onclick = () =>
      run({ subject, send: () => removeEntry({ ...block, list: 'blocked' }) });
  }
}

/**
 * Says whom a block names, as seen from the client that it shuts out.
 * @param {Block} block
 * @param {Match} match
 */
function wordsFor({ client }, match) {
  if (client === match.client) {
    return { who: match.teamName === undefined ? 'This client' : 'This team', action: 'Unblock' };
  }
  if (client.startsWith('customer:team=')) {
    return { who: 'The team of this client', action: 'Unblock team' };
  }
  if (/^(ip=|file:)/.test(client)) {
    return { who: `The network of this client (${listedId(client)})`, action: 'Unblock network' };
  }
  return { who: 'The key that has replaced this key', action: 'Unblock new key' };
}

/** The list of the blocks of one client. */
export class Blocks {
  element = el('ul', { class: 'blocks' });
  #rows = new Rows(
    this.element,
    () => new Row(),
    ({ block }) => `${block.source} ${block.client}`,
  );
  #run;

  /** @param {RunChange} run runs the removal of a block */
  constructor(run) {
    this.#run = run;
  }

  /** @param {Match | undefined} match */
  show(match) {
    this.#rows.show(match?.blocks?.map((block) => ({ block, match, run: this.#run })) ?? []);
  }
}
