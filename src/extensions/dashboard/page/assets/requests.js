/** Successful, throttled, blocked and failed requests of the last 15 minutes. */
import { TimeChart } from './chart.js';
import { scopeNote } from './coverage.js';
import { byId, setText } from './dom.js';
import { amount, latencyText } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

const NO_REQUESTS = 'No requests in the last minute. Check that clients connect to Sluice.';

/** The chart of requests per second, on all instances together. */
export class Requests {
  #chart = new TimeChart({
    title: 'Requests per second over the last 15 minutes',
    shape: 'stacked',
    series: [
      { label: 'successful', color: 'successful' },
      { label: 'throttled', color: 'throttled', showsShare: true },
      { label: 'blocked', color: 'blocked', showsShare: true, isRare: true },
      { label: 'failed', color: 'failed', showsShare: true },
    ],
    format: amount,
    minTop: 2,
  });

  constructor() {
    byId('requests').append(this.#chart.element);
  }

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { at, traffic, requests, hasFleetTop } = snapshot;
    const { history, perSecond } = traffic;
    this.#chart.show({
      at,
      stepSeconds: history.stepSeconds,
      values: [history.successful, history.throttled, history.blocked, history.failed],
      lastMinute: [perSecond.successful, perSecond.throttled, perSecond.blocked, perSecond.failed],
    });
    setText(byId('requests-scope'), scopeNote(snapshot));
    byId('requests-stopped').hidden = snapshot.fleet === undefined;
    setText(byId('requests-latency'), durationText(requests, hasFleetTop));

    const hasRequests = Object.values(perSecond).some((rate) => rate > 0);
    const isIdle = !hasFleetTop && !hasRequests && requests.latency === undefined;
    setText(byId('no-requests'), isIdle ? NO_REQUESTS : '');
  }
}

/**
 * @param {Snapshot['requests']} requests
 * @param {boolean} isInFleet
 */
function durationText({ latency }, isInFleet) {
  if (latency === undefined) return '';
  return `Request duration${isInFleet ? ' on this instance' : ''}: ${latencyText(latency)}.`;
}
