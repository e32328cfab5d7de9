import type { Clock, Timer } from './clock.ts';
import type { Logger } from './logger.ts';
import { OutageLog } from './logger.ts';

export interface DnsNameOptions {
  readonly name: string;
  /** What needs the addresses, for the log. */
  readonly user: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** From one lookup to the next, milliseconds. Default 5,000. */
  readonly intervalMs?: number | undefined;
}

/** The lookup in progress, and those that wait for it. */
let last: Promise<void> = Promise.resolve();

/**
 * Looks up a name at regular intervals. Lookups of all names run one at a time: with the resolver
 * of the system, each occupies a thread of libuv's pool, which also writes the log, until the
 * system's timeout.
 *
 * @param found called after each lookup that has found addresses
 * @returns `first` resolves after the first lookup, successful or not. `stop` does not wait for a
 *   pending one
 */
export function followName<Address>(
  { name, user, clock, logger, intervalMs = 5_000 }: DnsNameOptions,
  lookUp: () => Promise<readonly Address[]>,
  found: (addresses: readonly Address[]) => void,
) {
  const failing = `${user}: DNS lookup of ${name} failed, keeping the last known addresses`;
  const log = new OutageLog({
    clock,
    logger,
    failing,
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
    last = last.then(run);
  };
  next();
  const stop = (): void => {
    isStopped = true;
    timer?.cancel();
  };
  return { first: last, stop };
}
