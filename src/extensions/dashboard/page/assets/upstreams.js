/** Traffic and latency of the upstreams, and the state and last error of their servers. */
import { byId, el, Rows, setAddressText, setText, th } from './dom.js';
import { ago, amount, causeOf, count, percent, plural, secondsText } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {Snapshot['upstreams'][number]} Upstream */
/**
 * @typedef {object} ServerAt
 * @property {Upstream['servers'][number]} server
 * @property {string} at
 * @property {string | undefined} problem what is wrong with its upstream as a whole
 */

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
  show({ server: { server, state, ejectedUntil, failures, lastError }, at, problem }) {
    setAddressText(this.#server, server);
    this.element.dataset['level'] = levelOf(state, problem);
    const left = ejectedUntil === undefined ? 0 : Date.parse(ejectedUntil) - Date.parse(at);
    const texts = {
      healthy: problem === undefined ? 'healthy' : `in use, but ${problem}`,
      failing: `failing: ${plural(failures, 'consecutive error')}`,
      ejected:
        left > 0
          ? `ejected for ${Math.ceil(left / 1_000)} more seconds`
          : 'ejected; the next request is a probe',
      unhealthy: 'unhealthy: gets requests again after a successful health check',
    };
    setText(this.#state, texts[state]);
    const isOld =
      lastError === undefined ||
      (state === 'healthy' && Date.parse(at) - Date.parse(lastError.at) > PAST_MS);
    setAddressText(this.#error, isOld ? '' : `${ago(lastError.at, at)}: ${causeOf(lastError)}`);
  }
}

/**
 * A server that responds with errors stays in use, so it only looks good if its upstream does.
 * @param {ServerAt['server']['state']} state
 * @param {string | undefined} problem
 */
function levelOf(state, problem) {
  if (state !== 'healthy') return 'bad';
  return problem === undefined ? 'good' : 'warn';
}

/**
 * @param {Upstream} upstream
 * @param {boolean} hasErrors
 */
function problemOf(upstream, hasErrors) {
  if (hasErrors) return 'the upstream fails requests';
  return upstream.slow === undefined ? undefined : 'the upstream is slow';
}

/** An upstream and its servers. */
class Group {
  #name = th('', '', 'row');
  #numbers = Array.from({ length: COLUMNS - 1 }, () => el('td'));
  element = el('tbody', {}, el('tr', {}, this.#name, ...this.#numbers));
  /** @type {Rows<ServerAt>} */
  #servers = new Rows(
    this.element,
    () => new ServerRow(),
    ({ server }) => server.server,
  );

  /** @param {{ readonly upstream: Upstream, readonly snapshot: Snapshot }} item */
  show({ upstream, snapshot: { at, verdict } }) {
    const { name, requestsPerSecond, failedShare, latency, servers, serversLeftOut } = upstream;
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
    const hasErrors = verdict.upstreamsWithErrors.includes(name);
    this.#numbers[1]?.classList.toggle('failed', hasErrors);

    const problem = problemOf(upstream, hasErrors);
    this.#servers.show(servers.map((server) => ({ server, at, problem })));
  }
}

/** The section of the page that shows the upstreams. */
export class Upstreams {
  #rows = new Rows(
    byId('upstreams'),
    () => new Group(),
    ({ upstream }) => upstream.name,
  );
  #note = byId('upstreams-note');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { upstreams, upstreamsLeftOut } = snapshot;
    const leftOut = upstreamsLeftOut === 0 ? '' : `; ${count(upstreamsLeftOut)} more not listed`;
    setText(this.#note, `Last minute; latency includes the whole response${leftOut}`);
    this.#rows.show(upstreams.map((upstream) => ({ upstream, snapshot })));
  }
}
