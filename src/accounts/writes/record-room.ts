/**
 * Bounds the size of the records, which every process keeps in memory. Without a bound, a heap of
 * 256 MiB is full at about 470,000 customers, and then no instance can start anymore.
 *
 * The bound is on the estimated size of the records, and not on the free memory, so a flood of
 * requests cannot stop signups. Neither can an import, which stops earlier than a single change,
 * nor blocks and tombstones, which count only against imports.
 *
 * Only the modes that add or edit records ask for room. Blocks, removals, rotations, restores and
 * syncs do not, so an instance always loads all that is stored.
 */
import type { Clock } from '../../base/clock.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { Logger } from '../../base/logger.ts';
import type { RecordId, RecordValue } from '../../customers/records/record.ts';
import { formatRecordId } from '../../customers/records/record-format.ts';
import type { RecordReplica } from '../../customers/records/record-replica.ts';
import { grantedBytesOf } from '../../customers/records/record-size.ts';
import type { RecordUpdate } from '../../customers/records/record-updates.ts';
import { isRevocation } from '../../customers/records/revocation-rules.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { MemoryLimits } from '../../overload/memory-limits.ts';
import { OLD_SPACE_SHARE } from '../../overload/memory-limits.ts';

const MIB = 1024 ** 2;
/** The heap of an instance with the chart's defaults. */
const BASE_HEAP_BYTES = 256 * MIB;
/** The bound at that heap: about 160,000 keys in teams of five, with room left for requests. */
const BASE_MAX_BYTES = 110 * MIB;
/** Imports stop at this share of the bound, and single changes log a warning above it. */
const IMPORT_SHARE = 0.8;
const WARNING_INTERVAL_MS = 3_600_000;

const MORE_MEMORY = 'give all instances more memory';
const MAKE_ROOM = `${MORE_MEMORY}, or remove customers that you no longer need`;

/**
 * Returns the bound for an instance whose processes have this memory. It grows with the smallest
 * heap of the instance, which may be a worker's heap.
 */
export function maxRecordBytes({ processBytes, oldSpaceBytes }: MemoryLimits): number {
  const heapBytes = Math.min(oldSpaceBytes, processBytes * OLD_SPACE_SHARE);
  return BASE_MAX_BYTES * Math.max(1, heapBytes / BASE_HEAP_BYTES);
}

/** Decides whether the records have room for a change. */
export class RecordRoom {
  readonly #replica: RecordReplica;
  readonly #maxBytes: number;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #warnings: LogThrottle;
  /** The bytes that running imports are about to add. */
  #importingBytes = 0;

  constructor(replica: RecordReplica, maxBytes: number, clock: Clock, logger: Logger) {
    this.#replica = replica;
    this.#maxBytes = maxBytes;
    this.#clock = clock;
    this.#logger = logger;
    this.#warnings = new LogThrottle(clock, { intervalMs: WARNING_INTERVAL_MS });
  }

  /** The share of the bound that is in use. Single changes are refused above 1. */
  get usedShare(): number {
    return this.#replica.grantedBytes / this.#maxBytes;
  }

  /** Returns the bytes that the updates of an import would add to the records. */
  growthOfAll(updates: readonly RecordUpdate<RecordValue>[]): number {
    return updates.reduce((sum, update) => sum + this.#growthOf(update), 0);
  }

  /** Returns the bytes that an update adds to its record, or 0 if the record does not grow. */
  #growthOf(update: RecordUpdate<RecordValue>): number {
    const storedId = formatRecordId(update.id);
    const [, , known = null] = this.#replica.get(storedId) ?? [];
    const value = update.compute(known ?? undefined);
    return Math.max(0, grantedBytesOf(storedId, value) - grantedBytesOf(storedId, known));
  }

  /** @throws ProblemError 507 if the new value of a single record would outgrow the bound */
  checkChange(id: RecordId, value: RecordValue | null): void {
    const growth = this.#growthOf({ id, compute: () => value });
    if (growth > 0 && !isRevocation(id, value, this.#clock)) this.#requireRoom(growth);
  }

  #requireRoom(growth: number): void {
    const bytes = this.#replica.grantedBytes + growth;
    if (bytes > this.#maxBytes * IMPORT_SHARE && this.#warnings.tryAcquire('records')) {
      const fields = { size: inMib(bytes), limit: inMib(this.#maxBytes), hint: MAKE_ROOM };
      this.#logger.warn(fields, 'records are near their limit, at which new customers are refused');
    }
    if (bytes <= this.#maxBytes) return;

    const detail = `the records have reached their limit of ${inMib(this.#maxBytes)}`;
    throw noRoom(detail, MAKE_ROOM);
  }

  /** @throws ProblemError 507 if the records have no room for an import that adds these bytes */
  checkImport(growth: number): void {
    const bytes = this.#replica.bytes + this.#importingBytes + growth;
    const maxBytes = this.#maxBytes * IMPORT_SHARE;
    if (growth === 0 || bytes <= maxBytes) return;

    throw noRoom(
      `the records would exceed ${inMib(maxBytes)}, which is the limit for imports`,
      `${MORE_MEMORY}, or import fewer customers`,
    );
  }

  /**
   * Runs an import that adds these bytes. Simultaneous imports cannot use the same room.
   * @throws ProblemError as {@link checkImport} does
   */
  async runImport<Result>(growth: number, store: () => Promise<Result>): Promise<Result> {
    this.checkImport(growth);
    this.#importingBytes += growth;
    try {
      return await store();
    } finally {
      this.#importingBytes -= growth;
    }
  }
}

/** Callers repeat a 503, and take a 409 for the success of an earlier attempt, so this is a 507. */
function noRoom(cause: string, hint: string): ProblemError {
  return new ProblemError({ status: 507, detail: `nothing was changed, because ${cause}`, hint });
}

function inMib(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
