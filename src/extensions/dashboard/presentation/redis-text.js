/** Describes the state of Redis, in the same words for its problems and for its panel. */
import { amount, count } from './format.js';

/** @typedef {import('../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {NonNullable<Snapshot['store']>} Store */

/**
 * Describes a node that answers, but does not count, by the kind of its failure.
 * @type {Readonly<Record<string, string>>}
 * @satisfies {Partial<Record<import('../../../base/errors.ts').FailureKind, string>>}
 */
const REFUSALS = {
  'out-of-memory': 'full',
  'writes-refused': 'refusing writes',
  'wrong-password': 'refusing the login',
  'password-required': 'refusing the login',
  'protected-mode': 'refusing the login',
  'key-permission': 'refusing commands',
  'other-permission': 'refusing commands',
};

/** @param {Store} store */
export function unreachableNodes({ nodes }) {
  return nodes.filter(({ state }) => state === 'unreachable');
}

/**
 * Describes what is wrong with nodes that have failed.
 * @param {Store['nodes']} failed
 * @returns {string} such as `full`, or `unavailable` if the nodes have different failures
 */
export function failureAdjective(failed) {
  const adjectives = failed.map(({ causeKind = '' }) => REFUSALS[causeKind] ?? 'unreachable');
  const [first = 'unreachable'] = adjectives;
  return adjectives.every((each) => each === first) ? first : 'unavailable';
}

/**
 * Names Redis as a whole if it has only one node, or if no single node stands out.
 * @param {Store} store
 * @param {Store['nodes']} affected
 * @param {string} adjective
 * @returns {string} 1 of 3 Redis shards is unreachable
 */
export function shardsTitle({ nodes }, affected, adjective) {
  if (nodes.length <= 1 || affected.length === 0) return `Redis is ${adjective}`;

  const all = count(nodes.length);
  if (affected.length === nodes.length) return `All ${all} Redis shards are ${adjective}`;
  const verb = affected.length === 1 ? 'is' : 'are';
  return `${count(affected.length)} of ${all} Redis shards ${verb} ${adjective}`;
}

/**
 * Compares the recent decisions of substitutes and shares. Only a Redis Cluster has substitutes.
 * @param {Store} store
 * @param {Snapshot['decisions']} decisions
 * @returns {string | undefined} 12/s by substitutes, 0.5/s by this instance’s share
 */
export function substitutesText({ kind }, { substitutePerSecond, sharePerSecond }) {
  if (kind !== 'cluster' || substitutePerSecond + sharePerSecond === 0) return undefined;

  const bySubstitutes = `${amount(substitutePerSecond)}/s by substitutes`;
  return `${bySubstitutes}, ${amount(sharePerSecond)}/s by this instance’s share`;
}
