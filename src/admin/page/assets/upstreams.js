/** Traffic and latency of the upstreams, and the state and last error of their servers. */
import { byId, el, Rows, setText, th } from './dom.js';
import { ago, amount, causeOf, percent, plural, secondsText } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {Snapshot['upstreams'][number]} Upstream */
/** @typedef {{ readonly server: Upstream['servers'][number], readonly at: string }} ServerAt */

/** How long the last error of a recovered server is shown. */
const PAST_MS = 600_000;
const COLUMNS = 5;

class ServerRow {
  #state = el('span', { class: 'state' });
  #server = el('span', { class: 'name' });
  #error = el('p', { class: 'quiet' });
  element = el(
    'tr',
    { class: 'server' },
    el('td', { colspan: String(COLUMNS) }, this.#server, ' ', this.#state, this.#error),
  );

  /** @param {ServerAt} item */
  show({ server: { server, state, ejectedUntil, failures, lastError }, at }) {
    setText(this.#server, server);
    this.element.dataset['level'] = state === 'healthy' ? 'good' : 'bad';
    const left = ejectedUntil === undefined ? 0 : Date.parse(ejectedUntil) - Date.parse(at);
    const texts = {
      healthy: 'healthy',
      failing: `failing: ${plural(failures, 'consecutive error')}`,
      ejected:
        left > 0
          ? `ejected for ${Math.ceil(left / 1_000)} more seconds`
          : 'ejected; the next request is a trial',
      unhealthy: 'unhealthy: gets requests again after a successful health check',
    };
    setText(this.#state, texts[state]);
    const isOld =
      lastError === undefined ||
      (state === 'healthy' && Date.parse(at) - Date.parse(lastError.at) > PAST_MS);
    setText(this.#error, isOld ? '' : `${ago(lastError.at, at)}: ${causeOf(lastError)}`);
  }
}

/** An upstream and its servers. */
class Group {
  #name = th('', '', 'row');
  #numbers = Array.from({ length: COLUMNS - 1 }, () => el('td'));
  element = el('tbody', {}, el('tr', {}, this.#name, ...this.#numbers));
  /** @type {Rows<ServerAt>} */
  #servers = new Rows(this.element, () => new ServerRow());

  /** @param {{ readonly upstream: Upstream, readonly at: string }} item */
  show({
    upstream: { name, requestsPerSecond, failedShare, latency, servers, serversLeftOut },
    at,
  }) {
    setText(
      this.#name,
      serversLeftOut === 0 ? name : `${name} (${plural(serversLeftOut, 'more server')})`,
    );
    const times =
      latency === undefined ? ['–', '–'] : [secondsText(latency.p50), secondsText(latency.p99)];
    const texts = [
      amount(requestsPerSecond),
      failedShare === undefined ? '–' : percent(failedShare),
      ...times,
    ];
    for (const [i, cell] of this.#numbers.entries()) setText(cell, texts[i] ?? '');
    this.#numbers[1]?.classList.toggle('failed', (failedShare ?? 0) > 0);
    this.#servers.show(servers.map((server) => ({ server, at })));
  }
}

/** The section of the page that shows the upstreams. */
export class Upstreams {
  #rows = new Rows(byId('upstreams'), () => new Group());
  #note = byId('upstreams-note');

  /** @param {Snapshot} snapshot */
  show({ upstreams, upstreamsLeftOut, at }) {
    setText(this.#note, upstreamsLeftOut === 0 ? '' : `and ${plural(upstreamsLeftOut, 'more')}`);
    this.#rows.show(upstreams.map((upstream) => ({ upstream, at })));
  }
}
