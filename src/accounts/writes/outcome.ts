/** Turns the warnings of a write into the field `warning` of its response. */
import assert from 'node:assert/strict';
import { yieldingPages } from '../../base/pages.ts';
import { plural } from '../../base/text/plural.ts';
import type { RecordChange, RecordValue } from '../../customers/records/record.ts';
import type { UpdatedRecord } from '../../customers/records/record-updates.ts';
import type { AccountState } from '../account-state.ts';
import type { Change, WritePlan, Written } from './change.ts';
import { CHANGES_PER_ITERATION } from './change.ts';
import { whyWithoutEffect } from './record-warnings.ts';

/**
 * Returns the warnings about the first record that has any, and the number of other such records.
 * @param ofRequest the warnings about the request as a whole
 */
export async function outcomeOf(
  { plan, updated, saveWarnings }: Written<WritePlan>,
  state: AccountState,
  ofRequest: readonly string[] = [],
): Promise<{ warning?: string }> {
  const changes = new Map(plan.steps.flat().map((change) => [change.id, change]));
  const byRecord: string[][] = [];
  for await (const page of yieldingPages(state.clock, updated, CHANGES_PER_ITERATION)) {
    const all = page.map((record) => warningsOf(record, changes.get(record.id), state));
    byRecord.push(...all.filter(({ length }) => length > 0));
  }

  const [warnings = [], ...others] = byRecord;
  if (others.length > 0) {
    warnings.push(`${plural(others.length, 'more record has', 'more records have')} a warning`);
  }
  warnings.push(...ofRequest, ...saveWarnings);
  return warnings.length === 0 ? {} : { warning: warnings.join('; ') };
}

function warningsOf(
  { id, before, after }: UpdatedRecord<RecordValue>,
  change: Change<RecordValue> | undefined,
  { config, clock }: AccountState,
): string[] {
  assert(change !== undefined, 'each result has a change');

  const [reason] = whyWithoutEffect({ ...id, value: after } as RecordChange, config(), clock);
  const name = id.kind === 'override' ? id.key : id.client;
  return [
    ...(reason === undefined ? [] : [`${name}: ${reason}`]),
    ...(change.warnings ?? []),
    ...(change.effects?.(before, after) ?? []),
  ];
}
