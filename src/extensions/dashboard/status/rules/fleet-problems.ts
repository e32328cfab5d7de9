/** Reports what the other instances have found in their own snapshots, and differences. */
import { listed } from '../../presentation/format.js';
import { stableTitle } from '../../presentation/problem-text.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { OVERLOADED } from './overload-problems.ts';
import { warn } from './problem.ts';

/**
 * Returns the worst problem of each other instance. Instances with the same problem share an entry.
 * @param own the problems of this instance, which are not repeated
 */
export function problemsOfOthers(
  { instance, statuses }: SnapshotData,
  own: readonly Problem[],
): Problem[] {
  // `overloadProblems` already names all overloaded instances.
  const known = new Set([OVERLOADED, ...own.map(stableTitle)]);
  const affected = (statuses?.instances ?? []).filter(
    (row) => row.id !== instance && isProblem(row) && !known.has(stableTitle(row)),
  );

  return [...new Set(affected.map(stableTitle))].flatMap((problem) => {
    const rows = affected.filter((row) => stableTitle(row) === problem);
    const names = listed(rows.map(({ name }) => name));
    return rows.slice(0, 1).map(({ level, title, details }) => {
      return { level, title: `On ${names}: ${title}`, details };
    });
  });
}

function isProblem({ level }: Pick<Problem, 'level'>): boolean {
  return level === 'bad' || level === 'warn';
}

/** Different fingerprints are only a warning, because they are normal during a rollout. */
export function fingerprintProblems({ statuses }: SnapshotData): Problem[] {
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
