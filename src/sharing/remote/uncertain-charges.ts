/** Tells the operator when a counter of a store may differ from what requests have used. */
import type { Clock } from '../../core/clock.ts';
import { LogThrottle } from '../../core/log-throttle.ts';
import type { Logger } from '../../core/logger.ts';
import type { StoreSection } from '../../core/vocabulary/store-errors.ts';
import type { Telemetry, UncertainChargeReason } from '../../core/vocabulary/telemetry.ts';

/** The dependencies of {@link UncertainCharges}. */
export interface UncertainChargesOptions {
  readonly section: StoreSection;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Telemetry;
}

const LOG_INTERVAL_MS = 60_000;

const CAUSES: Readonly<Record<UncertainChargeReason, string>> = {
  no_reply: 'a check or refund was sent, but never confirmed',
  queue_full: 'too many refunds were waiting',
  data_lost: 'counters were lost while refunds were waiting',
  shutdown: 'the instance stopped while refunds were waiting',
};

const HINT =
  'reserved units may stay charged until their window ends; ' +
  'to give a client its quota back, reset it with the admin API';

/** Counts the charges that may be wrong in a metric, and logs each reason once a minute. */
export class UncertainCharges {
  readonly #options: UncertainChargesOptions;
  readonly #throttle: LogThrottle;

  constructor(options: UncertainChargesOptions) {
    this.#options = options;
    this.#throttle = new LogThrottle(options.clock, { intervalMs: LOG_INTERVAL_MS });
  }

  /** Reports this many charges. Does nothing if `count` is 0. */
  report(reason: UncertainChargeReason, count: number): void {
    if (count === 0) return;
    const { section, logger, telemetry } = this.#options;

    telemetry.uncertainCharges(reason, count);
    if (!this.#throttle.tryAcquire(reason)) return;
    const fields = { reason: CAUSES[reason], charges: count, hint: HINT };
    logger.warn(fields, `${section}: some counters may be wrong`);
  }
}
