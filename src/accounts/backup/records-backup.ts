/** Saves and restores records, with their versions and their tombstones. */
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import type { RecordVersion, StoredValue } from '../../customers/records/record-format.ts';
import { isRecordVersion, parseRecordId } from '../../customers/records/record-format.ts';
import { RECORDS_PER_ITERATION } from '../../customers/records/record-replica.ts';
import type { Records } from '../../customers/records/records.ts';
import { isRevocation } from '../../customers/records/revocation-rules.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { BackupEntry } from './backup-entries.ts';
import { entriesOf } from './backup-entries.ts';
import type { BackupPart } from './backup-part.ts';
import type { RestoreReport } from './restore-report.ts';
import { TARGET_DIFFERS } from './restore-report.ts';

const RECORDS_PER_PAGE = 500;
/** Each ID begins with its kind. Redis keeps its own entries among the IDs, without a colon. */
const STORED_ID = /^[a-z]+:[^ ]+$/;
/** An instance that has started empty expects more records for 5 s after the last one. */
const LOAD_WAIT_MS = 20_000;
const POLL_MS = 100;

/** Because a record keeps its version, a change that was made after the backup wins over it. */
export class RecordsBackup implements BackupPart {
  readonly kinds = ['record'] as const;
  readonly #records: Records;
  readonly #clock: Clock;
  readonly #saveFile: () => Promise<string | undefined>;

  /** @param saveFile saves the records if they need a file, and resolves with why that failed */
  constructor(records: Records, clock: Clock, saveFile: () => Promise<string | undefined>) {
    this.#records = records;
    this.#clock = clock;
    this.#saveFile = saveFile;
  }

  /**
   * Yields revocations first and customers last, so that a restore that is still running, or was
   * interrupted, serves no revoked key, and no key without the plan of its team.
   */
  async *save(): AsyncGenerator<BackupEntry[]> {
    const revocations: RecordVersion[] = [];
    const others: RecordVersion[] = [];
    const customers: RecordVersion[] = [];
    const all = this.#records.replica.versions();
    for await (const page of yieldingPages(this.#clock, all, RECORDS_PER_ITERATION)) {
      for (const record of page) {
        if (this.#isRevocation(record)) revocations.push(record);
        else if (parseRecordId(record[0])?.kind === 'customer') customers.push(record);
        else others.push(record);
      }
    }
    // Other instances read from Redis in this order, and find an older version only by a repair.
    revocations.sort(([, a], [, b]) => a - b);

    const ordered = revocations.concat(others, customers);
    for await (const page of yieldingPages(this.#clock, ordered, RECORDS_PER_PAGE)) {
      yield page.map((record) => ({ kind: 'record', record }));
    }
  }

  /** @throws ProblemError 400 if a record is malformed */
  async restore(entries: readonly BackupEntry[]): Promise<Partial<RestoreReport>> {
    const saved = entriesOf('record', entries).map(({ record }) => record);
    if (!saved.every(isWellFormed)) {
      const hint = 'send the entries of a backup without changing them';
      throw new ProblemError({ status: 400, detail: 'a record is malformed', hint });
    }

    for await (const page of yieldingPages(this.#clock, saved, RECORDS_PER_PAGE)) {
      await this.#records.restore(page);
    }
    const warnings = saved.flatMap((record) => this.#conflictOf(record) ?? []);
    const skipped = warnings.map(() => ({ kind: 'record', reason: TARGET_DIFFERS, count: 1 }));
    return { warnings, skipped };
  }

  /** Waits until the records would survive a failover or a restart, and can be listed. */
  async finish(): Promise<Partial<RestoreReport>> {
    const records = this.#records;
    // A replica of Redis confirms all writes so far, whichever record it is asked about.
    const anyId = records.replica
      .versions()
      .map(([storedId]) => parseRecordId(storedId))
      .find((id) => id !== undefined);
    if (anyId === undefined) return {};
    await records.waitForCopy(anyId);

    const deadline = this.#clock.monotonic() + LOAD_WAIT_MS;
    const isLoading = () => records.awaitsFirstSync || records.lastSyncFailure !== undefined;
    while (isLoading() && this.#clock.monotonic() < deadline) await sleep(this.#clock, POLL_MS);

    const failure = await this.#saveFile();
    if (failure === undefined) return {};
    return { warnings: [`the records apply, but will not survive a restart: ${failure}`] };
  }

  /**
   * Returns a warning if the target keeps another value. An import of an old list before the
   * restore, for example, brings back removed keys and former plans.
   */
  #conflictOf(saved: RecordVersion): string | undefined {
    const [storedId, version, value] = saved;
    const id = parseRecordId(storedId);
    const current = this.#records.replica.get(storedId);
    if (id === undefined || current === undefined || current[1] <= version) return undefined;

    const [inBackup, inTarget] = [fieldsOf(value), fieldsOf(current[2])];
    if (isDeepStrictEqual(inBackup, inTarget)) return undefined;

    const name = `${id.kind} ${id.kind === 'override' ? `${id.key} in ${id.limit}` : id.client}`;
    const values = `the backup has ${shown(inBackup)}, and the target keeps ${shown(inTarget)}`;
    return this.#isRevocation(saved) && !this.#isRevocation(current)
      ? `a later change has replaced a revocation of the ${name} (${values})`
      : `the ${name} has a later change (${values})`;
  }

  #isRevocation([storedId, , value]: RecordVersion): boolean {
    const id = parseRecordId(storedId);
    return id !== undefined && isRevocation(id, value, this.#clock);
  }
}

/** Leaves out the history of a value, which differs even if the same value was set again. */
function fieldsOf(value: StoredValue | null): object | null {
  if (value === null) return null;
  const { basis: _, ...fields } = value;
  return fields;
}

function shown(fields: object | null): string {
  return fields === null ? 'its removal' : JSON.stringify(fields);
}

function isWellFormed(json: unknown): boolean {
  if (!isRecordVersion(json)) return false;

  const [storedId, version, value] = json;
  return STORED_ID.test(storedId) && version > 0 && !Array.isArray(value);
}
