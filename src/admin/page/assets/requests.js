/** Successful, throttled and failed requests of the last 15 minutes. */
import { TimeChart } from './chart.js';
import { byId, el, setText } from './dom.js';
import { trafficScope } from './fleet.js';
import { amount, latencyText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */

/** The chart of requests per second, on all instances together. */
export class Requests {
  #chart = new TimeChart({
    title: 'Requests per second over the last 15 minutes',
    shape: 'stacked',
    series: [
      { label: 'successful', color: 'successful' },
      { label: 'throttled', color: 'throttled', showsShare: true },
      { label: 'failed', color: 'failed', showsShare: true },
    ],
    format: amount,
    minTop: 2,
  });
  #facts = el('p', { class: 'quiet' });
  #stopped = el('p', { class: 'quiet' }, 'The chart leaves out stopped instances.');

  constructor() {
    byId('requests').append(this.#chart.element, this.#stopped, this.#facts);
  }

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { at, traffic, requests, fleetTop } = snapshot;
    const { history, perSecond } = traffic;
    this.#chart.show({
      at,
      stepSeconds: history.stepSeconds,
      values: [history.successful, history.throttled, history.failed],
      lastMinute: [perSecond.successful, perSecond.throttled, perSecond.failed],
    });
    setText(byId('requests-scope'), `on ${trafficScope(snapshot)}`);
    this.#stopped.hidden = snapshot.fleet === undefined;
    setText(this.#facts, factsOf(requests, fleetTop));
  }
}

/**
 * @param {Snapshot['requests']} requests
 * @param {boolean} isInFleet
 */
function factsOf({ latency }, isInFleet) {
  if (latency !== undefined) {
    const where = isInFleet ? ' on this instance' : '';
    return `Response time${where} in the last minute: ${latencyText(latency)}`;
  }
  if (isInFleet) return 'This instance got no requests in the last minute.';
  return 'No requests in the last minute. Check that clients use the address of Sluice.';
}
