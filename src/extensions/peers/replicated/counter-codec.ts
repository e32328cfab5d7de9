/**
 * Encodes and decodes the messages with which replicas exchange their counts. A replica is the copy
 * of all counters that each instance has with the strategies `mesh` and `gossip`.
 */

import { WireError } from '../../../base/errors.ts';
import { Reader, sizeOfNumber, Writer } from '../wire/binary.ts';
import type {
  BucketCounts,
  BucketId,
  CounterMessage,
  CountOrigin,
  Counts,
  OriginCounts,
} from './counter-message.ts';
import { MAX_LEVEL } from './counter-message.ts';

/**
 * Format of counter messages, version 1. Numbers as in `Writer.number`, buckets as in
 * `writeBucket`, strings preceded by their length.
 *
 *     message: 1 | number of origins | each: address as in `writeName`, incarnation, age
 *       | records to the end
 *     record: bucket, with the depth × 8 in its flags | counts of each origin, the last one marked
 *     counts: origin × 8 + flags | charged | refunded, if present | requested, if present
 *
 * Defaults: refunded 0, requested = charged.
 */
const VERSION = 1;

const HAS_REFUNDED = 1;
const HAS_REQUESTED = 2;
const IS_LAST = 4;
/** The flags of counts are lower than this. */
const COUNTS_FLAGS = 8;

/** Limits for one message. Without them, one of 4 MiB could take 200 MB of memory. */
const MAX_RECORDS = 100_000;
const MAX_COUNTS = 400_000;

const SAME_COUNTER = 1;
const SAME_SHAPE = 2;
const SAME_EPOCH = 4;
/** The flags of a bucket are lower than this. */
const BUCKET_FLAGS = 8;

/** The longest name of a counter. See `Check.counter`. */
const MAX_NAME = 700;
const MAX_KEEP = 61;
/**
 * Maximum difference between two indices that is encoded as a difference. Its zigzag encoding is
 * twice as large, and must be below 2^53.
 */
const MAX_STEP = 2 ** 51;

/** The predecessor of the first bucket in a message. */
const NO_BUCKET: BucketId = { counter: '', bucketMs: 0, bucketCount: 0, epoch: 0, index: 0 };

/**
 * Encodes a message as one or more payloads of at most `maxPayload` bytes, each readable alone. The
 * counts of a bucket may be distributed over several. Omits origins without counts, and rounds ages
 * to milliseconds.
 *
 * @param maxPayload 1,050 or more, so that any record fits
 */
export function encodeCounters(message: CounterMessage, maxPayload: number): Uint8Array[] {
  const packer = new CounterEncoder(message, maxPayload);
  for (const record of message.records) packer.add(record);
  return packer.finish();
}

/**
 * Decodes one payload of {@link encodeCounters}. Allocates memory in proportion to its size.
 * @throws WireError, and nothing else, for any other bytes
 */
export function decodeCounters(payload: Uint8Array): CounterMessage {
  const from = new Reader(payload);
  if (from.byte() !== VERSION)
    throw new WireError('has an unsupported version of the counter format');
  const origins = readOrigins(from);
  return { origins, records: readRecords(from, origins.length) };
}

function readOrigins(from: Reader): CountOrigin[] {
  const origins: CountOrigin[] = [];
  // If the number is too high, the bytes end first.
  for (let left = from.number(); left > 0; left--) {
    const address = readName(from, origins.at(-1)?.address ?? '');
    if (address === '') throw new WireError('has an origin without an address');
    origins.push({ address, incarnation: from.number(), ageMs: from.number() });
  }
  return origins;
}

function readRecords(from: Reader, origins: number): BucketCounts[] {
  const records: BucketCounts[] = [];
  let before: BucketId = NO_BUCKET;
  let countsLeft = MAX_COUNTS;
  while (from.left > 0) {
    if (records.length >= MAX_RECORDS) throw new WireError('exceeds the maximum number of records');
    const { bucket, flags } = readBucket(from, before);
    const depth = Math.floor(flags / BUCKET_FLAGS);
    if (depth > MAX_LEVEL) throw new WireError('has too many levels of subtrees');
    const counts = readOriginCounts(from, origins, countsLeft);
    countsLeft -= counts.length;
    records.push({ ...bucket, depth, counts });
    before = bucket;
  }
  return records;
}

