/** Reports when the grace period of a rotated key ends, although no record changes at that time. */
import type { Clock, Timer } from '../base/clock.ts';
import type { Records } from './records/records.ts';

/** A timer for each end would miss a jump of the wall clock, and cannot run longer than 24 days. */
const CHECK_EVERY_MS = 1_000;

/** Watches the running grace periods. It has no timer while there are none. */
export class GracePeriods {
  readonly #records: Records;
  readonly #clock: Clock;
  readonly #onEnd: () => void;
  /** The Unix time at which each running grace period ends, by the ID of the old key. */
  readonly #ends = new Map<string, number>();
  #timer: Timer | undefined;
  #isStopped = false;

  /** @param onEnd is called after one or more grace periods have ended */
  constructor(records: Records, clock: Clock, onEnd: () => void) {
    this.#records = records;
    this.#clock = clock;
    this.#onEnd = onEnd;

    for (const client of records.clientsWith('rotation')) this.#watch(client);
    records.onChange((id) => {
      if (id.kind === 'rotation') this.#watch(id.client);
    });
  }

  /** Ends the reports. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #watch(client: string): void {
    const rotation = this.#records.ofClient('rotation', client);
    if (rotation === undefined || this.#isStopped) {
      this.#ends.delete(client);
      return;
    }

    this.#ends.set(client, Date.parse(rotation.endsAt));
    this.#timer ??= this.#clock.every(CHECK_EVERY_MS, () => this.#check());
  }

  #check(): void {
    const now = this.#clock.now();
    const countBefore = this.#ends.size;
    for (const [client, end] of this.#ends) {
      const isRunning = end > now;
      if (!isRunning) this.#ends.delete(client);
    }

    if (this.#ends.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    if (this.#ends.size < countBefore) this.#onEnd();
  }
}
