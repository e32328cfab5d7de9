/** Shows the response of `POST /v1/explain`, and the remaining quota of each key. */
import { callApi, isInvalidRequest, messageOf } from './api.js';
import { byId, el, setChildren, setText } from './dom.js';
import { FollowedView } from './following.js';
import {
  count,
  isBudget,
  listed,
  money,
  plural,
  secondsText,
  span,
  untilText,
  utcText,
  withPlainPaths,
  withPlainTeams,
} from './format.js';
import { limitNamed } from './known-limits.js';
import { serverTimeAfter } from './server-clock.js';

/**
 * @typedef {object} ExplainedLimit
 * @property {string} limit
 * @property {boolean} applies
 * @property {string} [reason]
 * @property {string} [key]
 * @property {string} [name]
 * @property {number} [cost] It is missing if the cost depends on the response.
 * @property {string} [override]
 * @property {readonly string[]} policies
 * @property {string} sharing
 * @property {string} mode
 * @property {string} onFailure
 * @property {readonly string[]} counters
 * @property {readonly Counter[]} [quota] It is missing if the store is unreachable.
 * @property {number} [bannedMs]
 * @property {number} [waitMs]
 * @property {{ readonly forMs: number, readonly after: number }} [ban]
 * @property {boolean} [follow]
 * @property {number} [pausedMs]
 * @property {string} [slowedRate]
 * @property {string} [fairClient]
 * @property {string} [otherwise]
 * @property {string} [priority] that of the customer's plan
 */
/**
 * @typedef {object} Explanation
 * @property {string} method
 * @property {string} host
 * @property {string} path
 * @property {string} clientIp
 * @property {string} [route]
 * @property {string} [priority]
 * @property {string} [upstream]
 * @property {string} [response]
 * @property {readonly ExplainedLimit[]} limits
 */
/**
 * @typedef {{ readonly policy: string, readonly limit: number, readonly capacity?: number,
 *   readonly remaining: number, readonly resetMs: number }} QuotaCounter
 */
/**
 * The counter of a key whose plan only a request can reveal.
 * @typedef {{ readonly used: number, readonly window?: string,
 *   readonly currency?: 'USD' }} UsedCounter
 */
/** @typedef {QuotaCounter | UsedCounter} Counter */
/**
 * @typedef {{ readonly counters: readonly Counter[],
 *   readonly bannedMs?: number | undefined }} KeyState
 */

const error = byId('x-error');
const result = byId('explained');
const view = new FollowedView(byId('explain'), load);

/**
 * The request whose explanation is shown or awaited. The form may have been edited since.
 * @type {ReturnType<typeof question> | undefined}
 */
let asked;

/** Connects the form that explains a request. The page calls it once. */
export function explainBox() {
  const form = byId('explain');
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    void explain();
  });
  form.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) void explain();
  });
}

async function explain() {
  setText(error, '');
  try {
    asked = question();
    await view.load();
  } catch (reason) {
    asked = undefined;
    showError(reason);
  }
  (result.hidden ? byId('x-url') : result).focus();
}

async function load() {
  const request = asked;
  if (request === undefined) return;

  try {
    const explanation = /** @type {Explanation} */ (await callApi('/v1/explain', request));
    if (request !== asked) return;

    setText(error, '');
    setChildren(result, shown(explanation));
    result.hidden = false;
  } catch (reason) {
    if (request !== asked) return;

    if (isInvalidRequest(reason)) asked = undefined;
    showError(reason);
  }
}

/** @param {unknown} reason */
function showError(reason) {
  result.hidden = true;
  setText(error, messageOf(reason));
}

function question() {
  const address = value('x-address').trim();
  return {
    method: value('x-method'),
    url: value('x-url').trim(),
    headers: fields(value('x-headers')),
    ...(address === '' ? {} : { clientIp: address }),
  };
}

/** @param {string} id */
function value(id) {
  const field = byId(id);
  const isField =
    field instanceof HTMLInputElement ||
    field instanceof HTMLSelectElement ||
    field instanceof HTMLTextAreaElement;
  return isField ? field.value : '';
}

