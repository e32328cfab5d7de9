/** Follows the addresses of DNS names as they change. */
import type { Clock, Timer } from '../clock.ts';
import type { Logger } from '../logger.ts';
import { OutageLog } from '../logger.ts';

/** Says which name {@link followName} looks up, and how often. */
export interface DnsNameOptions {
  readonly name: string;
  /** What needs the addresses, for the log. */
  readonly user: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The milliseconds from one lookup to the next, 5,000 by default. */
  readonly intervalMs?: number | undefined;
}

/** The regular lookups of one name. */
interface FollowedName {
  /** Resolves after the first lookup, whether it has succeeded or not. */
  readonly first: Promise<void>;
  /** Ends the lookups, without waiting for a pending lookup. */
  readonly stop: () => void;
}

const DEFAULT_INTERVAL_MS = 5_000;

/** Resolves when the current lookup and all waiting lookups, of any name, have ended. */
let queue: Promise<void> = Promise.resolve();

/**
 * Looks up a name at regular intervals. Lookups of all names run one at a time: with the resolver
 * of the system, each occupies a thread of libuv's pool, which also writes the log, until the
 * system's timeout.
 *
 * @param found called after each lookup that has found addresses
 */
export function followName<Address>(
  { name, user, clock, logger, intervalMs = DEFAULT_INTERVAL_MS }: DnsNameOptions,
  lookUp: () => Promise<readonly Address[]>,
  found: (addresses: readonly Address[]) => void,
): FollowedName {
  const log = new OutageLog({
    clock,
    logger,
    failing: `${user}: DNS lookup of ${name} failed, keeping the last known addresses`,
    working: `${user}: DNS lookup of ${name} succeeded`,
  });
  let isStopped = false;
  let timer: Timer | undefined;

  const run = async (): Promise<void> => {
    try {
      const addresses = isStopped ? [] : await lookUp();
      if (isStopped) return;
      log.works();
      if (addresses.length > 0) found(addresses);
    } catch (error) {
      if (!isStopped) log.failed(error);
    }
    if (!isStopped) timer = clock.after(intervalMs, next);
  };
  const next = (): void => {
    queue = queue.then(run);
  };
  next();

  const stop = (): void => {
    isStopped = true;
    timer?.cancel();
  };
  return { first: queue, stop };
}
