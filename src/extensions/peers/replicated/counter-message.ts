/**
 * The messages between peers about counters, as plain data. `encodeCounters` and `decodeCounters`
 * convert them to and from bytes.
 */
import type { Peer } from '../peer.ts';

/** Identifies one bucket of one counter. */
export interface BucketId {
  /** 1 to 700 characters of printable ASCII without spaces. */
  readonly counter: string;
  /** Length of a bucket, milliseconds, 1 or more. */
  readonly bucketMs: number;
  /**
   * For how many buckets a charge counts, 1 to 61: a bucket expires at (index + bucketCount) ×
   * bucketMs.
   */
  readonly bucketCount: number;
  /**
   * 0 until an operator resets the counter, then the Unix milliseconds of the last reset, so that
   * the last reset wins. Counts of a lower epoch are ignored.
   */
  readonly epoch: number;
  /** floor(Unix time / bucketMs). */
  readonly index: number;
}

/** Whole units. They only grow within a bucket, and are merged by maximum. */
export interface Counts {
  readonly charged: number;
  /** Charged units that were refunded. */
  readonly refunded: number;
  /** Requested units, whether allowed or not. */
  readonly requested: number;
}

/** Highest level of a subtree. */
export const MAX_LEVEL = 16;

/**
 * An instance whose counts are in a message, or a subtree of instances, with the sum of their
 * counts.
 */
export interface CountOrigin extends Peer {
  /**
   * Milliseconds since the oldest change in the message (own counts), or since the origin last
   * updated its counts (relayed ones).
   */
  readonly ageMs: number;
}

/** The counts of one origin in one bucket. */
export interface OriginCounts extends Counts {
  /** Index into {@link CounterMessage.origins}. */
  readonly origin: number;
}

/** One record of a message: a bucket, and the counts of some origins in it. */
export interface BucketCounts extends BucketId {
  /** Number of levels on which instances add up counts by subtree, 0 to {@link MAX_LEVEL}. */
  readonly depth: number;
  /** Each origin at most once. */
  readonly counts: readonly OriginCounts[];
}

/** Counts by origin: the sender's own, or those that it relays. */
export interface CounterMessage {
  readonly origins: readonly CountOrigin[];
  readonly records: readonly BucketCounts[];
}
