/**
 * Concludes from the watermark of a process whether a node of Redis has lost data. `watermarks.ts`
 * has an example of each status. AOF is the append-only file, in which Redis can log each write.
 */
import { DAY_MS } from '../../base/units.ts';

/**
 * Whether a node has all that this process has written or read there. `since` is a time of the
 * node's clock in Unix milliseconds, before which nothing is missing. It is 0 if all may be.
 */
export type LossStatus =
  | { readonly kind: 'unchanged' }
  | { readonly kind: 'lost'; readonly since: number }
  | { readonly kind: 'unknown'; readonly since: number };

/** One run of a server, from its start to its end. */
export interface ServerRun {
  /** The `run_id` of Redis. It is empty if the server does not permit `INFO`. */
  readonly id: string;
  readonly hasAof: boolean;
}

/** A point in the history of a node. */
export interface Watermark {
  /** The time by the clock of the node, in Unix milliseconds. It is 0 if there is no watermark. */
  readonly at: number;
  readonly run: ServerRun;
}

/** What a process knows when a node has replied with its watermark. */
export interface Evidence {
  /** The last watermark that a node has confirmed to the process. */
  readonly confirmed: Watermark;
  /** The watermark that the node has now. */
  readonly found: Watermark;
  /** The time of the node, in Unix milliseconds. */
  readonly now: number;
  /** Whether the server is a primary that has not been a replica since its start. */
  readonly isOriginalPrimary: boolean;
  /** Whether another node has replied, and the previous node has answered every call until now. */
  readonly isHandover: boolean;
  /** Whether the process has used counters on the node after the confirmed watermark. */
  readonly hasLaterWrites: boolean;
}

/** Other processes remove a watermark that was not renewed for this long. */
export const WATERMARK_LIFETIME_MS = 7 * DAY_MS;

/**
 * Returns the loss status of a node. A snapshot or a replica has all writes up to some moment, so
 * an older watermark proves a loss. An intact watermark proves nothing about the writes that have
 * followed it.
 */
export function lossStatusOf(evidence: Evidence): LossStatus {
  const { confirmed, found, now, hasLaterWrites } = evidence;
  if (found.at < confirmed.at) {
    const mayHaveExpired = found.at === 0 && now - confirmed.at >= WATERMARK_LIFETIME_MS;
    return { kind: mayHaveExpired ? 'unknown' : 'lost', since: found.at };
  }

  if (hasLaterWrites && isReplaced(evidence)) return { kind: 'unknown', since: found.at };
  return { kind: 'unchanged' };
}

/** The writes that a node lacks, by one or more loss statuses. */
export interface Loss {
  /** The time of the node from which writes may be missing. */
  readonly since: number;
  /** The time from which writes count as lost. It is infinite if the loss is only suspected. */
  readonly provenSince: number;
}

/** Combines a status with an earlier loss. An expired watermark (`since` is 0) is not intact. */
export function lossOf(status: Exclude<LossStatus, { kind: 'unchanged' }>, earlier?: Loss): Loss {
  const isIntact = status.kind === 'unknown' && status.since > 0;
  const provenSince = isIntact ? Number.POSITIVE_INFINITY : status.since;
  return {
    since: Math.min(status.since, earlier?.since ?? status.since),
    provenSince: Math.min(provenSince, earlier?.provenSince ?? provenSince),
  };
}

/** Returns whether another server has taken over, and may not have got the latest writes. */
function isReplaced({ confirmed, found, isOriginalPrimary, isHandover }: Evidence): boolean {
  const areRunsKnown = confirmed.run.id !== '' && found.run.id !== '';
  if (!areRunsKnown || found.run.id === confirmed.run.id) return false;

  const continuesAof = confirmed.run.hasAof && found.run.hasAof && isOriginalPrimary;
  return !continuesAof && !isHandover;
}
