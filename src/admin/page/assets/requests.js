/** Successful, throttled and failed requests of the last 15 minutes. */
import { TimeChart } from './chart.js';
import { byId, el, setText } from './dom.js';
import { amount, secondsText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */

/** The chart of requests per second. */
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

  constructor() {
    byId('requests').append(this.#chart.element, this.#facts);
  }

  /** @param {Snapshot} snapshot */
  show({ at, history, requests, fleetTop }) {
    const { stepSeconds, successful, throttled, failed } = history;
    this.#chart.show({ at, stepSeconds, values: [successful, throttled, failed] });
    setText(this.#facts, factsOf(requests, fleetTop));
  }
}

/**
 * @param {Snapshot['requests']} requests
 * @param {boolean} isInFleet
 */
function factsOf({ latency }, isInFleet) {
  if (latency !== undefined) {
    const times = `median ${secondsText(latency.p50)}, p99 ${secondsText(latency.p99)}`;
    return `Response time in the last minute: ${times}`;
  }
  if (isInFleet) return 'This instance got no requests in the last minute.';
  return 'No requests in the last minute. Check that clients use the address of Sluice.';
}
