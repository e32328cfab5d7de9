/**
 * The format of records in Redis, in the data file, in the log, and in messages to peers and
 * workers. Instances of different versions read each other's records, so the format can only get
 * optional fields.
 */
import type { ClientRecordKind, RecordId, RecordValue } from './record.ts';

/**
 * One version of a record. `record-order.ts` decides which of two versions with the same ID wins.
 * A version is usually the time of the change in Unix milliseconds, and always higher than the
 * version that it replaces. A deleted record has the value `null`, so that no older version brings
 * it back.
 *
 * A change that was made among peers also has the time on its instance, and a number for that
 * instance. They only order equal versions.
 */
export type RecordVersion = readonly [
  storedId: string,
  version: number,
  value: StoredValue | null,
  madeAt?: number,
  instance?: number,
];

/** A value as stores keep it. */
export interface StoredValue extends RecordValue {
  readonly basis?: RecordBasis;
}

/** What a change knew about the earlier versions of its record. See `record-basis.ts`. */
export interface RecordBasis {
  /** The version that has last replaced the whole record or deleted it, or 0 if none is known. */
  readonly since: number;
  /** The version of each field that was set or cleared after that. */
  readonly fields?: Readonly<Record<string, number>>;
}

/** The new value of a record, before a store has given it a version. */
export interface StoredChange {
  readonly storedId: string;
  readonly value: StoredValue | null;
  /**
   * The version from which the value was computed, or 0 if the record was unknown. A store that
   * has a newer version skips the change.
   */
  readonly basedOn?: number;
  /** Whether the change sets only some fields, and takes the others from the known version. */
  readonly isEdit?: boolean;
  /**
   * When the change may have been requested, on the monotonic clock. Among peers, it loses to the
   * changes that were made since then, which its instance may not have received yet.
   */
  readonly requestedAt?: number;
}

const PREFIXES: Readonly<Record<RecordId['kind'], string>> = {
  customer: 'c:',
  team: 't:',
  rotation: 'r:',
  block: 'b:',
  exemption: 'e:',
  override: 'o:',
};
const CLIENT_KINDS: readonly ClientRecordKind[] = [
  'customer',
  'team',
  'rotation',
  'block',
  'exemption',
];

/** Returns the stored ID of a record, such as `b:ip=203.0.113.7` or `o:per-client:partner`. */
export function formatRecordId(id: RecordId): string {
  const subject = id.kind === 'override' ? `${id.limit}:${id.key}` : id.client;
  return PREFIXES[id.kind] + subject;
}

/** Parses a stored ID. Returns undefined for a kind of record that this version does not know. */
export function parseRecordId(storedId: string): RecordId | undefined {
  const kind = CLIENT_KINDS.find((each) => storedId.startsWith(PREFIXES[each]));
  if (kind !== undefined) return { kind, client: storedId.slice(PREFIXES[kind].length) };
  if (!storedId.startsWith(PREFIXES.override)) return undefined;

  // Keys can contain colons, but the names of limits cannot.
  const subject = storedId.slice(PREFIXES.override.length);
  const colon = subject.indexOf(':');
  if (colon === -1) return undefined;
  return { kind: 'override', limit: subject.slice(0, colon), key: subject.slice(colon + 1) };
}

/** Returns whether JSON from a file or a peer has the shape of a {@link RecordVersion}. */
export function isRecordVersion(json: unknown): json is RecordVersion {
  if (!Array.isArray(json)) return false;

  const [storedId, version, value, madeAt = 0, instance = 0]: readonly unknown[] = json;
  const hasNumbers = [version, madeAt, instance].every(Number.isFinite);
  return typeof storedId === 'string' && typeof value === 'object' && hasNumbers;
}
