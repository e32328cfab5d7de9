/** What is wrong, who is affected, and what works. Signs and words say it, not colors alone. */
import { byId, el, Rows, setText } from './dom.js';
import { causeOf, listed, plural } from './format.js';

/** @typedef {import('../../snapshot-schema.ts').Snapshot} Snapshot */
/**
 * @typedef {{ readonly level: 'good' | 'warn' | 'bad', readonly title: string, readonly more:
 *   readonly (string | undefined)[] }} Problem the parts of `more` are lines
 */

const MAX_SHOWN = 3;
const SIGNS = { good: '✓', warn: '!', bad: '✕' };
/** An upstream that fails more requests than this is a problem. */
const MAX_FAILED = 0.05;
/** How long an error is the likely cause of failed requests. */
const RECENT_MS = 60_000;

class Row {
  #sign = el('span', { class: 'sign', 'aria-hidden': 'true' });
  #title = el('b');
  #more = el('span');
  element = el('li', {}, this.#sign, this.#title, this.#more);

  /** @param {Problem} problem */
  show({ level, title, more }) {
    this.element.dataset['level'] = level;
    setText(this.#sign, SIGNS[level]);
    setText(this.#title, title);
    setText(this.#more, more.filter(Boolean).join('\n'));
  }
}

/** The box at the top of the page, which also sets the title and informs screen readers. */
export class Status {
  #rows = new Rows(byId('problems'), () => new Row());
  #healthy = byId('healthy');
  #announcer = byId('announcer');
  /** @type {string | undefined} */
  #announced;

  /**
   * @param {Snapshot | undefined} snapshot the last one
   * @param {boolean} isLost it is old
   */
  show(snapshot, isLost) {
    const parts = snapshot === undefined ? [] : partsOf(snapshot);
    const problems = parts
      .flatMap((part) => part.problems)
      .toSorted((a, b) => a.level.localeCompare(b.level));
    if (isLost) problems.unshift(lost(snapshot));
    const works = parts.flatMap(({ name, problems: { length } }) =>
      length === 0 && name ? [name] : [],
    );
    const healthy = works.length === 0 ? '' : `Healthy: ${works.join(', ')}`;
    const rest =
      problems.length > MAX_SHOWN
        ? `And ${plural(problems.length - MAX_SHOWN, 'more problem')}. `
        : '';
    this.#rows.show(
      problems.length > 0
        ? problems.slice(0, MAX_SHOWN)
        : [{ level: 'good', title: 'No problems', more: [healthy] }],
    );
    setText(this.#healthy, problems.length === 0 ? '' : rest + healthy);
    document.title =
      problems.length === 0 ? 'Sluice' : `${SIGNS[problems[0]?.level ?? 'bad']} Sluice`;
    this.#announce(problems);
  }

  /**
   * Tells screen readers when the problems change. Percentages are left out, because they change
   * all the time.
   * @param {readonly Problem[]} problems
   */
  #announce(problems) {
    const states =
      problems.map(({ title }) => title.replaceAll(/\d+%/g, 'some')).join('. ') || 'No problems';
    if (this.#announced !== undefined && this.#announced !== states)
      setText(this.#announcer, states);
    this.#announced = states;
  }
}

/**
 * @param {string} title
 * @param {...(string | undefined)} more
 * @returns {Problem}
 */
function bad(title, ...more) {
  return { level: 'bad', title, more };
}

/**
 * @param {string} title
 * @param {...(string | undefined)} more
 * @returns {Problem}
 */
function warn(title, ...more) {
  return { level: 'warn', title, more };
}

/** @param {Snapshot | undefined} snapshot */
function lost(snapshot) {
  const time = snapshot && new Date(snapshot.at).toLocaleTimeString('en-GB');
  return bad('This instance is unreachable', time && `Everything below is its state of ${time}`);
}

/** @typedef {{ readonly name: string | undefined, readonly problems: readonly Problem[] }} Part */

/**
 * What this instance depends on.
 * @param {Snapshot} snapshot
 * @returns {readonly Part[]}
 */
function partsOf({
  ready,
  reasons,
  untrustedProxies,
  upstreams,
  upstreamsLeftOut,
  at,
  store,
  limits,
  peers,
  peersLeftOut,
  reload,
}) {
  const known = peers.peers.filter(({ state }) => state !== 'gone').length + peersLeftOut + 1;
  const instances = store?.circuit === 'closed' ? Math.max(known, store.instances) : known;
  const isInvalid = reload?.result === 'failure';
  return [
    {
      name: undefined,
      problems: ready
        ? untrustedProxies.map(proxyProblem)
        : [bad('This instance is not ready', reasons.join('; '))],
    },
    {
      name: plural(upstreams.length + upstreamsLeftOut, 'upstream'),
      problems: upstreams.flatMap((each) => upstreamProblems(each, at)),
    },
    { name: store && 'Redis', problems: store ? storeProblems(store, limits) : [] },
    {
      name: instances > 1 ? `${instances} instances` : undefined,
      problems: peerProblems(peers, known),
    },
    {
      name: undefined,
      problems: isInvalid
        ? [
            bad(
              'The new configuration is invalid',
              reload.errors[0],
              'The previous one stays active',
            ),
          ]
        : [],
    },
  ];
}

/** @param {string} address */
function proxyProblem(address) {
  const hint =
    'If it is your load balancer, add it to trustedProxies. ' +
    'Otherwise, a client forges X-Forwarded-For';
  return warn(`All clients of ${address} share their limits`, hint);
}

/**
 * @param {Snapshot['upstreams'][number]} upstream
 * @param {string} at
 * @returns {Problem[]}
 */
function upstreamProblems({ name, servers, failedShare = 0, routes }, at) {
  const failing = servers.filter(({ state }) => state !== 'healthy');
  const errors = servers.flatMap(({ state, lastError }) =>
    lastError && (state !== 'healthy' || Date.parse(at) - Date.parse(lastError.at) < RECENT_MS)
      ? [lastError]
      : [],
  );
  const [error] = errors.toSorted((a, b) => b.at.localeCompare(a.at));
  const cause = error ? causeOf(error) : 'It responds with errors (5xx): see its log';
  const affected = `Affected routes: ${listed(routes)}`;
  if (failedShare >= MAX_FAILED)
    return [
      bad(`${name} fails ${Math.round(failedShare * 100)}% of its requests`, affected, cause),
    ];
  if (failing.length === 0) return [];
  if (failing.length === servers.length) return [bad(`${name} is failing`, affected, cause)];
  return [warn(`${failing.length} of ${servers.length} servers of ${name} are failing`, cause)];
}

const WITHOUT_REDIS = {
  local: 'each instance counts alone',
  allow: 'not enforced',
  deny: 'all requests get a 503',
};

/**
 * @param {NonNullable<Snapshot['store']>} store
 * @param {Snapshot['limits']} limits
 * @returns {Problem[]}
 */
function storeProblems({ circuit, errorsPerSecond, instances }, limits) {
  if (circuit === 'closed')
    return errorsPerSecond === 0
      ? []
      : [
          warn(
            'Calls to Redis failed in the last minute',
            'Their requests were decided without it',
          ),
        ];
  const effects = Object.entries(WITHOUT_REDIS).map(([onFailure, effect]) => {
    const affected = limits.filter(
      (limit) => limit.sharing === 'redis' && limit.onFailure === onFailure,
    );
    return affected.length === 0
      ? undefined
      : `${listed(affected.map(({ name }) => name))}: ${effect}`;
  });
  return [
    bad(
      'Redis is unreachable',
      ...effects,
      instances > 1 ? `Last known: ${instances} instances` : undefined,
    ),
  ];
}

/**
 * @param {Snapshot['peers']} peers
 * @param {number} all
 * @returns {Problem[]}
 */
function peerProblems({ peers, visibleShare }, all) {
  const dead = peers.filter(({ state }) => state === 'dead').length;
  const suspect = peers.filter(({ state }) => state === 'suspect').length;
  if (dead || visibleShare < 1)
    return [
      bad(`${dead} of ${all} instances are unreachable`, 'Limits apply onFailure to their share'),
    ];
  return suspect ? [warn(`${suspect} of ${all} instances do not respond`)] : [];
}
