/** The phrases with which the page and `sluice quota` describe a client that a search has found. */
import { withLiteralStars, withPlainPaths, withPlainTeams } from './format.js';

/** @typedef {import('../../../accounts/search/search-schema.ts').SearchMatch} Match */

const MATCHED_BY = {
  label: 'label',
  partOfLabel: 'a part of the label',
  value: 'key',
  hash: 'hash',
  address: 'IP address',
};

/** @param {Match} match */
function isTeam({ client }) {
  return client.startsWith('customer:team=');
}

/**
 * Returns what the text of the search has matched, such as `label`.
 * @param {Match} match
 */
export function matchedByText(match) {
  return isTeam(match) && match.matchedBy === 'value' ? 'name' : MATCHED_BY[match.matchedBy];
}

/**
 * Returns the label of a customer or a team, if it has one.
 * @param {Match} match
 */
export function labelOfMatch(match) {
  return isTeam(match) ? match.team?.label : match.customer?.label;
}

/**
 * Returns the ID of a client for display.
 * @param {Match} match
 */
export function idOfMatch({ client: id, teamName }) {
  if (teamName !== undefined) return `customer:team=${teamName}`;
  return withLiteralStars(withPlainTeams(id));
}

/**
 * Returns the label of a client, or else the name of a team, or else an ID.
 * @param {Match} match
 */
export function nameOfMatch(match) {
  const { teamName } = match;
  const unlabeled = teamName === undefined ? withPlainPaths(idOfMatch(match)) : `team ${teamName}`;
  return labelOfMatch(match) ?? unlabeled;
}

/**
 * Returns the plan of a customer or a team, and says if a customer inherits it.
 * @param {Match} match
 */
export function planText({ customer, team }) {
  if (customer?.plan !== undefined) return `plan ${customer.plan}`;
  if (team?.plan === undefined) return undefined;
  return customer === undefined ? `plan ${team.plan}` : `plan ${team.plan} from its team`;
}

/**
 * Returns the name and the label of a customer's team.
 * @param {Match} match
 */
export function teamText({ customer, team }) {
  if (!customer?.team) return undefined;
  return team?.label ? `team ${customer.team} "${team.label}"` : `team ${customer.team}`;
}

/**
 * Says until when a rotated key works, or names the old keys that the customer may still send.
 * @param {Pick<Match, 'rotation' | 'oldKeys'>} match
 */
export function rotationText({ rotation, oldKeys }) {
  if (rotation === undefined) return oldKeys && `old key still valid: ${oldKeys.join(' and ')}`;
  if (rotation.hasEnded) return 'rotated, refused';
  return `rotated, stops at ${rotation.endsAt.replace(/\.\d+Z$/, 'Z')}`;
}

/**
 * Says when a registered customer was last used, to the minute. It never says "never", because
 * Sluice knows only the time in which it has been watching.
 * @param {Pick<Match, 'lastUsedAt' | 'watchedSince' | 'unusedSince' | 'oldKeys'>} customer
 */
export function lastUseText(customer) {
  // Beside the note on the old key, an unused new key would make the old key look idle.
  return timesOfUse(customer) + (customer.oldKeys === undefined ? '' : ' (the new key only)');
}

/** @param {Pick<Match, 'lastUsedAt' | 'watchedSince' | 'unusedSince'>} customer */
function timesOfUse({ lastUsedAt, watchedSince, unusedSince }) {
  /** @param {string} time */
  const minuteOf = (time) => time.replace(/:\d\d\.\d+Z$/, 'Z');
  if (unusedSince !== undefined) return `not since ${minuteOf(unusedSince)}`;
  if (lastUsedAt === undefined) return 'unknown';
  if (watchedSince === undefined) return minuteOf(lastUsedAt);
  return `${minuteOf(lastUsedAt)} or later, not since ${minuteOf(watchedSince)}`;
}

/**
 * Returns whether a key is blocked because its team is.
 * @param {Match} match
 */
export function isBlockedWithTeam(match) {
  return !isTeam(match) && match.team?.blocked === true;
}
