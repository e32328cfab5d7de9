/** What is wrong, who is affected, and what works. Signs and words say it, not colors alone. */
import { openSuspect } from './client.js';
import { crowdProblems } from './crowd.js';
import { byId, el, Rows, setText } from './dom.js';
import { overloadedInstances, overloadProblems } from './event-loops.js';
import { fleetNoun, unresponsiveOf } from './fleet.js';
import { causeOf, listed, percent, plural, secondsText } from './format.js';
import { slownessProblems } from './response-times.js';
import { shadowLine } from './shadow.js';
import { causeLines, isRedisDown, shardsTitle, unreachableNodes } from './shards.js';
import { MAX_FAILED } from './upstreams.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('./problem.js').Problem} Problem */

const SIGNS = { good: '✓', info: '●', warn: '!', bad: '⚠' };
/** How long an error is the likely cause of failed requests. */
const RECENT_MS = 60_000;
/** From this share of throttled requests on, the first line names it. Less is everyday work. */
const NOTABLE_THROTTLED_SHARE = 0.1;

class BlockButton {
  element = el('button', { type: 'button', class: 'small' });

  /** @param {import('./client.js').Suspect} suspect */
  show(suspect) {
    setText(this.element, `Block this ${suspect.kind}…`);
    this.element.onclick = () => openSuspect(suspect);
  }
}

