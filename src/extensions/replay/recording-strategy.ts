/** The counters of a replay, which record by which keys the limits have counted a request. */
import type { LocalStrategyOptions } from '../../sharing/local/local-strategy.ts';
import { LocalStrategy } from '../../sharing/local/local-strategy.ts';
import type { Check, Reservation } from '../../sharing/strategy.ts';

/** The key by which a limit has counted a request. */
export interface CheckedKey {
  readonly limit: string;
  readonly key: string;
}

/** Is called with the checks of an evaluation, and their result. */
export type ReserveListener = (checks: readonly Check[], reservation: Reservation) => void;

/** A sweep visits more counters than this many checks can add, so expired ones do not pile up. */
const CHECKS_PER_SWEEP = 2_000;
/** With room for fewer counters, no sweep is skipped, because expired counters cause evictions. */
const AMPLE_ROOM = 500_000;

/** A {@link LocalStrategy} that records the checked keys. */
export class RecordingStrategy extends LocalStrategy {
  readonly #onReserve: ReserveListener | undefined;
  readonly #maxKeys: number;
  #checked: CheckedKey[] = [];
  #checksSinceSweep = 0;

  constructor(options: LocalStrategyOptions, onReserve: ReserveListener | undefined) {
    super(options);
    this.#onReserve = onReserve;
    this.#maxKeys = options.maxKeys;
  }

  /** The keys checked since {@link forgetChecked}, one for each limit. */
  get checked(): readonly CheckedKey[] {
    return this.#checked;
  }

  forgetChecked(): void {
    this.#checked = [];
  }

  override reserve(checks: readonly Check[]): Reservation {
    for (const { limit, counter } of checks) {
      // A limit has a check for each of its rates, and for its ban.
      const isRecorded = this.#checked.some((checked) => checked.limit === limit);
      if (!isRecorded) this.#checked.push({ limit, key: keyOf(counter) });
    }
    const reservation = super.reserve(checks);
    this.#onReserve?.(checks, reservation);
    this.#checksSinceSweep += checks.length;
    return reservation;
  }

  /**
   * Skips the sweeps that find little to do. They are due several times per second of the log, and
   * on a quiet site they would take more time than all decisions.
   */
  protected override sweep(): void {
    const hasRoom = this.#maxKeys - this.size >= AMPLE_ROOM;
    if (hasRoom && this.#checksSinceSweep < CHECKS_PER_SWEEP) return;

    this.#checksSinceSweep = 0;
    super.sweep();
  }
}

/** A counter is `LIMIT:STRUCTURE:KEY`, and only the key may contain a colon. */
export function keyOf(counter: string): string {
  return counter.slice(counter.indexOf(':', counter.indexOf(':') + 1) + 1);
}