/** @param {string} text */
function fields(text) {
  /** @type {Record<string, string>} */
  const found = {};
  for (const [index, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue;

    const colon = line.indexOf(':');
    // The message does not repeat the line, which may be an API key.
    if (colon < 1) throw new Error(`line ${index + 1} is not a header (write name: value)`);
    found[line.slice(0, colon).trim()] = line.slice(colon + 1).trim();
  }
  return found;
}

/** @param {Explanation} explanation */
function shown(explanation) {
  const { method, host, path, clientIp, route, priority, upstream, response, limits } = explanation;
  const facts = el(
    'dl',
    { class: 'facts' },
    fact('Request', `${method} ${host}${path}`),
    fact('Client', clientIp),
    fact('Route', route ?? 'none (404)'),
    ...(priority === undefined ? [] : [fact('Priority', priority)]),
    ...(upstream === undefined ? [] : [fact('Upstream', upstream)]),
    ...(response === undefined ? [] : [fact('Response', response)]),
  );
  if (route === undefined) return [facts];
  if (limits.length === 0) {
    // A blocked client gets its response before the limits of the route are checked.
    const text =
      response === undefined
        ? 'This route has no limits.'
        : 'Sluice sends this response without checking a limit.';
    return [facts, el('p', {}, text)];
  }

  const items = limits.map((limit) => el('li', {}, ...limitDetails(limit)));
  return [facts, el('ol', { class: 'applied' }, ...items)];
}

/**
 * @param {string} name
 * @param {string} text
 */
function fact(name, text) {
  return el('div', {}, el('dt', {}, name), el('dd', {}, text));
}

/** @param {ExplainedLimit} limit */
function limitDetails(limit) {
  const title = el('h3', {}, limit.limit);
  if (!limit.applies) {
    const reason = limit.reason ?? 'unknown reason';
    return [title, el('p', { class: 'quiet' }, `does not apply: ${reason}`)];
  }

  const details = [title, keyLine(limit), waitingFacts(limit), quotaList(limit)];
  if (limit.counters.length > 0) details.push(counterNamesLine(limit.counters));
  return details;
}

/**
 * Shows the key, and the settings that apply to it.
 * @param {ExplainedLimit} limit
 */
function keyLine(limit) {
  const { key = '', name, cost, override, otherwise, ban, mode, sharing, onFailure } = limit;
  const plainKey = withPlainPaths(key);
  const settings = plainKey === key ? [] : [`in key notation: ${key}`];
  if (name !== undefined && name !== plainKey) settings.push(`shown as: ${name}`);
  if (cost !== 1) settings.push(`cost: ${cost ?? 'depends on the response'}`);
  if (override !== undefined) settings.push(`override: ${override}`);
  if (otherwise !== undefined) settings.push(`if denied: ${otherwise}`);
  if (ban) settings.push(`ban: ${span(ban.forMs)} after ${plural(ban.after, 'denial')}`);
  if (mode === 'shadow') settings.push('shadow mode');
  settings.push(`sharing: ${sharing}`, `onFailure: ${onFailure}`);

  const shownKey = withPlainPaths(withPlainTeams(key, limitNamed(limit.limit)?.key));
  return el('p', {}, 'Key ', el('code', {}, shownKey), ` · ${settings.join(' · ')}`);
}

/**
 * Shows how long the request would wait, and what decides its position in the queue.
 * @param {ExplainedLimit} limit
 */
function waitingFacts({ waitMs, fairClient, priority, follow, pausedMs, slowedRate }) {
  const facts = [];
  if (waitMs !== undefined) facts.push(fact('Wait', `at most ${secondsText(waitMs / 1_000)}`));
  if (fairClient !== undefined) facts.push(fact('Fair', `is queued as client ${fairClient}`));
  if (priority !== undefined)
    facts.push(fact('Priority', `${priority}, unless the route sets a priority`));
  if (follow) facts.push(fact('Follow', 'a 429 from the upstream pauses this key'));
  if (pausedMs !== undefined) facts.push(fact('Paused', `for ${secondsText(pausedMs / 1_000)}`));
  if (slowedRate !== undefined) facts.push(fact('Slowed', `to ${slowedRate}`));

  return el('dl', { class: 'facts', hidden: facts.length === 0 ? '' : undefined }, ...facts);
}

/**
 * Lists the remaining quota of each policy, or only the policies if the counters are unknown.
 * @param {ExplainedLimit} limit
 */
function quotaList({ policies, mode, quota = [], bannedMs }) {
  const state = { counters: quota, bannedMs };
  const policyItems = policies.map((policy) => el('li', {}, policy));
  if (state.counters.length > 0) {
    // The explanation knows the plan of its request, even if the key alone does not reveal it.
    const lacksPlan = state.counters.some((counter) => 'used' in counter);
    const items = [...(lacksPlan ? policyItems : []), ...stateItems(state, mode)];
    return el('ul', { class: 'counters' }, ...items);
  }
  if (policies.length === 0) return el('p', {}, 'Unlimited for this key.');
  return el('ul', { class: 'counters' }, ...policyItems);
}

/** @param {readonly string[]} names the names of the counters in the store */
function counterNamesLine(names) {
  const separated = names.flatMap((name, i) => [i === 0 ? '' : ', ', el('code', {}, name)]);
  return el('p', { class: 'quiet' }, 'Counters: ', ...separated);
}

/**
 * Lists the ban of a key, if it has one, and its counters.
 * @param {KeyState} state
 * @param {string} mode the mode of the limit
 */
export function stateItems({ counters, bannedMs }, mode) {
  const items = counters.map((each) => ('used' in each ? usedItem(each) : counterItem(each)));
  if (bannedMs === undefined) return items;

  const left = `for another ${span(bannedMs + 999)}`;
  const end = untilText(serverTimeAfter(bannedMs));
  const ban = mode === 'shadow' ? `Would be banned ${left}` : `Banned ${left}, ${end}`;
  return [el('li', {}, ban), ...items];
}

/**
 * Lists what a search has found out about a quota.
 * @param {import('../../../../accounts/search/search-schema.ts').ClientQuota} quota
 * @param {string} mode
 */
export function quotaItems(quota, mode) {
  const { counters, origin, denied, warning } = quota;
  const items = stateItems(/** @type {KeyState} */ (quota), mode);
  if (counters.length === 0 && origin !== 'unknown') {
    items.push(el('li', {}, denied ? 'Denies each request that it applies to' : 'Unlimited'));
  }
  return warning === undefined ? items : [...items, el('li', {}, `Note: ${warning}.`)];
}

/**
 * Lists the limits that have denied a customer recently.
 * @param {import('../../../../accounts/search/search-schema.ts').SearchMatch} match
 */
export function denialItems({ denials = [] }) {
  return denials.map(({ limit, count: requests, firstAt, lastAt, lastAddress }) => {
    const last = `at ${utcText(lastAt)} from ${lastAddress}`;
    const times = requests === 1 ? last : `first at ${utcText(firstAt)}, last ${last}`;
    return el('li', {}, `Denied by ${limit}: ${plural(requests, 'request')}, ${times}`);
  });
}

/**
 * Names the limits that have no quota of a client, grouped by the reason.
 * @param {readonly import('../../../../accounts/search/search-schema.ts').SkippedLimit[]} skipped
 */
export function skippedText(skipped) {
  const groups = [...Map.groupBy(skipped, ({ reason }) => reason)].map(
    ([reason, group]) => `${listed(group.map(({ limit }) => limit))} (${reason})`,
  );
  return groups.length === 0 ? '' : `Not shown: ${groups.join('; ')}`;
}

/** @param {UsedCounter} counter */
function usedItem({ used, window, currency }) {
  const amount = currency === undefined ? count(used) : money(used);
  return el(
    'li',
    {},
    window === undefined ? `${amount} in flight` : `${amount} used in the window of ${window}`,
    el('p', { class: 'quiet' }, 'The quota depends on the request.'),
  );
}

/** @param {QuotaCounter} counter */
function counterItem({ policy, limit, capacity = limit, remaining, resetMs }) {
  const meter = el('meter', {
    min: '0',
    max: String(capacity),
    value: String(remaining),
    low: String(capacity * 0.1),
    'aria-label': `Remaining quota of ${policy}`,
  });
  const format = isBudget(policy) ? money : count;
  const reset = remaining < capacity && resetMs > 0 ? `, full in ${span(resetMs + 999)}` : '';
  return el(
    'li',
    {},
    meter,
    `${format(remaining)} of ${format(capacity)} left${reset}`,
    el('p', { class: 'quiet' }, policy),
  );
}
