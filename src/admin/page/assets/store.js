/** The state of Redis, as seen by this instance. Hidden if no limit uses it. */
import { byId, el, rebuild, setText } from './dom.js';
import { amount, count, plural, secondsText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */

const KINDS = { single: 'single server', cluster: 'Redis Cluster', sentinel: 'Redis Sentinel' };
const CIRCUITS = {
  closed: 'closed',
  open: 'open: no calls until a probe succeeds',
  half_open: 'half-open: waiting for a probe',
};

/** The panel with the circuit breaker, latency, calls and errors of Redis. */
export class Store {
  #panel = byId('store-panel');
  #note = byId('store-note');
  #facts = byId('store');

  /** @param {Snapshot} snapshot */
  show({ store, decisions }) {
    this.#panel.hidden = store === undefined;
    if (store === undefined) return;
    setText(this.#note, KINDS[store.kind]);
    const { circuit, instances, callsPerSecond, errors, evictions, latency } = store;
    const errorTexts = Object.entries(errors)
      .filter(([, times]) => times > 0)
      .map(([kind, times]) => `${count(times)} ${kind.replaceAll('_', ' ')}`);
    const fallbacks = amount(decisions.fallbackPerSecond);
    const facts = [
      ['Circuit breaker', CIRCUITS[circuit]],
      [
        'Latency',
        latency === undefined
          ? 'no calls now'
          : `median ${secondsText(latency.p50)}, p99 ${secondsText(latency.p99)}`,
      ],
      ['Calls', `${amount(callsPerSecond)}/s; ${fallbacks}/s decided without Redis`],
      ['Errors', `${errorTexts.join(', ') || 'none'} since the start`],
      ...(evictions > 0 ? [['Evicted', `${plural(evictions, 'counter')} since the start`]] : []),
      [
        'Shared by',
        `${circuit === 'closed' ? '' : 'last known: '}${plural(instances, 'instance')}`,
      ],
    ];
    rebuild(this.#facts, facts, () =>
      facts.map(([name = '', text = '']) => el('div', {}, el('dt', {}, name), el('dd', {}, text))),
    );
  }
}
