/** Notices in a registry that another running instance has the address of this instance. */
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';

/** A predecessor, a call that arrives late or a failover of the registry explains fewer. */
const NOTABLE_TAKEOVERS = 3;

/** The settings and dependencies of {@link DuplicateAddress}. */
export interface DuplicateAddressOptions {
  /** This instance's `host:port`. */
  readonly address: string;
  /** The time for which a registration is valid. */
  readonly ttlMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * A registry lists an address once, however many instances have it. Each of these instances takes
 * the entry for itself and never contacts the others, so membership cannot notice them. But each
 * instance finds again and again that another process has renewed its registration.
 */
export class DuplicateAddress {
  readonly #options: DuplicateAddressOptions;
  /** The number of takeovers that have followed each other within the TTL. */
  #takeovers = 0;
  #lastTakeoverAt = Number.NEGATIVE_INFINITY;
  #wasTakenOver = false;

  constructor(options: DuplicateAddressOptions) {
    this.#options = options;
  }

  /** Whether another process keeps renewing the registration. This ends one TTL after it stops. */
  get isConfirmed(): boolean {
    return this.#takeovers >= NOTABLE_TAKEOVERS && this.#isRecent();
  }

  /** Whether the next renewals will show if the other process is only a predecessor. */
  get isUndecided(): boolean {
    return this.#wasTakenOver && this.#isRecent() && !this.isConfirmed;
  }

  /** Notes a renewal, and whether another process had renewed the registration before it. */
  renewed(wasTakenOver: boolean): void {
    this.#wasTakenOver = wasTakenOver;
    if (!wasTakenOver) return;

    const { address, clock, logger } = this.#options;
    this.#takeovers = this.#isRecent() ? this.#takeovers + 1 : 1;
    this.#lastTakeoverAt = clock.monotonic();
    if (this.#takeovers !== NOTABLE_TAKEOVERS) return;

    logger.error(
      { peer: address, hint: 'set peers.advertise to a different address on each instance' },
      'peers: another instance registers the address of this instance, so they share no limits',
    );
  }

  #isRecent(): boolean {
    const { clock, ttlMs } = this.#options;
    return clock.monotonic() - this.#lastTakeoverAt < ttlMs;
  }
}
