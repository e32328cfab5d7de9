/** The figures of a run, and the rules that calculate and check them. */
import type { DecisionTime } from '../decision-time.ts';

/** A run is suspect if a larger share of its requests failed, skipped Redis or was not logged. */
const TOLERATED_SHARE = 0.001;

/**
 * V8 writes the prefix of a line separately, so the log of another worker can interrupt it. Node.js
 * 26 adds the word "Incremental".
 */
const FULL_COLLECTION = /\[(\d+):0x[\w:]+\] +\d+ ms: (?:.*\}\n)*(?:Incremental )?Mark-Compact/g;

/** The time of whole requests at the steady load, in milliseconds. */
export interface Latency {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  /** The p99 of the first 15 seconds of the warm-up. */
  readonly startP99Ms: number;
  /** How much later than planned the generator started requests. */
  readonly generatorLagP999Ms: number;
}

/** Counts of a whole run, including its warm-up. */
export interface Totals {
  readonly requests: number;
  /** Requests that failed or were denied. */
  readonly errors: number;
  readonly reconnects?: number;
  readonly logLines?: number;
  readonly fallbackDecisions?: number;
}

/** What one run has measured. Figures that a contestant or a load does not have are absent. */
export interface Figures {
  readonly requestsPerSecond: number;
  /** CPU microseconds per request, user and system. */
  readonly proxyMicros: number;
  readonly redisMicros: number;
  /** The CPU time of each worker per request, which shows how evenly workers shared the load. */
  readonly workerMicros: readonly number[];
  /** The sum of the peak resident memory of all processes of the proxy. */
  readonly peakMib: number;
  /** The share of the time of all cores in which the host ran other virtual machines. */
  readonly stolenPercent: number;
  /** One number for each process, starting with the supervisor. */
  readonly fullCollectionsPerMinute?: readonly number[];
  readonly latency?: Latency;
  readonly decisionTime?: DecisionTime;
  readonly totals: Totals;
}

/** Returns the smallest value that at least this share of the values does not exceed. */
export function percentile(values: Float64Array, share: number): number {
  return values.toSorted()[Math.ceil(values.length * share) - 1] ?? Number.NaN;
}

/** Returns the number of full collections of each process in the output of `--trace-gc`. */
export function countFullCollections(log: string, pids: readonly number[]): number[] {
  const collectors = Array.from(log.matchAll(FULL_COLLECTION), ([, pid]) => Number(pid));
  return pids.map((pid) => collectors.filter((each) => each === pid).length);
}

/** Returns the stolen time between two readings of `/proc/stat`, in percent. */
export function stolenPercentBetween(before: string, after: string): number {
  const first = ticksOf(before);
  const last = ticksOf(after);
  return (100 * (last.stolen - first.stolen)) / (last.total - first.total);
}

function ticksOf(stat: string): { stolen: number; total: number } {
  // Stolen time is the eighth number. The times of guests follow, but are part of the user time.
  const ticks = stat.split(/\s+/).slice(1, 9).map(Number);
  return { stolen: Number(ticks.at(-1)), total: ticks.reduce((sum, each) => sum + each) };
}

/** Whether a proxy has skipped so much work that its figures may be too good. */
export function isSuspect(totals: Totals): boolean {
  const { requests, errors, fallbackDecisions = 0, logLines = requests } = totals;
  return Math.max(errors, fallbackDecisions, requests - logLines) > requests * TOLERATED_SHARE;
}
