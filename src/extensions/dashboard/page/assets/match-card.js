/**
 * One client or team in the result of a search. A refresh changes its elements in place, so that
 * the focus and the choices of the user stay.
 */
import { Blocks } from './blocks.js';
import { runChange } from './changes.js';
import { openBlock, openQuota } from './client.js';
import { el, Rows, setChildren, setText } from './dom.js';
import { denialItems, skippedText } from './explain.js';
import {
  idOfMatch,
  lastUseText,
  matchedByText,
  nameOfMatch,
  planText,
  rotationText,
  teamText,
} from './match-text.js';
import { QuotaRow } from './quota-row.js';
import { TeamKeys } from './team-keys.js';
import { Usage } from './usage.js';

/** @typedef {import('../../../../admin/schemas.ts').LimitSummary} Limit */
/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {(client: string) => void} Select shows only the client with this ID */

/** Matches the ID of one client, unlike a key with several parts or a hash without a source. */
const ONE_CLIENT = /^(?!sha256=)[^,=]+=[^,]*$/;

/** The card of a client or a team. */
export class MatchCard {
  #title = el('h3');
  #showQuota = button('Show quota');
  #showTeam = button('Show team');
  #block = button('Block…');
  #facts = el('p');
  #id = el('p', { class: 'quiet' });
  #blocks = new Blocks(runChange);
  #denials = el('div', { class: 'quota' });
  #quotas = el('div');
  #usages = el('div');
  #skipped = el('p', { class: 'quota quiet' });
  element = el(
    'li',
    {},
    el(
      'div',
      { class: 'head' },
      this.#title,
      el('p', { class: 'buttons' }, this.#showQuota, this.#showTeam, this.#block),
    ),
    this.#facts,
    this.#id,
    this.#blocks.element,
    this.#denials,
    this.#quotas,
    this.#usages,
    this.#skipped,
  );
  #quotaRows = new Rows(
    this.#quotas,
    () => new QuotaRow(),
    ({ quota }) => quota.limit,
  );
  /** @type {Rows<import('./quota-row.js').Item>} */
  #usageRows = new Rows(
    this.#usages,
    ({ match, quota }) => new Usage(match, quota, this.#select),
    ({ quota }) => `${quota.limit} ${quota.key}`,
  );
  /** @type {TeamKeys | undefined} */
  #keys;
  #select;

  /** @param {Select} select */
  constructor(select) {
    this.#select = select;
    this.#block.dataset['scope'] = 'block';
  }

  /** @param {{ match: Match, limits: readonly Limit[], text: string }} item */
  show({ match, limits, text }) {
    const { quotas, teamName } = match;
    const name = nameOfMatch(match);
    const id = idOfMatch(match);
    setText(this.#title, name);
    setText(this.#facts, factsOf(match));
    setText(this.#id, name === id || name === `team ${teamName}` ? '' : id);
    this.#showButtons(match, name);
    this.#blocks.show(match);
    // The denials of a team are at its keys.
    setChildren(this.#denials, quotas && teamName === undefined ? denialsOf(match) : []);
    setText(this.#skipped, skippedText(match.skipped ?? []));

    /** @type {import('./quota-row.js').Open} */
    const open = (...item) => openQuota(...item, text);
    const items = (quotas ?? []).map((quota) => {
      const limit = limits.find((each) => each.name === quota.limit);
      return { match, quota, limit, title: quota.limit, open };
    });
    this.#quotaRows.show(items);
    this.#usageRows.show(items.filter(({ quota }) => quota.hasBreakdown));

    if (quotas !== undefined && teamName !== undefined && this.#keys === undefined) {
      this.#keys = new TeamKeys(teamName, this.#select);
      this.#skipped.before(this.#keys.element);
    }
    this.#keys?.refresh();
  }

  destroy() {
    this.#usageRows.show([]);
  }

  /**
   * @param {Match} match
   * @param {string} name
   */
  #showButtons(match, name) {
    const { client, customer, quotas, blocks = [] } = match;
    this.#showQuota.hidden = quotas !== undefined;
    this.#showQuota.ariaLabel = `Show quota ${name}`;
    this.#showQuota.onclick = () => this.#select(client);

    const team = customer?.team ?? '';
    this.#showTeam.hidden = team === '';
    this.#showTeam.ariaLabel = `Show team ${team}`;
    this.#showTeam.onclick = () => this.#select(`customer:team=${encodeURIComponent(team)}`);

    this.#block.hidden = !ONE_CLIENT.test(client) || blocks.some((each) => each.client === client);
    this.#block.ariaLabel = `Block… ${name}`;
    this.#block.onclick = () => openBlock(match);
  }
}

/** @param {string} text */
function button(text) {
  return el('button', { type: 'button', class: 'small' }, text);
}

/** @param {Match} match */
function factsOf(match) {
  const facts = [
    `Matched by ${matchedByText(match)}`,
    planText(match),
    match.hasUnknownPlan && 'gets the default rate, because no limit has this plan',
    teamText(match),
    rotationText(match),
    match.exempt && 'exempt from all limits',
    match.customer && `last used: ${lastUseText(match)}`,
  ];
  return facts.filter(Boolean).join(' · ');
}

/**
 * Shows which limits have denied a client recently, or why that is not known.
 * @param {Match} match
 */
function denialsOf(match) {
  const quiet = (/** @type {string} */ text) => el('p', { class: 'quiet' }, text);
  if (match.denialsUnknown !== undefined) {
    return [quiet(`Earlier denials: see the log, because ${match.denialsUnknown}`)];
  }

  const caveat =
    'A flood, an outage of Redis or a loss of its data can leave gaps, ' +
    'which only the log fills. Denials in shadow mode are only in the log.';
  const items = denialItems(match);
  if (items.length === 0) return [quiet(`No denials recorded in the last 24 hours. ${caveat}`)];

  const title = el('p', {}, el('strong', {}, 'Recent denials'));
  return [title, el('ul', { class: 'counters' }, ...items), quiet(caveat)];
}