/** A problem in full. */
class Row {
  #sign = el('span', { class: 'sign', 'aria-hidden': 'true' });
  #title = el('b');
  #lines = document.createTextNode('');
  #link = el('a');
  #buttons = el('div', { class: 'buttons' });
  #suspects = new Rows(this.#buttons, () => new BlockButton());
  #text = el('span', {}, this.#lines, this.#link);
  heading = el('span', { class: 'heading' }, this.#sign, this.#title);
  body = el('div', { class: 'body' }, this.#text, this.#buttons);
  element = el('li', {}, this.heading, this.body);

  /** @param {Problem} problem */
  show({ level, title, more, link, suspects = [] }) {
    this.element.dataset['level'] = level;
    setText(this.#sign, SIGNS[level]);
    setText(this.#title, title);
    setText(this.#lines, more.filter(Boolean).join('\n') + (link ? '\n' : ''));

    this.#link.hidden = link === undefined;
    setText(this.#link, link?.text ?? '');
    if (link) this.#link.href = link.href;
    this.#suspects.show(suspects);
  }
}

/**
 * A problem that is folded to its title until the user opens it. An open problem stays open when it
 * moves to another row.
 */
class FoldedRow extends Row {
  #summary = el('summary', {}, this.heading);
  #details = el('details', {}, this.#summary, this.body);
  #opened;

  /** @param {Set<string>} opened the stable titles of open problems, shared by all rows */
  constructor(opened) {
    super();
    this.#opened = opened;
    this.element.append(this.#details);
  }

  /**
   * @override
   * @param {Problem} problem
   */
  show(problem) {
    super.show(problem);

    const title = stableTitle(problem);
    this.#details.open = this.#opened.has(title);
    this.#summary.onclick = () => {
      if (this.#details.open) this.#opened.delete(title);
      else this.#opened.add(title);
    };
  }
}

/** The box at the top of the page, which also sets the title and informs screen readers. */
export class Status {
  #first = new Rows(byId('problems'), () => new Row());
  /** @type {Set<string>} */
  #opened = new Set();
  #others = new Rows(byId('problems'), () => new FoldedRow(this.#opened));
  #healthy = byId('healthy');
  #announcer = byId('announcer');
  /** @type {string | undefined} */
  #announced;

  /**
   * Shows the first problem in full and the others folded, and names the parts that have none.
   * What shadow mode would do is not a problem, so it changes neither the sign nor the title.
   * @param {Snapshot | undefined} snapshot the last one that was received, if any
   * @param {boolean} isLost whether the latest request for a snapshot failed
   */
  show(snapshot, isLost) {
    byId('connecting').hidden = true;

    const parts = snapshot === undefined ? [] : partsOf(snapshot);
    const isOverloaded = snapshot !== undefined && overloadedInstances(snapshot).length > 0;
    const problems = parts
      .flatMap((part) => part.problems)
      .toSorted((a, b) => rankOf(a, isOverloaded) - rankOf(b, isOverloaded));
    if (isLost) problems.unshift(lost(snapshot));

    const notes = [snapshot && shadowLine(snapshot), healthyText(parts)];
    const [first, ...others] = problems;
    if (first === undefined) {
      this.#first.show([{ ...calmHeadline(snapshot), more: notes }]);
      setText(this.#healthy, '');
      document.title = 'Sluice';
    } else {
      this.#first.show([first]);
      setText(this.#healthy, notes.filter(Boolean).join('\n'));
      const worstLevel = problems.some(({ level }) => level === 'bad') ? 'bad' : 'warn';
      document.title = `${SIGNS[worstLevel]} Sluice`;
    }

    this.#others.show(others);
    this.#announce(problems);
  }

  /**
   * Tells screen readers when the problems change.
   * @param {readonly Problem[]} problems
   */
  #announce(problems) {
    const states = problems.map(stableTitle).join('. ') || 'No problems';
    if (this.#announced !== undefined && this.#announced !== states)
      setText(this.#announcer, states);
    this.#announced = states;
  }
}

/**
 * Returns the title without percentages, because they change all the time.
 * @param {Problem} problem
 */
function stableTitle({ title }) {
  return title.replaceAll(/(?<!\d)\d+%/g, 'some');
}

/**
 * Ranks failures before warnings. During an overload, slowness ranks as a warning, so that it
 * follows its likely cause in the order of `partsOf`.
 * @param {Problem} problem
 * @param {boolean} isOverloaded
 */
function rankOf({ level, isSlowness }, isOverloaded) {
  if (isSlowness && isOverloaded) return 1;
  return level === 'bad' ? 0 : 1;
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

/**
 * Returns the first line for a time without problems. Throttling is what limits are for, so it
 * raises no alarm, but "No problems" or a green check mark would hide an attack.
 * @param {Snapshot | undefined} snapshot
 * @returns {Pick<Problem, 'level' | 'title'>}
 */
function calmHeadline(snapshot) {
  if (snapshot === undefined) return { level: 'good', title: 'No problems' };

  const { successful, throttled, failed } = snapshot.traffic.perSecond;
  const share = throttled === 0 ? 0 : throttled / (successful + throttled + failed);
  if (share < NOTABLE_THROTTLED_SHARE) return { level: 'good', title: 'No problems' };
  return { level: 'info', title: `Throttling ${percent(share)} of requests` };
}

/** @param {Snapshot | undefined} snapshot */
function lost(snapshot) {
  const time = snapshot && new Date(snapshot.at).toLocaleTimeString('en-GB');
  return bad('This instance is unreachable', time && `The data below was last updated at ${time}`);
}

/**
 * @typedef {object} Part something that this instance depends on
 * @property {string} [name] its name in the list of healthy parts; without a name it is not listed
 * @property {readonly Problem[]} problems
 */

/**
 * Returns the parts that this instance depends on, each with its problems. Among problems of the
 * same rank, a cause comes before its effects: a crowd can overload an instance, and an overload
 * makes upstreams and Redis seem slow.
 * @param {Snapshot} snapshot
 * @returns {readonly Part[]}
 */
function partsOf(snapshot) {
  return [
    readinessPart(snapshot),
    { problems: crowdProblems(snapshot) },
    { problems: overloadProblems(snapshot) },
    upstreamsPart(snapshot),
    redisPart(snapshot),
    proxiesPart(snapshot),
    instancesPart(snapshot),
    configurationPart(snapshot),
    dataPart(snapshot),
  ];
}

/**
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function readinessPart({ ready, notReadyReasons }) {
  return { problems: ready ? [] : [bad('This instance is not ready', notReadyReasons.join('; '))] };
}

/**
 * Warns about untrusted proxies only while the instance is ready.
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function proxiesPart({ ready, untrustedProxies }) {
  return { problems: ready ? untrustedProxies.map(proxyProblem) : [] };
}

/**
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function upstreamsPart(snapshot) {
  const { upstreams, upstreamsLeftOut, at } = snapshot;
  return {
    ...(upstreams.length > 0 && { name: plural(upstreams.length + upstreamsLeftOut, 'upstream') }),
    problems: [
      ...upstreams.flatMap((upstream) => slownessProblems(upstream, snapshot)),
      ...upstreams.flatMap((upstream) => upstreamProblems(upstream, at)),
    ],
  };
}

/**
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function redisPart({ store, limits, decisions }) {
  if (!store) return { problems: [] };
  return {
    name: 'Redis',
    problems: [
      ...slowStoreProblems(store),
      ...storeProblems(store, limits, decisions),
      ...evictionProblems(store),
    ],
  };
}

/**
 * Counts this instance and its peers, or the instances that share Redis if there are more of them.
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function instancesPart(snapshot) {
  const { peers, peersLeftOut, store } = snapshot;
  const otherMembers = peers.peers.filter(({ state }) => state !== 'gone').length + peersLeftOut;
  const members = otherMembers + 1;
  const ofPeers = peerProblems(peers, members);
  const problems = ofPeers.length > 0 ? ofPeers : reportProblems(snapshot);
  // Without a name, the instances are not listed as healthy.
  if (overloadedInstances(snapshot).length > 0) return { problems };

  const isRedisUp = store !== undefined && !isRedisDown(store);
  const instances = isRedisUp ? Math.max(members, store.instances) : members;
  return instances > 1 ? { name: `${instances} ${fleetNoun(snapshot)}s`, problems } : { problems };
}

/**
 * Warns about instances that do not report, unless an outage of Redis already explains that.
 * @param {Snapshot} snapshot
 * @returns {Problem[]}
 */
function reportProblems(snapshot) {
  const { store } = snapshot;
  const unresponsive = unresponsiveOf(snapshot);
  if (unresponsive === 0 || (store !== undefined && isRedisDown(store))) return [];

  const title = `No data from ${plural(unresponsive, fleetNoun(snapshot))}`;
  const cause = snapshot.fleet?.error ?? 'Check for a crash, an overload or a network failure';
  return [warn(title, cause)];
}

/**
 * A failed reload is only a warning, because it affects no request. The file may even be valid, if
 * it has a change that requires a restart.
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function configurationPart({ reload }) {
  if (reload?.result !== 'failure') return { problems: [] };

  const title = 'The new configuration was not applied';
  return { problems: [warn(title, reload.errors[0], 'The previous configuration stays active')] };
}

/**
 * @param {Snapshot} snapshot
 * @returns {Part}
 */
function dataPart({ unsavedFiles }) {
  if (unsavedFiles.length === 0) return { problems: [] };

  const causes = unsavedFiles.map(({ file, reason }) => `${file}: ${reason}`);
  const effect = 'Changes and counts that are not in Redis will not survive a restart';
  return { problems: [bad('Data cannot be saved', effect, ...causes)] };
}

/**
 * Lists the named parts without problems. The text is empty if there are none.
 * @param {readonly Part[]} parts
 */
function healthyText(parts) {
  const healthy = parts.filter(({ name, problems }) => name !== undefined && problems.length === 0);
  if (healthy.length === 0) return '';
  return `Healthy: ${healthy.map(({ name }) => name).join(', ')}`;
}

/** @param {string} address */
function proxyProblem(address) {
  const hint =
    'If it is your load balancer, add it to trustedProxies. ' +
    'Otherwise, a client is forging X-Forwarded-For';
  return warn(`All clients of ${address} share their limits`, hint);
}

/**
 * @param {Snapshot['upstreams'][number]} upstream
 * @param {string} at
 * @returns {Problem[]}
 */
function upstreamProblems({ name, servers, failedShare = 0, routes, routesLeftOut }, at) {
  const cause = likelyCause(servers, at);
  const affected = `Affected routes: ${listed(routes, routesLeftOut)}`;
  if (failedShare >= MAX_FAILED) {
    const title = `${name} fails ${Math.round(failedShare * 100)}% of its requests`;
    return [bad(title, affected, cause)];
  }

  const failing = servers.filter(({ state }) => state !== 'healthy');
  if (failing.length === 0) return [];
  if (failing.length === servers.length) return [bad(`${name} is failing`, affected, cause)];
  return [warn(`${failing.length} of ${servers.length} servers of ${name} are failing`, cause)];
}

/**
 * Describes the newest error of the servers. The error of a healthy server counts only if recent.
 * @param {Snapshot['upstreams'][number]['servers']} servers
 * @param {string} at the time of the snapshot
 */
function likelyCause(servers, at) {
  const errors = servers.flatMap(({ state, lastError }) => {
    if (!lastError) return [];
    const isRecent = Date.parse(at) - Date.parse(lastError.at) < RECENT_MS;
    return state !== 'healthy' || isRecent ? [lastError] : [];
  });

  const [newest] = errors.toSorted((a, b) => b.at.localeCompare(a.at));
  return newest ? causeOf(newest) : 'It responds with errors (5xx) or not at all: see its log';
}

/** What each value of `onFailure` means for clients while Redis is unreachable. */
const WITHOUT_REDIS = {
  local: 'each instance allows its share of the remaining quota',
  allow: 'all requests are allowed',
  deny: 'all requests get a 503',
};

/**
 * @param {NonNullable<Snapshot['store']>} store
 * @param {Snapshot['limits']} limits
 * @param {Snapshot['decisions']} decisions
 * @returns {Problem[]}
 */
function storeProblems(store, limits, decisions) {
  const isAnyDown = store.circuit !== 'closed' || unreachableNodes(store).length > 0;
  if (isAnyDown) return [outageProblem(store, limits)];
  if (store.errorsPerSecond === 0) return [];

  const title = 'Calls to Redis failed in the last minute';
  const effect =
    decisions.fallbackPerSecond > 0
      ? 'Some requests were decided without Redis'
      : 'Usage and changes to customers may be delayed; if this persists, see the log';
  return [warn(title, effect)];
}

/**
 * @param {NonNullable<Snapshot['store']>} store
 * @param {Snapshot['limits']} limits
 */
function outageProblem(store, limits) {
  const { instances, hasWorkers, nodes } = store;
  const enforced = limits.filter(({ sharing, mode }) => sharing === 'redis' && mode === 'enforce');
  const effects = Object.entries(WITHOUT_REDIS).map(([onFailure, effect]) => {
    const affected = enforced.filter((limit) => limit.onFailure === onFailure);
    if (affected.length === 0) return undefined;
    return `${listed(affected.map(({ name }) => name))}: ${effect} (onFailure: ${onFailure})`;
  });

  const unreachable = unreachableNodes(store);
  const title = shardsTitle(store, unreachable, 'unreachable');
  const causes = causeLines(unreachable);
  if (unreachable.length > 0 && unreachable.length < nodes.length) {
    return bad(
      title,
      ...causes,
      scopeLine(store),
      missingCustomersLine(store),
      ...effects,
      recordsLine(store),
      'Sluice reconnects by itself',
    );
  }

  const noun = hasWorkers ? 'workers' : 'instances';
  const lastKnown = instances > 1 ? `Last known: ${instances} ${noun}` : undefined;
  const check = causes.length > 0 ? 'Check Redis' : 'Check Redis, and see the log for the cause';
  const nextStep = `${check}. Sluice reconnects by itself`;
  return bad(title, ...causes, missingCustomersLine(store), ...effects, lastKnown, nextStep);
}

/**
 * Describes which keys are affected if only some shards are unreachable.
 * @param {NonNullable<Snapshot['store']>} store
 */
function scopeLine(store) {
  const shards = unreachableNodes(store).length === 1 ? 'this shard' : 'these shards';
  if (store.nodes.some(({ state }) => state === 'waiting')) {
    return `The other shards wait for ${shards}, and refuse all keys (CLUSTERDOWN)`;
  }
  if (store.lacksCustomers) return `Counters are affected for keys on ${shards}`;
  return `Limits are affected only for keys on ${shards}`;
}

/** @param {NonNullable<Snapshot['store']>} store */
function missingCustomersLine({ lacksCustomers }) {
  if (!lacksCustomers) return undefined;
  return (
    'This instance has not loaded the customers yet, so all registered customers get the ' +
    'default rate here, or a 503 on routes with requireCustomer'
  );
}

/**
 * Describes what else fails if the shard that stores customers and blocks is unreachable.
 * @param {NonNullable<Snapshot['store']>} store
 */
function recordsLine(store) {
  const shard = unreachableNodes(store).find(({ node }) => node === store.recordsNode);
  if (shard === undefined) return undefined;

  const effect =
    'you cannot change customers or blocks, and new instances may give customers the default ' +
    'rate or not become ready';
  return `${shard.node} stores customers, blocks and usage: ${effect}`;
}

/**
 * Warns about slow shards, too, because the median of all calls hides one slow shard of three.
 * @param {NonNullable<Snapshot['store']>} store
 * @returns {Problem[]}
 */
function slowStoreProblems(store) {
  const slowNodes = store.nodes.filter(({ slow, cause }) => slow && cause === undefined);
  const isSlowAsWhole = store.slow && unreachableNodes(store).length === 0;
  if (slowNodes.length === 0 && !isSlowAsWhole) return [];

  const slowCalls = slowNodes.length > 0 ? slowNodes : [store];
  const medians = slowCalls.flatMap(({ latency }) => latency?.p50 ?? []);
  const median = secondsText(Math.max(...medians));
  const time = `The median call takes ${median}, and requests wait for it`;
  const addresses = listed(slowNodes.map(({ node }) => node));
  const nextStep = 'Check the network, and the CPU use of Redis and Sluice';
  return [warn(shardsTitle(store, slowNodes, 'slow'), addresses, time, nextStep)];
}

/**
 * @param {NonNullable<Snapshot['store']>} store
 * @returns {Problem[]}
 */
function evictionProblems({ evictionsPerSecond }) {
  if (evictionsPerSecond === 0) return [];

  const fix = 'Raise maxmemory, or give Sluice a Redis of its own with noeviction';
  return [bad('Redis is full and evicts counters', 'Clients can exceed their limits', fix)];
}

/**
 * @param {Snapshot['peers']} peers
 * @param {number} all
 * @returns {Problem[]}
 */
function peerProblems({ peers, visibleShare }, all) {
  const dead = peers.filter(({ state }) => state === 'dead').length;
  const suspect = peers.filter(({ state }) => state === 'suspect').length;
  if (dead > 0 || visibleShare < 1) {
    const title = `${dead} of ${all} instances are unreachable`;
    return [
      bad(
        title,
        'Each limit applies its onFailure setting to the unreachable instances’ share of ' +
          'the quota',
      ),
    ];
  }
  return suspect > 0 ? [warn(`${suspect} of ${all} instances do not respond`)] : [];
}
