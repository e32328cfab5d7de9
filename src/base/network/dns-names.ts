/** Follows the addresses of DNS names as they change. */
import type { Clock, Timer } from '../clock.ts';
import { reasonOf } from '../errors.ts';
import type { ErrorLog, Logger } from '../logger.ts';
import { OutageLog } from '../logger.ts';
import { LookupHistory } from './lookup-history.ts';

/** Says which name {@link followName} looks up, and how often. */
export interface DnsNameOptions {
  readonly name: string;
  /** What needs the addresses, for the log. */
  readonly user: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** The milliseconds from one lookup to the next, 5,000 by default. */
  readonly intervalMs?: number | undefined;
}

/** The regular lookups of one name. */
interface FollowedName {
  /** Resolves after the first lookup, whether it has succeeded or not. */
  readonly first: Promise<void>;
  /** Ends the lookups, without waiting for a pending lookup. */
  readonly stop: () => void;
  readonly history: LookupHistory;
  /** Returns why the lookups fail, or undefined if they succeed. */
  readonly failure: () => string | undefined;
}

const DEFAULT_INTERVAL_MS = 5_000;

/**
 * Each queue runs one lookup at a time, and resolves when its last lookup has ended. With the
 * resolver of the system, a lookup occupies a thread of libuv's pool, which also writes the log,
 * until the system's timeout. Silent names have their own queue, so that they delay no other name.
 */
const queues = { regular: Promise.resolve(), silent: Promise.resolve() };

/** Runs a lookup after those that are already in the queue, and resolves or rejects with it. */
export function queueLookup(queue: keyof typeof queues, run: () => Promise<void>): Promise<void> {
  const result = queues[queue].then(run);
  // The caller handles a failure, which must not stop the queue.
  queues[queue] = result.catch(() => {});
  return result;
}

/**
 * Looks up a name at regular intervals.
 *
 * @param found called after each lookup that has found addresses
 * @param gone called, in place of a warning, after each failed lookup of a name that is gone
 */
export function followName<Address>(
  { name, user, clock, logger, errors, intervalMs = DEFAULT_INTERVAL_MS }: DnsNameOptions,
  lookUp: () => Promise<readonly Address[]>,
  found: (addresses: readonly Address[]) => void,
  gone?: (error: Error) => void,
): FollowedName {
  const log = new OutageLog({
    clock,
    logger,
    failing: `${user}: DNS lookup of ${name} failed, keeping the last known addresses`,
    working: `${user}: DNS lookup of ${name} succeeded`,
  });
  const history = new LookupHistory(clock);
  let isStopped = false;
  let timer: Timer | undefined;

  const failed = (error: unknown): void => {
    if (gone !== undefined && history.isGone && error instanceof Error) {
      log.known(reasonOf(error));
      gone(error);
    } else {
      errors.reportIfBug('DNS lookup', error);
      log.failed(reasonOf(error));
    }
  };
  const run = async (): Promise<void> => {
    try {
      const addresses = isStopped ? [] : await history.record(lookUp);
      if (isStopped) return;
      log.works();
      if (addresses.length > 0) found(addresses);
    } catch (error) {
      if (!isStopped) failed(error);
    }
    if (!isStopped) timer = clock.after(intervalMs, () => void next());
  };
  const next = (): Promise<void> => queueLookup(history.isSilent ? 'silent' : 'regular', run);
  const first = next();

  const stop = (): void => {
    isStopped = true;
    timer?.cancel();
  };
  return { first, stop, history, failure: () => log.reason };
}
