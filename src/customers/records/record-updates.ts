/** Changes records whose new value depends on their current value, by compare and set. */
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../base/clock.ts';
import type { RecordId, RecordValue } from './record.ts';
import { basisOfBlock, basisOfEdit, withoutBasis } from './record-basis.ts';
import type { RecordVersion, StoredChange, StoredValue } from './record-format.ts';
import { formatRecordId } from './record-format.ts';
import { hasExpired } from './record-replica.ts';
import type { RecordStore } from './record-store.ts';
import { stopIfAbandoned } from './record-store.ts';
import { isRevocation, revokes, shutsOut } from './revocation-rules.ts';

/** How to change one record. */
export interface RecordUpdate<Value extends RecordValue> {
  readonly id: RecordId;
  /**
   * Returns the new value, or null to delete the record, or throws to change nothing. It is called
   * again if another instance has changed the record in the meantime.
   */
  compute(current: Value | undefined): Value | null;
  /** The fields that the update sets or clears, if it takes the others from the current value. */
  readonly fields?: readonly string[];
  /** Whether the new value may replace any other, so that it needs no comparison. */
  readonly isUnconditional?: boolean;
}

/** What an update has done. */
export interface UpdatedRecord<Value extends RecordValue> {
  readonly id: RecordId;
  readonly before: Value | undefined;
  readonly after: Value | null;
}

/** Who asks for an update. */
export interface UpdateCaller {
  /** See {@link RecordStore.put}. Revocations are stored even if their caller has given up. */
  readonly isAbandoned?: () => boolean;
  /** The earliest time at which the caller may have sent its request, on the monotonic clock. */
  readonly requestedAt?: number;
  /** Is called before an update ends a revocation. It rejects to prevent that. */
  beforeEndOf?(revocation: RecordVersion): Promise<void>;
}

/** One attempt to store an update. */
interface Attempt<Value extends RecordValue> extends UpdatedRecord<Value> {
  readonly update: RecordUpdate<Value>;
  readonly change: StoredChange;
  readonly isRevoking: boolean;
}

/**
 * A read followed by a write could bring back a customer that another instance has just deleted.
 * Here, Redis skips such a write, and the value is computed again. Where no store can skip it,
 * `record-basis.ts` repairs the record when the missed change arrives.
 */
export class RecordUpdates {
  readonly #clock: Clock;
  readonly #store: RecordStore;
  /** By stored ID, a promise that resolves when the latest update of the record has ended. */
  readonly #latest = new Map<string, Promise<unknown>>();

  constructor(clock: Clock, store: RecordStore) {
    this.#clock = clock;
    this.#store = store;
  }

  /**
   * Stores updates of different records, and resolves with their results in the order of storage.
   * @throws StoreError if the store is unavailable
   */
  run<Value extends RecordValue>(
    updates: readonly RecordUpdate<Value>[],
    caller: UpdateCaller,
  ): Promise<UpdatedRecord<Value>[]> {
    const [only] = updates;
    const store = () => this.#storeAll(updates, caller);
    if (only === undefined || updates.length > 1 || only.isUnconditional) return store();

    // Updates of one record take turns, or 100 simultaneous updates would need 5,000 attempts.
    const storedId = formatRecordId(only.id);
    const stored = this.#latest.get(storedId)?.then(store) ?? store();
    const forget = (): void => {
      if (this.#latest.get(storedId) === ended) this.#latest.delete(storedId);
    };
    const ended = stored.then(forget, forget);
    this.#latest.set(storedId, ended);
    return stored;
  }

  async #storeAll<Value extends RecordValue>(
    updates: readonly RecordUpdate<Value>[],
    caller: UpdateCaller,
  ): Promise<UpdatedRecord<Value>[]> {
    const results: UpdatedRecord<Value>[] = [];
    let attempts: Attempt<Value>[] = [];
    for (const update of updates) attempts.push(await this.#prepare(update, caller));

    for (let round = 1; attempts.length > 0; round++) {
      const isAbandoned = attempts.every((each) => each.isRevoking)
        ? undefined
        : caller.isAbandoned;
      stopIfAbandoned(isAbandoned);
      const changes = attempts.map(({ change }) => change);
      const skipped = new Set(await this.#store.put(changes, isAbandoned));

      const next: Attempt<Value>[] = [];
      for (const attempt of attempts) {
        // Redis also skips the retry of a write that has timed out but succeeded. And the other
        // change may have left nothing to do, as a longer block does. A block still needs a version
        // that is newer than its request, and the first conflict may be with an older version.
        const needsVersion = round === 1 && shutsOut(attempt.id.kind) && attempt.after !== null;
        const isDone = (each: Attempt<Value>): boolean => !needsVersion && this.#hasValueOf(each);

        if (!skipped.has(attempt.change.storedId) || isDone(attempt)) {
          results.push(attempt);
          continue;
        }
        const retry = await this.#prepare(attempt.update, caller);
        (isDone(retry) ? results : next).push(retry);
      }
      attempts = next;
    }
    return results;
  }

  async #prepare<Value extends RecordValue>(
    update: RecordUpdate<Value>,
    { requestedAt, beforeEndOf }: UpdateCaller,
  ): Promise<Attempt<Value>> {
    const clock = this.#clock;
    const { id } = update;
    const storedId = formatRecordId(id);
    const known = this.#store.replica.get(storedId);
    const [, knownVersion = 0, stored = null] = known ?? [];
    const isValid = stored !== null && !hasExpired(stored, clock);
    const before = isValid ? (withoutBasis(stored) as Value) : undefined;
    const after = update.compute(before);

    const isRevoking = revokes(id, before, after, clock);
    if (!isRevoking && known && isRevocation(id, stored, clock)) await beforeEndOf?.(known);

    const change: StoredChange = {
      ...this.#store.replica.changeOf(storedId, withBasis(update, after, known)),
      ...(!update.isUnconditional && { basedOn: knownVersion }),
      ...(!isRevoking && update.fields && { isEdit: true }),
      ...(!isRevoking && requestedAt !== undefined && { requestedAt }),
    };
    return { id, before, after, update, change, isRevoking };
  }

  #hasValueOf({ change: { storedId, value } }: Attempt<RecordValue>): boolean {
    const [, , stored = null] = this.#store.replica.get(storedId) ?? [];
    return isDeepStrictEqual(withoutBasis(stored), withoutBasis(value));
  }
}

/** Adds a basis to the values that depend on the known version. */
function withBasis(
  { id, fields }: Pick<RecordUpdate<RecordValue>, 'id' | 'fields'>,
  value: RecordValue | null,
  known: RecordVersion | undefined,
): StoredValue | null {
  if (value === null) return null;
  if (fields && known) return { ...value, basis: basisOfEdit(known, fields) };

  const isTemporaryBlock = id.kind === 'block' && value.expires !== undefined;
  const mustNotWeaken = isTemporaryBlock || id.kind === 'rotation';
  return mustNotWeaken ? { ...value, basis: basisOfBlock(known) } : value;
}
