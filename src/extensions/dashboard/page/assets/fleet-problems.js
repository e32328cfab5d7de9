/** Reports what the other instances have found in their own snapshots, and differences. */
import { OVERLOADED } from './event-loops.js';
import { count, listed } from './format.js';
import { SIGNS, stableTitle, warn } from './problem.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */
/** @typedef {import('./problem.js').Problem} Problem */

/**
 * Returns the worst problem of each other instance. Instances with the same problem share an entry.
 * @param {Snapshot} snapshot
 * @param {readonly Problem[]} own the problems of this instance, which are not repeated
 * @returns {Problem[]}
 */
export function problemsOfOthers({ instance, statuses }, own) {
  // `overloadProblems` already names all overloaded instances.
  const known = new Set([OVERLOADED, ...own.map(stableTitle)]);
  const affected = (statuses?.instances ?? []).filter(
    (row) => row.id !== instance && isProblem(row) && !known.has(stableTitle(row)),
  );

  return [...new Set(affected.map(stableTitle))].flatMap((problem) => {
    const rows = affected.filter((row) => stableTitle(row) === problem);
    const names = listed(rows.map(({ name }) => name));
    return rows.slice(0, 1).map(({ level, title, details }) => {
      return { level, title: `On ${names}: ${title}`, more: details };
    });
  });
}

/** @param {Pick<Problem, 'level'>} status */
function isProblem({ level }) {
  return level === 'bad' || level === 'warn';
}

/**
 * Different fingerprints are only a warning, because they are normal during a rollout.
 * @param {Snapshot} snapshot
 * @returns {Problem[]}
 */
export function fingerprintProblems({ statuses }) {
  if (statuses === undefined || statuses.fingerprints <= 1) return [];

  const { answered, differing, instances } = statuses;
  const names = instances.filter(({ differs }) => differs).map(({ name }) => name);
  const canName = differing < answered && names.length > 0;
  const odd = `Different from the others: ${listed(names, differing - names.length)}`;
  const nextStep =
    'This is normal during a rollout. If it persists, compare their configuration files, ' +
    'and reload the instances that have an old one';
  return [warn('The instances have different limits or routes', canName ? odd : '', nextStep)];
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
