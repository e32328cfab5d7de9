/** What both imports do with their entries before the rules of customers see them. */

import type { Clock } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import { comparableLabel } from '../../customers/records/labels.ts';
import type { Customer } from '../../customers/records/record.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState, Operator } from '../account-state.ts';
import type { Batch, CustomerChange, CustomerRequest } from '../customers/customer-rules.ts';
import { customerChange } from '../customers/customer-rules.ts';
import { requireScopeToLeaveTeam } from '../writes/blocked-teams.ts';
import { CHANGES_PER_ITERATION } from '../writes/change.ts';

/**
 * Returns what the entries of one request know about each other.
 *
 * @param idOf returns the ID of an entry, or throws if its name is invalid
 */
export function batchOf<Entry>(
  entries: readonly Entry[],
  labelOf: (entry: Entry) => unknown,
  idOf: (entry: Entry) => string,
): Batch {
  const byLabel = Map.groupBy(entries, (entry) => {
    const label = labelOf(entry);
    return typeof label === 'string' ? comparableLabel(label) : undefined;
  });

  // Thousands of entries can ask for one label, and each ID costs a hash.
  const idsByLabel = new Map<string, string[]>();
  const idsWith = (label: string): string[] => {
    const named = byLabel.get(label);
    if (named === undefined) return [];

    const ids = idsByLabel.get(label) ?? [...new Set(named.flatMap(validIdOf))];
    idsByLabel.set(label, ids);
    return ids;
  };
  const validIdOf = (entry: Entry): string[] => {
    const id = orRefusal(() => idOf(entry));
    return typeof id === 'string' ? [id] : [];
  };

  return {
    teams: new Map(),
    withLabel: (label, own) => idsWith(comparableLabel(label)).find((id) => id !== own),
  };
}

/**
 * Applies the rules to one customer of an import now, so that its refusal can name the entry.
 * @throws ProblemError if the write would refuse the change
 */
export function checkedChange(
  request: CustomerRequest,
  operator: Operator,
  state: AccountState,
): { readonly change: CustomerChange; readonly value: Customer } {
  const change = customerChange(request, state);
  const value = change.compute();
  requireScopeToLeaveTeam(change.id, value, operator, state);
  return { change, value };
}

/** Checks each entry. Requests are served in between. */
export async function checkAll<Entry, Result>(
  entries: readonly Entry[],
  check: (entry: Entry) => Result,
  clock: Clock,
): Promise<Result[]> {
  const results: Result[] = [];
  for await (const page of yieldingPages(clock, entries, CHANGES_PER_ITERATION)) {
    results.push(...page.map(check));
  }
  return results;
}

/** Returns the result of a check, or its refusal. Other errors are thrown again. */
export function orRefusal<Result>(check: () => Result): Result | ProblemError {
  try {
    return check();
  } catch (error) {
    if (error instanceof ProblemError) return error;
    throw error;
  }
}
