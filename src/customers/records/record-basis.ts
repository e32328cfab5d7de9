/**
 * Keeps a change from undoing an earlier change that its instance did not know.
 *
 * The highest version of a record wins. That is right for a change that replaces the whole record,
 * but two changes depend on the previous value: an edit of some fields of a customer, and a block
 * with an end, which must not shorten another block. Redis refuses such a change if it has a newer
 * version. But Redis may have lost that version, and peers have no store that could refuse it.
 * A rotation, whose grace period must not be extended, is treated like such a block.
 *
 * These two changes therefore store their basis with their value. A replica that has seen both the
 * change and a version that the change has missed derives a third version, which replaces both:
 *
 *     version 100   { plan: free }
 *     version 200   removed                             Redis loses this version
 *     version 300   { plan: pro, basis: { since: 100 } }
 *     version 300+  removed                             derived, because 200 > 100
 *
 * A derived version spreads like any version that a store lacks. Replicas that ignore the basis
 * still agree with the others, because the order of versions is the same for all.
 */
import type { RecordValue } from './record.ts';
import type { RecordBasis, RecordVersion, StoredValue } from './record-format.ts';
import { parseRecordId } from './record-format.ts';
import { VERSIONS_PER_MS } from './record-order.ts';
import { isStricter, shutsOut } from './revocation-rules.ts';

/** In a basis, this stands for the record's own version, which only the store can assign. */
const OWN_VERSION = 0;

/** Returns a value as operators have set it. */
export function withoutBasis(stored: StoredValue | null): RecordValue | null {
  if (stored?.basis === undefined) return stored;

  const { basis: _, ...value } = stored;
  return value;
}

/** Returns the basis of a block with an end that follows the `known` version. */
export function basisOfBlock(known: RecordVersion | undefined): RecordBasis {
  return { since: known === undefined ? 0 : sinceOf(known) };
}

/** Returns the basis of an edit that sets or clears some fields of the `known` version. */
export function basisOfEdit(known: RecordVersion, fields: readonly string[]): RecordBasis {
  const earlier = editedFieldsOf(known).map((field) => [field, versionOfField(known, field)]);
  const edited = fields.map((field) => [field, OWN_VERSION]);
  return { since: sinceOf(known), fields: Object.fromEntries([...earlier, ...edited]) };
}

/**
 * Returns the version that follows from two versions of a record. That is `winner` itself, unless
 * it has missed something in `loser`.
 */
export function reconcile(winner: RecordVersion, loser: RecordVersion): RecordVersion {
  const [storedId, version, value] = winner;
  const [, loserVersion, loserValue] = loser;
  if (value?.basis === undefined || loserVersion <= sinceOf(winner)) return winner;

  const derive = (derived: StoredValue | null): RecordVersion => [
    storedId,
    version + 1 / VERSIONS_PER_MS,
    derived,
  ];
  if (shutsOut(parseRecordId(storedId)?.kind)) {
    return loserValue !== null && isStricter(loserValue, value) ? derive(loserValue) : winner;
  }
  if (loserValue === null) return derive(null);

  const merged = mergeFields(winner, loser);
  return merged === undefined ? winner : derive(merged);
}

/** Takes each field from the version that set it last. Returns undefined if that is `winner`. */
function mergeFields(winner: RecordVersion, loser: RecordVersion): StoredValue | undefined {
  const names = [winner, loser].flatMap((record) => [
    ...Object.keys(withoutBasis(record[2]) ?? {}),
    ...editedFieldsOf(record),
  ]);
  const since = Math.max(sinceOf(winner), sinceOf(loser));
  const values = new Map<string, unknown>();
  const versions = new Map<string, number>();
  let hasMissed = since > sinceOf(winner);

  for (const field of new Set(names.sort())) {
    const isMissed = versionOfField(loser, field) > versionOfField(winner, field);
    hasMissed ||= isMissed;

    const source = isMissed ? loser : winner;
    const value: unknown = Reflect.get(source[2] ?? {}, field);
    const version = versionOfField(source, field);
    if (value !== undefined) values.set(field, value);
    if (version > since) versions.set(field, version);
  }
  if (!hasMissed) return undefined;
  return { ...Object.fromEntries(values), basis: { since, fields: Object.fromEntries(versions) } };
}

function sinceOf([, version, value]: RecordVersion): number {
  return value?.basis?.since ?? version;
}

function editedFieldsOf([, , value]: RecordVersion): string[] {
  return Object.keys(value?.basis?.fields ?? {});
}

/** Returns the version that has last set or cleared a field. */
function versionOfField(record: RecordVersion, field: string): number {
  const [, version, value] = record;
  const edited = value?.basis?.fields?.[field];
  if (edited === undefined) return sinceOf(record);
  return edited === OWN_VERSION ? version : edited;
}
