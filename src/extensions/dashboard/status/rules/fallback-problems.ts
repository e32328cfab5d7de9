/**
 * Reports that `onFailure` keeps deciding. This rule looks only at what happens to requests, so it
 * also finds the failures whose cause no other rule knows.
 */
import { listed } from '../../presentation/format.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { bad } from './problem.ts';

type Limit = Pick<SnapshotData['limits'][number], 'name' | 'onFailure'>;

/** What each value of `onFailure` means for the requests that it decides. */
const EFFECTS = {
  local: 'each instance allows only its share of the remaining quota',
  allow: 'requests can exceed the limit',
  deny: 'requests get a 503',
};

/** @param nextStep where to look for the cause */
export function fallbackProblems(limits: readonly Limit[], nextStep: string): Problem[] {
  if (limits.length === 0) return [];

  const title = 'Limits keep deciding without their shared counters';
  return [bad(title, ...effectLines(limits, EFFECTS), nextStep)];
}

/** Returns a line for each value of `onFailure` that the limits have, with its effect. */
export function effectLines(limits: readonly Limit[], effects: typeof EFFECTS): string[] {
  return Object.entries(effects).flatMap(([onFailure, effect]) => {
    const names = limits.filter((limit) => limit.onFailure === onFailure).map(({ name }) => name);
    return names.length === 0 ? [] : [`${listed(names)}: ${effect} (onFailure: ${onFailure})`];
  });
}