function readOriginCounts(from: Reader, origins: number, max: number): OriginCounts[] {
  const counts: OriginCounts[] = [];
  for (;;) {
    if (counts.length >= max) throw new WireError('exceeds the maximum number of counts');
    const head = from.number();
    const flags = head % COUNTS_FLAGS;
    const origin = (head - flags) / COUNTS_FLAGS;
    if (origin >= origins) throw new WireError('has counts of an unknown origin');
    const charged = from.number();
    const refunded = (flags & HAS_REFUNDED) === 0 ? 0 : from.number();
    const requested = (flags & HAS_REQUESTED) === 0 ? charged : from.number();
    counts.push({ origin, charged, refunded, requested });
    if ((flags & IS_LAST) !== 0) return counts;
  }
}

/**
 * Distributes the records of one message over payloads. Each payload contains the origins that its
 * records refer to.
 */
class CounterEncoder {
  readonly #message: CounterMessage;
  readonly #max: number;
  readonly #done: Uint8Array[] = [];
  readonly #origins: Writer;
  readonly #records: Writer;
  /**
   * The origins of this payload as indices into those of the message; and by such index, the
   * position here + 1, or 0.
   */
  readonly #named: number[] = [];
  readonly #places: Uint32Array;
  #before: BucketId = NO_BUCKET;
  #recordCount = 0;
  #countsCount = 0;

  constructor(message: CounterMessage, maxPayload: number) {
    this.#message = message;
    this.#max = maxPayload;
    this.#places = new Uint32Array(message.origins.length);
    this.#origins = new Writer(maxPayload);
    this.#records = new Writer(maxPayload);
  }

  add(record: BucketCounts): void {
    const { counts } = record;
    for (let next = 0; next < counts.length; ) {
      const { length } = this.#records;
      writeBucket(this.#records, record, this.#before, record.depth * BUCKET_FLAGS);
      const count = this.#addOrigins(counts, next);
      if (count === 0) {
        this.#records.backTo(length);
        this.#nextPayload(record);
        continue;
      }
      next += count;
      this.#commit(record);
      if (next < counts.length) this.#flush();
    }
  }

  finish(): Uint8Array[] {
    if (this.#recordCount > 0 || this.#done.length === 0) this.#flush();
    return this.#done;
  }

  /** Returns how many fitted. */
  #addOrigins(counts: readonly OriginCounts[], first: number): number {
    let last = -1;
    let next = first;
    for (; next < counts.length && this.#countsCount < MAX_COUNTS; next++) {
      const each = counts[next];
      if (each === undefined) break;
      const { length } = this.#records;
      const originsLength = this.#origins.length;
      const named = this.#named.length;
      this.#records.number(this.#originIndex(each.origin) * COUNTS_FLAGS + flagsOf(each));
      this.#writeCounts(each);
      if (!this.#fits()) {
        this.#records.backTo(length);
        this.#origins.backTo(originsLength);
        this.#keepOrigins(named);
        break;
      }
      last = length;
      this.#countsCount++;
    }
    // The flags are the lowest bits, and therefore in the first byte of the number.
    if (last >= 0) this.#records.setBits(last, IS_LAST);
    return next - first;
  }

  #writeCounts({ charged, refunded, requested }: Counts): void {
    this.#records.number(charged);
    if (refunded !== 0) this.#records.number(refunded);
    if (requested !== charged) this.#records.number(requested);
  }

  /** The index of an origin in this payload. Adds it if necessary. */
  #originIndex(index: number): number {
    const known = this.#places[index];
    const origin = this.#message.origins[index];
    if (known === undefined || origin === undefined)
      throw new RangeError(`there is no origin ${index}`);
    if (known > 0) return known - 1;

    const before = this.#message.origins[this.#named.at(-1) ?? -1]?.address ?? '';
    const number = this.#named.push(index) - 1;
    this.#places[index] = number + 1;
    writeName(this.#origins, origin.address, before);
    this.#origins.number(origin.incarnation);
    this.#origins.number(wholeMs(origin.ageMs));
    return number;
  }

  #commit(bucket: BucketId): void {
    this.#before = bucket;
    this.#recordCount++;
    if (this.#recordCount >= MAX_RECORDS || this.#countsCount >= MAX_COUNTS) this.#flush();
  }

  /** Called if `record` did not fit. */
  #nextPayload({ counter }: BucketId): void {
    if (this.#recordCount === 0)
      throw new RangeError(`the record of ${counter.slice(0, 300)} is too large`);
    this.#flush();
  }

  /** Removes all origins except the first `kept`. */
  #keepOrigins(kept: number): void {
    for (const index of this.#named.splice(kept)) this.#places[index] = 0;
  }

