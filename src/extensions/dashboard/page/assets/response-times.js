/** Shows how long upstreams have taken to answer. */
import { TimeChart } from './chart.js';
import { byId, el, setText } from './dom.js';
import { secondsText, unansweredText } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

/** The chart of the time until the response headers of upstreams. */
export class ResponseTimes {
  #panel = byId('response-times-panel');
  #chart = new TimeChart({
    title: 'Latency of upstreams over the last 15 minutes',
    shape: 'lines',
    series: [
      { label: 'median', color: 'median' },
      { label: 'p99', color: 'p99' },
    ],
    format: secondsText,
    minTop: 0.01,
  });
  #facts = el('p', { class: 'quiet' });

  constructor() {
    byId('response-times').append(this.#chart.element, this.#facts);
  }

  /** @param {Snapshot} snapshot */
  show({ at, history: { stepSeconds, latency }, upstreams }) {
    this.#panel.hidden = upstreams.length === 0;
    this.#chart.show({ at, stepSeconds, values: [latency.p50, latency.p99] });

    const unanswered = upstreams.reduce((sum, { slow }) => sum + (slow?.unanswered ?? 0), 0);
    const missing = unanswered > 0 ? `Not yet included: ${unansweredText(unanswered)}.` : '';
    const meaning = `Time until the response header. Each value covers ${stepSeconds} seconds.`;
    setText(byId('response-times-tip'), meaning);
    setText(this.#facts, missing);
  }
}
