/**
 * Knows which permits of `concurrency` limits belong to requests that have ended.
 *
 * A release only reaches the instance that leads at that moment. In a network partition, each side
 * has a leader with a copy of the permit, and the copy of a backup lacks the last releases before a
 * crash. Such a permit would count until its TTL ends, and deny a client that has no request in
 * progress. Dropping all doubtful permits would instead let a client exceed its `max`.
 *
 * Only the instance that serves a request knows whether it has ended. Each instance therefore adds
 * its {@link RunningPermits} to its heartbeats. An ended request never starts again, so these
 * messages may be late, lost or out of order, and they also apply to permits that arrive later.
 */
import { BoundedCache } from '../../../base/bounded-cache.ts';
import type { RunningPermits } from '../../../sharing/remote/permits.ts';
import { splitPermitName } from '../../../sharing/remote/permits.ts';
import type { PermitEnds } from './counter-state.ts';

interface Holder {
  readonly lastSerial: number;
  readonly running: ReadonlySet<number>;
}

/** Each start of a process adds a holder. The permits of a forgotten holder expire by their TTL. */
const MAX_HOLDERS = 2_048;

/** The last {@link RunningPermits} of each process. */
export class EndedPermits {
  /** By the prefix of the holder's permits. */
  readonly #holders = new BoundedCache<string, Holder>(MAX_HOLDERS);
  /** The permits that were searched since the last {@link learn}. A merge creates another map. */
  #searched = new WeakSet<PermitEnds>();

  /** Notes that all permits up to `lastSerial` have ended, except for the running ones. */
  learn({ prefix, lastSerial, serials }: RunningPermits): void {
    this.#holders.set(prefix, { lastSerial, running: new Set(serials) });
    this.#searched = new WeakSet();
  }

  /**
   * Removes the permits that are known to have ended. Returns whether there were any. A search of
   * 1,000 permits takes 0.3 ms, and a full counter denies many requests, so the search is only
   * repeated after the next heartbeat.
   */
  removeFrom(permits: PermitEnds): boolean {
    if (this.#searched.has(permits)) return false;
    this.#searched.add(permits);

    const sizeBefore = permits.size;
    for (const permit of permits.keys()) {
      const { prefix, serial } = splitPermitName(permit);
      const holder = this.#holders.get(prefix);
      const hasEnded =
        holder !== undefined && serial <= holder.lastSerial && !holder.running.has(serial);
      if (hasEnded) permits.delete(permit);
    }
    return permits.size < sizeBefore;
  }
}