  #fits(): boolean {
    if (this.#records.overflowed || this.#origins.overflowed) return false;
    return (
      1 + sizeOfNumber(this.#named.length) + this.#origins.length + this.#records.length <=
      this.#max
    );
  }

  #flush(): void {
    const head = new Writer(this.#max);
    head.byte(VERSION);
    head.number(this.#named.length);
    const parts = [head.view(), this.#origins.view(), this.#records.view()];
    // From a pool, because allocating memory takes longer than filling it.
    const payload = Buffer.allocUnsafe(parts.reduce((sum, part) => sum + part.length, 0));
    let at = 0;
    for (const part of parts) {
      payload.set(part, at);
      at += part.length;
    }
    this.#done.push(payload);
    this.#records.backTo(0);
    this.#origins.backTo(0);
    this.#keepOrigins(0);
    this.#before = NO_BUCKET;
    this.#recordCount = 0;
    this.#countsCount = 0;
  }
}

function flagsOf({ charged, refunded, requested }: Counts): number {
  return (refunded === 0 ? 0 : HAS_REFUNDED) | (requested === charged ? 0 : HAS_REQUESTED);
}

function wholeMs(ms: number): number {
  return Math.max(0, Math.round(ms));
}

/**
 * Writes a bucket as the differences from the one before:
 *
 *     flags | unless SAME_COUNTER: name as in `writeName`
 *     | unless SAME_SHAPE: bucketMs, bucketCount
 *     | unless SAME_EPOCH: epoch | index; with SAME_SHAPE its zigzag difference
 */
function writeBucket(out: Writer, bucket: BucketId, before: BucketId, flags: number): void {
  const sameCounter = bucket.counter === before.counter;
  const step = bucket.index - before.index;
  const sameShape =
    bucket.bucketMs === before.bucketMs &&
    bucket.bucketCount === before.bucketCount &&
    Math.abs(step) < MAX_STEP;
  const sameEpoch = bucket.epoch === before.epoch;
  out.byte(
    flags |
      (sameCounter ? SAME_COUNTER : 0) |
      (sameShape ? SAME_SHAPE : 0) |
      (sameEpoch ? SAME_EPOCH : 0),
  );
  if (!sameCounter) {
    writeName(out, bucket.counter, before.counter);
  }
  if (!sameShape) {
    out.number(bucket.bucketMs);
    out.byte(bucket.bucketCount);
  }
  if (!sameEpoch) out.number(bucket.epoch);
  out.number(sameShape ? zigzag(step) : bucket.index);
}

/** @throws WireError */
function readBucket(
  from: Reader,
  before: BucketId,
): { readonly bucket: BucketId; readonly flags: number } {
  const flags = from.byte();
  let { counter, bucketMs, bucketCount, epoch } = before;
  if ((flags & SAME_COUNTER) === 0) counter = readName(from, counter);
  if (counter === '') throw new WireError('has a counter name of invalid length');
  if ((flags & SAME_SHAPE) === 0) {
    bucketMs = from.number();
    bucketCount = from.byte();
  }
  if (bucketMs < 1 || bucketCount < 1 || bucketCount > MAX_KEEP)
    throw new WireError('has an invalid bucket length');
  if ((flags & SAME_EPOCH) === 0) epoch = from.number();
  const number = from.number();
  const index = (flags & SAME_SHAPE) === 0 ? number : before.index + unzigzag(number);
  if (index < 0 || index > Number.MAX_SAFE_INTEGER)
    throw new WireError('has a bucket index out of range');
  return { bucket: { counter, bucketMs, bucketCount, epoch, index }, flags };
}

/**
 * Writes the number of characters shared with the name before, the number of those that follow, and
 * these.
 */
function writeName(out: Writer, name: string, before: string): void {
  const shared = sharedLength(name, before);
  out.number(shared);
  out.number(name.length - shared);
  out.characters(shared === 0 ? name : name.slice(shared));
}

/** @throws WireError */
function readName(from: Reader, before: string): string {
  const shared = from.number();
  if (shared > before.length) throw new WireError('has an invalid shared prefix');

  const length = from.number();
  if (shared + length > MAX_NAME) throw new WireError('has a name of invalid length');
  const rest = from.characters(length);
  return shared === 0 ? rest : before.slice(0, shared) + rest;
}

function sharedLength(a: string, b: string): number {
  const most = Math.min(a.length, b.length);
  let i = 0;
  while (i < most && a.charCodeAt(i) === b.charCodeAt(i)) i++;
  return i;
}

function zigzag(step: number): number {
  return step < 0 ? -2 * step - 1 : 2 * step;
}

function unzigzag(number: number): number {
  return number % 2 === 0 ? number / 2 : -(number + 1) / 2;
}
