/**
 * One client or team in the result of a search. A refresh changes its elements in place, so that
 * the focus and the choices of the user stay.
 */
import { Blocks } from './blocks.js';
import { runChange } from './changes.js';
import { idOfMatch, nameOfMatch, openBlock, openQuota } from './client.js';
import { el, Rows, setChildren, setText } from './dom.js';
import { denialItems, quotaItems } from './explain.js';
import { listed } from './format.js';
import { lastUseText, matchedByText, planText, rotationText, teamText } from './match-text.js';
import { TeamKeys } from './team-keys.js';
import { Usage } from './usage.js';

/** @typedef {import('../../../../admin/schemas.ts').LimitSummary} Limit */
/** @typedef {import('../../../../accounts/search/search-schema.ts').SearchMatch} Match */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientQuota} Quota */
/** @typedef {(client: string) => void} Select shows only the client with this ID */

/** Matches the ID of one client, unlike a key with several parts or a hash without a source. */
const ONE_CLIENT = /^(?!sha256=)[^,=]+=[^,]*$/;

/** The state of a client in one limit, with its usage if the limit keeps a breakdown. */
class QuotaSection {
  #name = el('strong');
  #notes = el('span');
  #details = button('Details…');
  #counters = el('ul', { class: 'counters' });
  element = el(
    'div',
    { class: 'quota' },
    el('div', { class: 'head' }, el('p', {}, this.#name, this.#notes), this.#details),
    this.#counters,
  );
  /** @type {Usage | undefined} */
  #usage;
  #select;

  /** @param {Select} select */
  constructor(select) {
    this.#select = select;
  }

  /** @param {{ match: Match, quota: Quota, limit: Limit, text: string }} item */
  show({ match, quota, limit, text }) {
    const notes = [
      quota.plan && `plan ${quota.plan}`,
      ['override', 'record'].includes(quota.origin) && 'override',
      quota.sharedBy && `shared by its ${quota.sharedBy}`,
      limit.mode === 'shadow' && 'shadow mode',
      limit.sharing === 'local' && 'this instance only',
    ];
    setText(this.#name, limit.name);
    setText(this.#notes, ['', ...notes.filter(Boolean)].join(' · '));
    setChildren(this.#counters, quotaItems(quota, limit.mode));

    this.#details.ariaLabel = `Details… ${nameOfMatch(match)} in ${limit.name}`;
    this.#details.onclick = () => openQuota(match, quota, limit, text);

    if (quota.hasBreakdown && this.#usage === undefined) {
      const team = quota.sharedBy === 'team' ? match.customer?.team : match.teamName;
      this.#usage = new Usage(quota, team, this.#select);
      this.element.append(this.#usage.element);
    }
    this.#usage?.refresh();
  }

  destroy() {
    this.#usage?.destroy();
  }
}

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
    this.#skipped,
  );
  #sections;
  /** @type {TeamKeys | undefined} */
  #keys;
  #select;

  /** @param {Select} select */
  constructor(select) {
    this.#select = select;
    this.#block.dataset['scope'] = 'block';
    this.#sections = new Rows(
      this.#quotas,
      () => new QuotaSection(select),
      ({ quota }) => `${quota.limit} ${quota.key}`,
      { reusesRows: true },
    );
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
    setText(this.#skipped, skippedText(match));

    // A breakdown is long, and would push the other quotas out of the window.
    const ordered = quotas?.toSorted((a, b) => Number(!b.hasBreakdown) - Number(!a.hasBreakdown));
    const sections = (ordered ?? []).flatMap((quota) => {
      const limit = limits.find((each) => each.name === quota.limit);
      // A reload can remove a limit between the two requests.
      return limit === undefined ? [] : { match, quota, limit, text };
    });
    this.#sections.show(sections);

    if (quotas !== undefined && teamName !== undefined && this.#keys === undefined) {
      this.#keys = new TeamKeys(teamName, this.#select);
      this.#skipped.before(this.#keys.element);
    }
    this.#keys?.refresh();
  }

  destroy() {
    this.#sections.clear();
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
    'A flood or an outage of Redis can leave gaps, which only the log fills. ' +
    'Denials in shadow mode are only in the log.';
  const items = denialItems(match);
  if (items.length === 0) return [quiet(`No denials recorded in the last 24 hours. ${caveat}`)];

  const title = el('p', {}, el('strong', {}, 'Recent denials'));
  return [title, el('ul', { class: 'counters' }, ...items), quiet(caveat)];
}

/**
 * Names the limits that have no quota of a client, grouped by the reason.
 * @param {Match} match
 */
function skippedText({ skipped = [] }) {
  const groups = [...Map.groupBy(skipped, ({ reason }) => reason)].map(
    ([reason, group]) => `${listed(group.map(({ limit }) => limit))} (${reason})`,
  );
  return groups.length === 0 ? '' : `Not shown: ${groups.join('; ')}`;
}
