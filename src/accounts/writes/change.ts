/** What the rules of a kind of record hand to `write.ts`. */

import type { RecordValue } from '../../customers/records/record.ts';
import type { RecordUpdate, UpdatedRecord } from '../../customers/records/record-updates.ts';
import type { ProblemError } from '../../http/problems/problem-error.ts';

/** Changes that are checked or logged in one iteration of the event loop. */
export const CHANGES_PER_ITERATION = 100;

/**
 * The checked change of one record. Its `compute` has the rules that depend on the record's current
 * value, and runs again if another instance has changed the record in the meantime.
 */
export interface Change<Value extends RecordValue> extends RecordUpdate<Value> {
  /** The warnings that are known before the change is stored. */
  readonly warnings?: readonly string[];
  /** Returns the warnings about what the stored change has done. */
  effects?(before: Value | undefined, after: Value | null): readonly string[];
}

/** The changes of one request. */
export interface WritePlan {
  /** Each step is stored before the next one begins. A record occurs in only one change. */
  readonly steps: readonly (readonly Change<RecordValue>[])[];
  /** Leaves the save of the data file to a later request, or to the file's timer. */
  readonly skipsSave?: boolean;
  /** Returns the error for a failure after the first step has been stored. */
  interruptedBy?(cause: ProblemError): ProblemError;
}

/** What a write has done. */
export interface Written<Plan extends WritePlan> {
  readonly plan: Plan;
  readonly updated: readonly UpdatedRecord<RecordValue>[];
  /** Whether the write has passed although the instance may lack changes of other instances. */
  readonly mayBeOutdated: boolean;
  /** Whether a replica of Redis has confirmed a revocation. */
  readonly isReplicated: boolean;
  /** The warning that the data file could not be saved, if that is so. */
  readonly saveWarnings: readonly string[];
}

/** New values for some fields of a record. `null` removes a field. */
export type FieldChanges<Value> = { readonly [Field in keyof Value]?: Value[Field] | null };

/** Returns a value with changed fields. The other fields stay. */
export function withFields<Value extends object>(value: Value, fields: FieldChanges<Value>): Value {
  const all = { ...value, ...fields };
  // This is the fast path for an import, most of whose rows remove no field.
  if (!Object.values(fields).includes(null)) return all as Value;
  return Object.fromEntries(Object.entries(all).filter(([, each]) => each !== null)) as Value;
}
