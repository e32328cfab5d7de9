/** Sends refunds, further charges and changes of permits to the store, behind the requests. */
import type { Timer } from '../../core/clock.ts';
import type { CounterWithPolicy, Settlement } from './counter-store.ts';
import type { TimedStore } from './store-errors.ts';
import { isTimeout, replyInTime, SlotMovingError } from './store-errors.ts';

/** The settings and dependencies of {@link SettleQueue}. */
export interface SettleQueueOptions extends TimedStore {
  /** Returns whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
}

const RETRY_MS = 200;
/** The maximum number of settlements that wait for their node. */
const MAX_WAITING = 20_000;
/**
 * A full queue drops its oldest settlements. Their units and permits are used until they expire.
 */
const DROPPED_AT_ONCE = MAX_WAITING / 10;
const MAX_PER_BATCH = 256;

/**
 * Corrects charges in the store, and releases and renews permits. The settlements of one turn of
 * the event loop are sent in batches, separately from checks, and no request waits for them. They
 * wait while their node is unavailable. A refund is sent at most once, because a second refund
 * would return units that were never charged.
 */
export class SettleQueue {
  readonly #options: SettleQueueOptions;
  readonly #retryTimer: Timer;
  #waiting: Settlement[] = [];
  #isScheduled = false;

  constructor(options: SettleQueueOptions) {
    this.#options = options;
    this.#retryTimer = options.clock.every(RETRY_MS, () => {
      if (this.#waiting.length > 0 && !this.#isScheduled) void this.#sendAll();
    });
  }

  /** Whether settlements will be sent at the end of this turn of the event loop. */
  get isScheduled(): boolean {
    return this.#isScheduled;
  }

  /** Refunds units that were charged at `chargedAt` by the clock of the store. */
  refund({ counter, policy }: CounterWithPolicy, units: number, chargedAt: number): void {
    this.#add({ kind: 'refund', counter, policy, units, chargedAt });
  }

  /** Adds units to the charge that was made at `chargedAt`, even above the limit. */
  charge({ counter, policy }: CounterWithPolicy, units: number, chargedAt: number): void {
    this.#add({ kind: 'charge', counter, policy, units, chargedAt });
  }

  /** Releases the permit of a request that has ended. */
  release({ counter, policy }: CounterWithPolicy, permit: string): void {
    this.#add({ kind: 'release', counter, policy, permit });
  }

  /** Renews a permit, or registers it again if the store has lost it. */
  renew({ counter, policy }: CounterWithPolicy, permit: string): void {
    this.#add({ kind: 'renew', counter, policy, permit });
  }

  /** Drops the refunds and charges of a counter that the store no longer has. */
  forget(counter: string): void {
    this.#waiting = this.#waiting.filter(
      (settlement) => isAboutPermit(settlement) || settlement.counter !== counter,
    );
  }

  /** Drops the refunds and charges of all counters. */
  forgetAll(): void {
    this.#waiting = this.#waiting.filter(isAboutPermit);
  }

  /** Sends all waiting settlements, and stops. */
  async close(): Promise<void> {
    this.#retryTimer.cancel();
    await this.#sendAll();
  }

  #add(settlement: Settlement): void {
    if (this.#waiting.length >= MAX_WAITING) this.#waiting.splice(0, DROPPED_AT_ONCE);
    this.#waiting.push(settlement);
    if (this.#isScheduled) return;

    this.#isScheduled = true;
    this.#options.clock.endOfTurn(() => {
      this.#isScheduled = false;
      void this.#sendAll();
    });
  }

  async #sendAll(): Promise<void> {
    const { store, isUsable } = this.#options;
    const bySlot = Map.groupBy(this.#waiting, ({ counter }) => store.slotOf(counter));
    this.#waiting = [];

    const batches: Promise<void>[] = [];
    store.together(() => {
      for (const [slot, settlements] of bySlot) {
        if (!isUsable(slot)) {
          // Renewals need not wait: all permits are renewed when their node is available again.
          this.#waiting.push(...settlements.filter(({ kind }) => kind !== 'renew'));
          continue;
        }
        for (let start = 0; start < settlements.length; start += MAX_PER_BATCH) {
          batches.push(this.#send(settlements.slice(start, start + MAX_PER_BATCH)));
        }
      }
    });
    await Promise.all(batches);
  }

  /** Does not report errors, because the checks that go to the same node report them. */
  async #send(batch: readonly Settlement[]): Promise<void> {
    try {
      await replyInTime(this.#options, this.#options.store.settle(batch));
    } catch (error) {
      if (error instanceof SlotMovingError) {
        const byCounter = Map.groupBy(batch, ({ counter }) => counter);
        if (byCounter.size > 1) {
          await Promise.all(Array.from(byCounter.values(), (part) => this.#send(part)));
          return;
        }
      }

      const retried = batch.filter((settlement) => isRetried(settlement, error));
      this.#waiting = retried.concat(this.#waiting).slice(-MAX_WAITING);
    }
  }
}

function isAboutPermit({ kind }: Settlement): boolean {
  return kind === 'release' || kind === 'renew';
}

/** A charge is not repeated after a timeout, because the store may still execute the first one. */
function isRetried({ kind }: Settlement, error: unknown): boolean {
  return kind === 'release' || (kind === 'charge' && !isTimeout(error));
}
