/** The latency that limits add to a request, for each sharing strategy in use. */
import { byId, el, rebuild, th } from './dom.js';
import { amount, secondsText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */

/** The table of latencies, with one row for each strategy. */
export class Latency {
  #panel = byId('latency-panel');
  #rows = byId('latency-rows');
  #redisNote = byId('latency-redis');

  /** @param {Snapshot} snapshot */
  show({ decisions: { bySharing } }) {
    this.#panel.hidden = bySharing.length === 0;
    this.#redisNote.hidden = !bySharing.some(({ sharing }) => sharing === 'redis');
    rebuild(this.#rows, bySharing, () => bySharing.map(row));
  }
}

/** @param {Snapshot['decisions']['bySharing'][number]} strategy */
function row({ sharing, perSecond, latency }) {
  const times = latency ? [secondsText(latency.p50), secondsText(latency.p99)] : ['–', '–'];
  const cells = [amount(perSecond), ...times].map((text) => el('td', {}, text));
  return el('tr', {}, th(sharing, '', 'row'), ...cells);
}
