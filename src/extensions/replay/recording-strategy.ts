/** The counters of a replay, which record by which keys the limits have counted a request. */
import type { LocalStrategyOptions } from '../../sharing/local/local-strategy.ts';
import { LocalStrategy } from '../../sharing/local/local-strategy.ts';
import type { Check, Reservation } from '../../sharing/strategy.ts';
import { flatCopy } from './flat-copy.ts';

/** The key by which a limit has counted a request. */
export interface CheckedKey {
  readonly limit: string;
  readonly key: string;
}

/** How a caller takes part in the evaluations of a replay. */
export interface ReserveHooks {
  /** Is called with the checks of each evaluation, and their result. */
  readonly onReserve?: (checks: readonly Check[], reservation: Reservation) => void;
  /** Decides on the checks instead of the strategy, which then counts and records nothing. */
  readonly reserve?: (checks: readonly Check[]) => Reservation;
}

const NO_KEYS: readonly CheckedKey[] = [];
/** A sweep visits more counters than this many checks can add, so expired ones do not pile up. */
const CHECKS_PER_SWEEP = 2_000;
/** With room for fewer counters, no sweep is skipped, because expired counters cause evictions. */
const AMPLE_ROOM = 500_000;

/** A {@link LocalStrategy} that records the checked keys. */
export class RecordingStrategy extends LocalStrategy {
  readonly #hooks: ReserveHooks;
  readonly #maxKeys: number;
  #checked = NO_KEYS;
  #checksSinceSweep = 0;

  constructor(options: LocalStrategyOptions, hooks: ReserveHooks) {
    super(options);
    this.#hooks = hooks;
    this.#maxKeys = options.maxKeys;
  }

  /** The keys checked since {@link forgetChecked}, one for each limit. A list never changes. */
  get checked(): readonly CheckedKey[] {
    return this.#checked;
  }

  forgetChecked(): void {
    this.#checked = NO_KEYS;
  }

  override reserve(checks: readonly Check[]): Reservation {
    const { reserve, onReserve } = this.#hooks;
    if (reserve !== undefined) return reserve(checks);

    for (const check of checks) this.#record(check);
    const reservation = super.reserve(checks);
    onReserve?.(checks, reservation);
    this.#checksSinceSweep += checks.length;
    return reservation;
  }

  #record({ limit, counter }: Check): void {
    const earlier = this.#checked;
    // A limit has a check for each of its rates, and for its ban.
    for (const checked of earlier) if (checked.limit === limit) return;

    const added = { limit, key: keyOf(counter) };
    this.#checked = earlier.length === 0 ? [added] : [...earlier, added];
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
  return flatCopy(counter.slice(counter.indexOf(':', counter.indexOf(':') + 1) + 1));
}
