/** Warns the operator that `redis.url` leads to a replica that accepts writes. */
import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';

/** In a failover, the address can lead to a replica for a moment, before or after the switch. */
const FAILOVER_MS = 15_000;

const WARNING = 'redis: redis.url leads to a writable replica, so limits may not be shared';
const HINT = 'set redis.url to an address that leads only to the primary, and restart Sluice';

/**
 * A replica with `replica-read-only no` never replies READONLY, so Sluice does not leave it, and
 * its counts reach no other server. Sluice keeps using such a replica, because the limits hold if
 * all instances do so, and because `onFailure` would be no better.
 */
export class ReplicaWarning {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /**
   * The monotonic time from which a replica causes the warning. It is undefined while the server is
   * a primary, and starts in the past, so that a new process on a replica warns immediately.
   */
  #warnsFrom: number | undefined = Number.NEGATIVE_INFINITY;
  #isActive = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Whether the log has warned of a replica that is still in use. The status shows this. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Records the role of the server that has just replied. */
  replied(isReplica: boolean): void {
    if (!isReplica) {
      if (this.#isActive) this.#logger.info({}, 'redis: redis.url leads to a primary again');
      this.#isActive = false;
      this.#warnsFrom = undefined;
      return;
    }

    const now = this.#clock.monotonic();
    this.#warnsFrom ??= now + FAILOVER_MS;
    if (this.#isActive || now < this.#warnsFrom) return;
    this.#isActive = true;
    this.#logger.warn({ hint: HINT }, WARNING);
  }
}
