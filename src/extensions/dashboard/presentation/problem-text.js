/** Presents the problems of a verdict, for the top of the dashboard and for `sluice status`. */
import { count, timeOf } from './format.js';

/** @typedef {import('../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('../status/verdict-schema.ts').Suspect} Suspect */

/** The sign before the title of each level. */
export const SIGNS = { good: '✓', info: '●', warn: '!', bad: '⚠' };

/**
 * Shortens the timestamp at which a problem began to a time of day.
 * @param {readonly string[]} details in which a timestamp may follow the word "since"
 * @param {string} at the time of the snapshot
 */
export function withShortTimes(details, at) {
  const timestamp = /(?<=[Ss]ince )\d{4}-\d\d-\d\dT[\d:.]{8,12}Z/;
  return details.map((line) => line.replace(timestamp, (since) => timeOf(since, at)));
}

/**
 * Returns the title without percentages, because they change all the time.
 * @param {{ readonly title: string }} problem
 */
export function stableTitle({ title }) {
  return title.replaceAll(/(?<!\d)\d+%/g, 'some');
}

/**
 * Returns the name, the version, the fingerprint and the worst problem of an instance, for a table.
 * @param {NonNullable<Snapshot['statuses']>['instances'][number]} row
 * @returns {[string, string, string, string]}
 */
export function statusCells({ name, version, fingerprint, differs, level, title, otherProblems }) {
  const more = otherProblems > 0 ? ` (and ${count(otherProblems)} more)` : '';
  const marked = differs ? `${fingerprint} (differs)` : fingerprint;
  return [name, version, marked, `${SIGNS[level]} ${title}${more}`];
}

/**
 * Returns undefined if the name of the group is not exact, or if the token may not block.
 * @param {Snapshot['crowd']['networks'][number]} group
 * @param {Suspect['kind']} kind
 * @param {Pick<Snapshot, 'crowd' | 'scopes'>} snapshot
 * @returns {Suspect | undefined}
 */
export function suspectOf({ name, client, requests, browser }, kind, { crowd, scopes }) {
  const mayBlock = scopes.includes('all') || scopes.includes('block');
  if (client === undefined || !mayBlock) return undefined;
  return { kind, name, client, share: requests / crowd.requests, isBrowser: browser === true };
}
