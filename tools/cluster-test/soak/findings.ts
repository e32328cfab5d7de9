/**
 * Compares the clients' log with docs/concepts/guarantees.md, without asking Sluice.
 *
 * A client knows only that the decision lay between its send and its receive time. This file
 * therefore blames Sluice only for what is wrong wherever in these intervals the decisions lay.
 */

export interface LoggedRequest {
  readonly sentAt: number;
  readonly receivedAt: number;
  readonly key: string;
  readonly address: string;
  /** The status of the response, or the message of an error. */
  readonly result: string;
}

const COUNTED_BY = ['key', 'address'] as const;
export type CountedBy = (typeof COUNTED_BY)[number];
/** A number of requests in one window, for an API key and for an IP address. */
export type Counts = Record<CountedBy, number>;

/** An event, or the time between two events. It lasts until the next period starts. */
export interface Period {
  readonly name: string;
  /** The time on the clock of the clients. */
  readonly startedAt: number;
  /** The limits that can be in force. They differ while a change reaches the pods. */
  readonly lowest: Counts;
  readonly highest: Counts;
  /** Whether a Redis primary fails in this period. */
  readonly hasOutage?: boolean;
}

export interface Findings<P extends Period = Period> {
  readonly period: P;
  allowed: number;
  denied: number;
  /** The requests with another result than 200 or 429. */
  readonly failed: LoggedRequest[];
  readonly deniedWithinLimit: LoggedRequest[];
  /** The most requests that were allowed in one window that ended in this period. */
  readonly most: Counts;
}

/** A sliding window may deny a client that has used more than this part of its limit. */
const EXACT_PART = 0.97;
/** After a limit is lowered, a request may count for one additional bucket of the window. */
const BUCKETS = 35;
/** The clients and Redis both round their times to milliseconds. */
const ROUNDING_MS = 1;

/** Returns how many of the sorted `times` are earlier than `time`. */
function countBefore(times: readonly number[], time: number): number {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((times[middle] ?? time) < time) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Counts the requests of each key, or of each address, in a span of time. */
class Timelines {
  readonly #by: CountedBy;
  readonly #times = new Map<string, { sent: number[]; received: number[] }>();

  constructor(requests: readonly LoggedRequest[], by: CountedBy) {
    this.#by = by;
    for (const [client, own] of Map.groupBy(requests, (request) => request[by])) {
      const sent = own.map(({ sentAt }) => sentAt).sort((a, b) => a - b);
      const received = own.map(({ receivedAt }) => receivedAt).sort((a, b) => a - b);
      this.#times.set(client, { sent, received });
    }
  }

  /** Returns how many requests were certainly decided in the window that ends with `request`. */
  countAtLeast(request: LoggedRequest, windowMs: number): number {
    const { sent = [], received = [] } = this.#times.get(request[this.#by]) ?? {};
    const end = request.receivedAt + 1;
    return countBefore(received, end) - countBefore(sent, end - windowMs + ROUNDING_MS);
  }

  /** Returns how many requests may have been in the window when `request` was decided. */
  countAtMost(request: LoggedRequest, windowMs: number): number {
    const { sent = [], received = [] } = this.#times.get(request[this.#by]) ?? {};
    const start = request.sentAt - windowMs - ROUNDING_MS;
    return countBefore(sent, request.receivedAt + 1) - countBefore(received, start);
  }
}

/** Returns the findings of each period. Earlier requests belong to the first period. */
export function findingsOf<P extends Period>(
  requests: readonly LoggedRequest[],
  periods: readonly P[],
  windowMs: number,
): Findings<P>[] {
  const findings = periods.map((period): Findings<P> => {
    const most = { key: 0, address: 0 };
    return { period, allowed: 0, denied: 0, failed: [], deniedWithinLimit: [], most };
  });
  const [first] = findings;
  if (first === undefined) return [];
  const findingsAt = (time: number): Findings<P> => {
    return findings.findLast(({ period }) => period.startedAt <= time) ?? first;
  };

  const allowed = requests.filter(({ result }) => result === '200');
  for (const by of COUNTED_BY) {
    const timelines = new Timelines(allowed, by);
    for (const request of allowed) {
      const { most } = findingsAt(request.receivedAt);
      most[by] = Math.max(most[by], timelines.countAtLeast(request, windowMs));
    }
  }

  // A request that has failed may have been charged.
  const charged = requests.filter(({ result }) => result !== '429');
  const used = { key: new Timelines(charged, 'key'), address: new Timelines(charged, 'address') };
  const isWithinLimits = (request: LoggedRequest, { lowest, highest }: Period): boolean => {
    const countedMs = lowest.key < highest.key ? windowMs + windowMs / BUCKETS : windowMs;
    return COUNTED_BY.every((by) => {
      return used[by].countAtMost(request, countedMs) <= EXACT_PART * lowest[by];
    });
  };

  for (const request of requests) {
    const own = findingsAt(request.sentAt);
    if (request.result === '200') {
      own.allowed++;
    } else if (request.result === '429') {
      own.denied++;
      if (isWithinLimits(request, own.period)) own.deniedWithinLimit.push(request);
    } else {
      own.failed.push(request);
    }
  }
  return findings;
}

/** Returns the most requests that the guarantees let a client get in one window. */
export function boundOf({ highest, hasOutage }: Period, by: CountedBy): number {
  // In a failover, the real counter and its substitute can each allow the limit once.
  return hasOutage ? 2 * highest[by] : highest[by];
}
