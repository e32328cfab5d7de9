import type { Clock } from '../core/clock.ts';
import type { Logger } from '../core/logger.ts';
import { explainMissingKey } from '../core/missing-key.ts';

/** Any client can cause the warning, so it is rare. */
const INTERVAL_MS = 600_000;

/**
 * Warns when `whenMissing: deny` denies a request, at most every ten minutes for each limit and
 * part of its key. Forward auth and the library have no access log, and a misnamed field there
 * would deny every request without a trace.
 */
export class MissingKeyLog {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Monotonic times of the last warnings. Only the configuration determines the entries. */
  readonly #loggedAt = new Map<string, number>();

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @param part names the missing part of the key, such as `header x-api-key` */
  report(limit: string, part: string): void {
    const id = `${limit} ${part}`;
    const now = this.#clock.monotonic();
    const last = this.#loggedAt.get(id);
    if (last !== undefined && now - last < INTERVAL_MS) return;

    this.#loggedAt.set(id, now);
    const fields = { limit, ...explainMissingKey(limit, part) };
    this.#logger.warn(fields, 'denying requests without a key');
  }
}
