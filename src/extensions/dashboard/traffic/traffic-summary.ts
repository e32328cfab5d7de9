/**
 * What an instance reports about its recent traffic, so that one dashboard can show the fleet.
 * A summary travels as JSON with the overview of the top keys, and only on request.
 */
import type { Read } from '../../../base/json-readers.ts';
import {
  amount,
  array,
  boolean,
  lenient,
  object,
  optional,
  text,
  where,
} from '../../../base/json-readers.ts';
import type { EventLoopState } from '../../../base/vocabulary/telemetry.ts';

/** A summary lists at most this many limits, so that it stays at a few kilobytes. */
export const MAX_LIMITS_IN_SUMMARY = 50;
/** The number of steps in a history: 15 minutes. */
export const MAX_HISTORY_STEPS = 180;

const MAX_STRATEGIES = 16;
const MAX_BUCKETS = 64;

/** A value for each way in which a request can end. Each request has exactly one result. */
export interface ByResult<T> {
  readonly successful: T;
  readonly throttled: T;
  readonly blocked: T;
  readonly failed: T;
}

/** The decisions of one limit. Denials include those in shadow mode. */
export interface LimitTraffic {
  readonly name: string;
  readonly allowedPerSecond: number;
  readonly deniedPerSecond: number;
}

/** The decisions of one sharing strategy, with a histogram of their durations. */
export interface SharingTraffic {
  readonly sharing: string;
  readonly perSecond: number;
  /** The upper bounds of the buckets in seconds, without that of the last bucket. */
  readonly bounds: readonly number[];
  /** The decisions in each bucket. */
  readonly counts: readonly number[];
}

/** The traffic of one instance. Everything except `history` covers the last minute. */
export interface TrafficSummary {
  /** The address by which peers know the instance, if it has peers. */
  readonly peerAddress?: string | undefined;
  /** Requests per second in each step, the oldest first. */
  readonly history: ByResult<readonly number[]>;
  readonly perSecond: ByResult<number>;
  /** The busiest limits. Limits without traffic are left out. */
  readonly limits: readonly LimitTraffic[];
  /** Whether `limits` has every limit with traffic. */
  readonly hasAllLimits: boolean;
  readonly bySharing: readonly SharingTraffic[];
  /** If an instance does not report its event loop, the state is unknown. */
  readonly eventLoop?: EventLoopState | undefined;
}

/** The traffic of an instance, with its identity. */
export interface InstanceTraffic extends TrafficSummary {
  readonly id: string;
  readonly host: string;
}

const readSteps = array(amount, MAX_HISTORY_STEPS);
const readBuckets = array(amount, MAX_BUCKETS);
const readLimit = object<LimitTraffic>({
  name: text,
  allowedPerSecond: amount,
  deniedPerSecond: amount,
});
const readEventLoop = object<EventLoopState>({
  lag: object({ p50: amount, p99: amount }),
  overloaded: boolean,
});
const readSharing = where(
  object<SharingTraffic>({
    sharing: text,
    perSecond: amount,
    bounds: readBuckets,
    counts: readBuckets,
  }),
  ({ bounds, counts }) => counts.length === bounds.length + 1,
  'has a histogram without a count for each bucket',
);

/** @param none the value of `blocked` if the summary has none */
function readByResult<T>(read: Read<T>, none: T): Read<ByResult<T>> {
  const blocked: Read<T> = (value) => optional(read)(value) ?? none;
  return object<ByResult<T>>({ successful: read, throttled: read, blocked, failed: read });
}

/** Validates the summary of another instance. Returns undefined if it is absent or invalid. */
export const readTraffic = lenient(
  object<TrafficSummary>({
    peerAddress: optional(text),
    history: readByResult(readSteps, []),
    perSecond: readByResult(amount, 0),
    limits: array(readLimit, MAX_LIMITS_IN_SUMMARY),
    hasAllLimits: boolean,
    bySharing: array(readSharing, MAX_STRATEGIES),
    eventLoop: optional(readEventLoop),
  }),
);

/** Compares the traffic of two limits, or of one limit on two instances, for `sort`. */
export function mostDecisionsFirst(
  a: Omit<LimitTraffic, 'name'>,
  b: Omit<LimitTraffic, 'name'>,
): number {
  return b.allowedPerSecond + b.deniedPerSecond - (a.allowedPerSecond + a.deniedPerSecond);
}
