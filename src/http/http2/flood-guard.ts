/** Detects HTTP/2 peers that make this side work without transferring messages. */
import type { Clock } from '../../core/clock.ts';

/** The time in which an allowance that is used up refills completely. */
const ALLOWANCE_MS = 10_000;
/** The time in which one unit refills. An allowance therefore has 1,000 units. */
const UNIT_MS = 10;

/**
 * The units for a stream that is reset, also if an invalid frame makes this side reset it
 * (CVE-2025-8671). Pages that abort 500 requests at once are allowed.
 */
export const RESET_COST = 2;
/** Frames with fewer bytes achieve little, unless the whole message is small. */
export const SMALL_FRAME_BYTES = 256;

/**
 * Keeps two allowances for one connection, which refill with time and with useful work:
 *
 * - one for frames that cost more than they achieve, such as pings, settings and empty frames
 *   (CVE-2019-9511 to CVE-2019-9518);
 * - one for streams that were opened in vain (CVE-2023-44487, "Rapid Reset").
 *
 * Each allowance is stored as the monotonic time at which it is full again.
 */
export class FloodGuard {
  readonly #clock: Clock;
  readonly #onFlood: () => void;
  #framesFullAt = 0;
  #resetsFullAt = 0;

  /** @param onFlood is called whenever a charge exceeds its allowance */
  constructor(clock: Clock, onFlood: () => void) {
    this.#clock = clock;
    this.#onFlood = onFlood;
  }

  /** Charges units for a frame that achieves little. */
  chargeFrame(units: number): void {
    this.#framesFullAt = this.#charge(this.#framesFullAt, units);
  }

  /** Charges units for a stream that was opened in vain. */
  chargeReset(units: number): void {
    this.#resetsFullAt = this.#charge(this.#resetsFullAt, units);
  }

  /** Lets the peer send further frames that achieve little, because data was transferred. */
  creditFrames(units: number): void {
    this.#framesFullAt -= units * UNIT_MS;
  }

  /** Adds one unit to the allowance for resets, because a stream was completed. */
  creditReset(): void {
    this.#resetsFullAt -= UNIT_MS;
  }

  /** Returns the time at which the allowance is full again after the charge. */
  #charge(fullAt: number, units: number): number {
    const now = this.#clock.monotonic();
    const nextFullAt = Math.max(fullAt, now) + units * UNIT_MS;
    if (nextFullAt > now + ALLOWANCE_MS) this.#onFlood();
    return nextFullAt;
  }
}
