/** Resets counters for operators, and repeats the resets that a node has lost. */
import { algorithmOf } from '../../algorithms/registry.ts';
import { sleep } from '../../core/clock.ts';
import { reasonOf } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import type { Accounts } from './accounts.ts';
import type { RestoreRequest } from './counter-store.ts';
import { heartbeatIntervalMs } from './fleet-timing.ts';
import { recoveryMs } from './recovery-timing.ts';
import type { Rollback, RollbackWatch } from './rollback-watch.ts';
import type { TimedStore } from './store-errors.ts';
import { replyInTime } from './store-errors.ts';

/** The settings and dependencies of {@link Resets}. */
export interface ResetsOptions extends TimedStore {
  readonly logger: Logger;
  readonly accounts: Accounts;
  readonly watch: RollbackWatch;
  /** Returns the number of instances that return to a node after its outage. */
  readonly fleetSize: () => number;
  /** Starts the recovery of a node that has just lost all its data, and resolves with true then. */
  readonly startRecoveryIfEmpty: (node: string) => Promise<boolean>;
  /** Returns the estimated time of the node that serves the slot, in Unix milliseconds. */
  readonly timeIn: (slot: number) => number;
}

/** Only this many of the latest resets can be repeated. */
const MAX_REMEMBERED = 1_000;
/** Older resets are not repeated. By default, Redis saves a change within an hour. */
const REMEMBERED_MS = 24 * 60 * 60 * 1_000;
/** Instances hear of a reset with their next heartbeat, or with the second if that one fails. */
const HEARTBEATS_TO_ANNOUNCE = 2;

/**
 * A snapshot from before a reset brings the old counter back, which a restore cannot lower. The
 * process that has made the reset therefore makes it again, and then restores the units that it
 * has seen since the first time. Units that only other processes have seen are lost, so repeating a
 * reset that the node still has would give out a quota twice. In doubt, the operator decides.
 */
export class Resets {
  readonly #options: ResetsOptions;
  /** The time of the last mark before each reset, by counter. The oldest reset comes first. */
  readonly #markBefore = new Map<string, number>();
  #isClosed = false;

  constructor(options: ResetsOptions) {
    this.#options = options;
  }

  /**
   * Resets a counter in the store and on all instances. Resolves with whether it existed.
   * @throws StoreError if the store is unavailable
   */
  async reset(counter: string): Promise<boolean> {
    await this.#renewMark(counter);

    // The first announcement keeps instances from restoring the counter. The second one removes
    // the denials that they have received in the meantime.
    await this.#announce(counter);
    const existed = await replyInTime(this.#options, this.#options.store.reset(counter));
    await this.#announce(counter);
    await this.#remember(counter);
    return existed;
  }

  /**
   * Repeats the resets that a node has lost, and logs the resets that it may have lost. Call it as
   * soon as the rollback is known.
   */
  async repeatAfter({ node, since, until, isCertain }: Rollback): Promise<void> {
    const { clock, store, startRecoveryIfEmpty, fleetSize } = this.#options;
    const lostFrom = Math.max(since, until - REMEMBERED_MS);
    const lost = [...this.#markBefore]
      .filter(([counter, markedAt]) => markedAt >= lostFrom && this.#nodeOf(counter) === node)
      .map(([counter, markedAt]) => ({ counter, markedAt, known: this.#unitsSinceReset(counter) }));
    if (lost.length === 0) return;

    // An instance that learns of a reset after a long outage discards all counters that it knows,
    // so the instances restore them first.
    const [wasEmpty] = await Promise.all([
      startRecoveryIfEmpty(node),
      sleep(clock, recoveryMs(fleetSize())),
    ]);
    // A mark that is missing altogether may have been evicted, or the node was refilled long ago.
    const hasGoneBack = isCertain && (since > 0 || wasEmpty);
    const isLossProven = hasGoneBack && store.marks?.coversAllCounters() === true;

    for (const { counter, markedAt, known } of lost) {
      if (this.#isClosed) return;
      // An empty node only gets the old counter from an instance that has missed the announcement.
      const mayBeUndone = !wasEmpty || markedAt >= until - this.#announcementMs();
      if (!mayBeUndone) continue;

      if (isLossProven) await this.#repeat(counter, known);
      else this.#reportDoubt(counter);
    }
  }

  /** Cancels the repetitions that are waiting. */
  close(): void {
    this.#isClosed = true;
  }

  async #announce(counter: string): Promise<void> {
    const { store, accounts } = this.#options;
    await replyInTime(this.#options, store.announceReset(counter));
    accounts.forget(counter);
  }

  /** A node that has the mark which follows the reset also has the reset. */
  async #remember(counter: string): Promise<void> {
    const { store, watch } = this.#options;
    const node = this.#nodeOf(counter);
    if (store.marks === undefined || node === undefined) return;

    this.#markBefore.delete(counter);
    this.#markBefore.set(counter, watch.markedAt(node));
    const [oldest] = this.#markBefore.keys();
    if (oldest !== undefined && this.#markBefore.size > MAX_REMEMBERED) {
      this.#markBefore.delete(oldest);
    }
    await watch.check(node);

    // A later mark shows that the node has worked until all instances had heard of the reset.
    const { clock, timeoutMs } = this.#options;
    clock.after(this.#announcementMs() + timeoutMs, () => void this.#renewMark(counter));
  }

  /** The last mark on an unused node is old, so it would not show when the reset was made. */
  async #renewMark(counter: string): Promise<void> {
    const node = this.#nodeOf(counter);
    if (node !== undefined && !this.#isClosed) await this.#options.watch.check(node);
  }

  #announcementMs(): number {
    return HEARTBEATS_TO_ANNOUNCE * heartbeatIntervalMs(this.#options.fleetSize());
  }

  /** Must be called before the account takes over the old counter from the node. */
  #unitsSinceReset(counter: string): RestoreRequest | undefined {
    const { accounts, timeIn } = this.#options;
    const account = accounts.accountOf(counter);
    if (account?.state === undefined) return undefined;

    const { policy, state, slot } = account;
    const { remaining } = algorithmOf(policy).decide(policy, state, 0, timeIn(slot));
    return { counter, policy, state, maxRemaining: remaining, units: 0 };
  }

  async #repeat(counter: string, known: RestoreRequest | undefined): Promise<void> {
    const { store, logger } = this.#options;
    try {
      await this.reset(counter);
      if (known !== undefined) await replyInTime(this.#options, store.restore([known]));
      logger.warn({ counter }, `${store.section}: repeated a reset that the node had lost`);
    } catch (error) {
      logger.warn(
        { counter, reason: reasonOf(error) },
        `${store.section}: cannot repeat a reset that the node has lost: reset the key again`,
      );
    }
  }

  #reportDoubt(counter: string): void {
    const { store, logger } = this.#options;
    logger.warn(
      { counter },
      `${store.section}: the node may have lost a reset: ` +
        'check the counter, and reset the key again if its old units are back',
    );
  }

  #nodeOf(counter: string): string | undefined {
    const { store } = this.#options;
    return store.nodeOf(store.slotOf(counter));
  }
}
