/**
 * Carries counters over to the new sharing strategy of their limit. Adding `redis` or `peers`
 * changes the default strategy, and must not give every client a new quota.
 *
 * Counters that have to move wait in the strategy `local`, whichever strategy has counted them, and
 * leave it when their new strategy has confirmed them. The data file of `local` thus keeps them
 * through an outage of Redis and through restarts, and does not bring them back afterwards.
 *
 * A counter is raised to the moved count, and the counts are not added: after a crash, the same
 * counter moves twice, and the files of leaders have copies of each other's counters. Instances
 * that have counted separately therefore carry over the highest of their counts. A reset in the new
 * strategy always wins.
 */
import type { WindowedState } from '../algorithms/policy.ts';
import { algorithmOf } from '../algorithms/registry.ts';
import type { Clock, Timer } from '../base/clock.ts';
import { CoalescedRuns } from '../base/coalesced-runs.ts';
import type { ErrorLog, Logger } from '../base/logger.ts';
import { yieldingPages } from '../base/pages.ts';
import { limitOfCounter } from '../base/vocabulary/counter-name.ts';
import type { SharingName } from '../base/vocabulary/sharings.ts';
import type { Config } from '../config/config.ts';
import type { SavedCounter } from './counters-file.ts';
import type { LocalStrategy } from './local/local-strategy.ts';
import type { CounterWithState, Strategy } from './strategy.ts';

/** The dependencies of {@link CounterMover}. */
export interface CounterMoverOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** All limits at the start of the instance, by name. */
  readonly limits: Config['limits'];
  readonly local: LocalStrategy;
  readonly strategyOf: (sharing: SharingName) => Strategy | undefined;
  /** Yields the counters that this instance leads. Only strategies with leaders have some. */
  readonly ledCountersOf: (sharing: SharingName) => Iterable<SavedCounter>;
}

/** The number of counters that are examined in one iteration of the event loop. */
const PAGE_SIZE = 1_000;
const RETRY_MS = 1_000;
/** An instance starts after this time, even if counters are still being moved. */
const START_WAIT_MS = 10_000;

/** Moves the counters of one instance, at its start and after reloads. */
export class CounterMover {
  readonly #options: CounterMoverOptions;
  readonly #runs = new CoalescedRuns();
  #limits: Config['limits'];
  #retryTimer: Timer | undefined;
  #state: 'new' | 'started' | 'closed' = 'new';

  constructor(options: CounterMoverOptions) {
    this.#options = options;
    this.#limits = options.limits;
  }

  /** Moves what the running strategies accept now, and keeps trying to move the rest. */
  async start(): Promise<void> {
    this.#state = 'started';
    const { promise: waited, resolve } = Promise.withResolvers<void>();
    const timer = this.#options.clock.after(START_WAIT_MS, resolve);
    await Promise.race([this.#move(), waited]);
    timer.cancel();
  }

  /** Stops moving. The counters that are left stay in `local`. */
  close(): void {
    this.#state = 'closed';
    this.#retryTimer?.cancel();
  }

  /** Moves the counters of the limits whose strategy a reload has changed. */
  async useLimits(limits: Config['limits']): Promise<void> {
    const { clock, ledCountersOf } = this.#options;
    const former = this.#limits;
    this.#limits = limits;

    const changed = limits.values().filter(({ name, sharing }) => {
      return former.get(name)?.sharing !== sharing;
    });
    const byFormerSharing = Map.groupBy(changed, ({ name }) => former.get(name)?.sharing);
    for (const [sharing, left] of byFormerSharing) {
      if (sharing === undefined) continue;
      const names = new Set(left.map(({ name }) => name));
      for await (const page of yieldingPages(clock, ledCountersOf(sharing), PAGE_SIZE)) {
        this.take(page.filter(([counter]) => names.has(limitOfCounter(counter))));
      }
    }
    if (byFormerSharing.size > 0) await this.#move();
  }

  /** Returns whether the limit of a counter now has another strategy than `sharing`. */
  hasLeft(sharing: SharingName, counter: string): boolean {
    return (this.#sharingOf(counter) ?? sharing) !== sharing;
  }

  /**
   * Takes counters from a strategy with leaders, or from its file.
   *
   * @throws SluiceError SLUICE_DATA_INVALID if a counter is malformed
   */
  take(counters: readonly SavedCounter[]): void {
    if (counters.length === 0) return;
    this.#options.local.restore(counters);
    this.#retryLater();
  }

  /** Returns the state of a counter that has not moved yet, for decisions during an outage. */
  stateOf(counter: string): WindowedState | undefined {
    return this.#options.local.stateOf(counter);
  }

  /** Offers each waiting counter to its strategy once, and later again if needed. Never rejects. */
  async #move(): Promise<void> {
    if (this.#state !== 'started' || this.#options.local.size === 0) return;
    await this.#runs
      .request('', () => this.#moveAll())
      .catch((error: unknown) => this.#options.errors.report('moving counters', error));
  }

  async #moveAll(): Promise<void> {
    const { clock, local, logger, strategyOf } = this.#options;
    let offeredCount = 0;
    let movedCount = 0;
    for await (const page of yieldingPages(clock, local.states(), PAGE_SIZE)) {
      const bySharing = Map.groupBy(page, (each) => this.#destinationOf(each));
      for (const [sharing, counters] of bySharing) {
        if (this.#state === 'closed') return;
        if (sharing === 'local') continue;

        const confirmed = (await strategyOf(sharing)?.carryOver?.(counters)) ?? [];
        for (const { counter } of confirmed) {
          // A reload may have moved the limit back meanwhile.
          if (this.hasLeft('local', counter)) local.delete(counter);
        }
        offeredCount += counters.length;
        movedCount += confirmed.length;
      }
    }

    if (movedCount > 0) {
      const fields = { counters: movedCount, waiting: offeredCount - movedCount };
      logger.info(fields, 'counters carried over to another sharing strategy');
    }
    if (movedCount < offeredCount) this.#retryLater();
  }

  /** Counters without units or without a limit stay in `local` until they expire. */
  #destinationOf({ counter, policy, state }: CounterWithState): SharingName {
    const sharing = this.#sharingOf(counter) ?? 'local';
    if (sharing === 'local') return sharing;
    const used = algorithmOf(policy).used(policy, state, this.#options.clock.now());
    return used > 0 ? sharing : 'local';
  }

  #sharingOf(counter: string): SharingName | undefined {
    return this.#limits.get(limitOfCounter(counter))?.sharing;
  }

  #retryLater(): void {
    if (this.#state !== 'started') return;
    this.#retryTimer ??= this.#options.clock.after(RETRY_MS, () => {
      this.#retryTimer = undefined;
      void this.#move();
    });
  }
}
