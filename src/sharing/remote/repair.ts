/** Brings the store up to date after an outage or a loss of data. */
import assert from 'node:assert/strict';
import type { Clock, Timer } from '../../core/clock.ts';
import { sleep } from '../../core/clock.ts';
import type { Random } from '../../core/random.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { Account } from './account.ts';
import type { Accounts } from './accounts.ts';
import type { Recovery } from './counter-store.ts';
import { NO_RECOVERY } from './counter-store.ts';
import { isLargeFleet, RECOVERY_MS, recoveryMs, retryPauseMs } from './recovery-timing.ts';
import type { TimedStore } from './store-errors.ts';
import {
  isRejection,
  isTimeout,
  MalformedReplyError,
  replyInTime,
  SlotMovingError,
  wasNotExecuted,
} from './store-errors.ts';

/** The settings and dependencies of {@link Repair}. */
export interface RepairOptions extends TimedStore {
  readonly telemetry: Telemetry;
  readonly accounts: Accounts;
  readonly random: Random;
  /** Returns the number of instances that return to a node after its outage. */
  readonly fleetSize: () => number;
  /** Returns whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
  /** Returns whether the node of the slot has replied to a check since a monotonic time. */
  readonly hasRepliedSince: (slot: number, time: number) => boolean;
  /** Returns the estimated time of the node that serves the slot, in Unix milliseconds. */
  readonly timeIn: (slot: number) => number;
  /** Checks whether a node has gone back in time, and calls {@link Repair.restoreSince} if so. */
  readonly checkRollback: (node: string) => Promise<void>;
  /** Sends the corrections that are waiting for their node. */
  readonly sendCorrections: () => Promise<void>;
  /** Is called when a node has lost all charges of this process. */
  readonly onLoss: (node: string) => void;
}

/** The last third of a recovery, in which all instances are connected, is for charges. */
const CHARGE_FRACTION = 1 / 3;
/** An instance starts to restore at least this long before the charges begin. */
const RESTORE_MS = 1_000;
/** An instance starts to charge at least this long before the recovery ends. */
const CHARGE_MS = 500;
/** In a large fleet, a node that has just returned may be too busy to reply in time. */
const JOIN_ATTEMPTS = 4;
const MAX_JOIN_PAUSE_MS = 500;
const SEND_INTERVAL_MS = 1_000;
/** The batches of one turn block Redis for about 6 ms, and the event loop for less. */
const ACCOUNTS_PER_BATCH = 64;
const BATCHES_PER_TURN = 8;
/** The number of accounts that are marked as lost in one turn of the event loop. */
const MARKS_PER_TURN = 5_000;

/**
 * After a loss of data, all instances first restore the counters that they know, and only then
 * charge the units that they have allowed without the node. Other recoveries only charge.
 */
type RecoveryPhase = 'restoring' | 'charging';

/** Why an instance sends nothing to a node that is available. */
type Pause =
  /** In a large fleet, the node has not replied yet with the times of the recovery. */
  | 'joining'
  /** The node accepts connections, but rejects calls, as while it loads its data. */
  | 'rejected'
  /** In a large fleet, the random moment of this instance has not come yet. */
  | 'awaiting-turn';

/** The part of this instance in the recovery of one node. */
interface Participation {
  phase: RecoveryPhase;
  /** It is undefined while the instance may send. */
  pause: Pause | undefined;
  /** What the node has replied. It is undefined while the instance is joining. */
  recovery: Recovery | undefined;
}

/** Accounts of one slot that are sent together. */
interface Batch {
  readonly slot: number;
  readonly accounts: readonly Account[];
}

/**
 * Charges the units that this instance has allowed without the store, and restores the counters
 * that the store has lost.
 *
 * When a node is available again, the instances join a recovery, which the node times. Until the
 * recovery ends, limits with `onFailure: local` continue to decide without the node, because no
 * instance knows what the other instances have allowed.
 *
 * All instances end a recovery together, because one that returned earlier would give out the units
 * of the others again. A large fleet has a longer recovery, in which each instance restores and
 * charges at random moments. Only the units of the last second are sent by all at the same time.
 *
 * A missing counter reveals an eviction or a loss of data, and a mark reveals a node whose
 * counters are merely too old.
 */
export class Repair {
  readonly #options: RepairOptions;
  readonly #timer: Timer;
  /** The recoveries in progress, by the name of their node. */
  readonly #recoveries = new Map<string, Participation>();
  #currentTransfer = Promise.resolve();
  #nextTransfer: Promise<void> | undefined;
  /** The nodes that have gone back in time, and get their corrections before any restore. */
  readonly #awaitingCorrections = new Set<string>();
  #isClosed = false;

  constructor(options: RepairOptions) {
    this.#options = options;
    this.#timer = options.clock.every(SEND_INTERVAL_MS, () => void this.send());
  }

  /** Sends what the store does not have yet, without waiting for a turn or a phase, and stops. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#timer.cancel();
    return this.send();
  }

  /** Returns whether the node of the slot may still lack units of other instances. */
  isRecovering(slot: number): boolean {
    return this.#participationIn(slot) !== undefined;
  }

  /**
   * Returns whether a large fleet is still restoring the lost counters of the slot's node, or the
   * node has yet to report whether it is empty.
   */
  isRefilling(slot: number): boolean {
    const participation = this.#participationIn(slot);
    if (participation === undefined) return false;

    const { phase, pause, recovery } = participation;
    if (recovery === undefined) return pause !== undefined;
    return phase === 'restoring' && isLongLoss(recovery);
  }

  /** Takes part in the recovery of a node that is available again, or has lost its data. */
  async recover(node: string): Promise<void> {
    if (!this.#recoveries.has(node)) await this.#participate(node, 'charging');
  }

  /**
   * Is like {@link recover}, for a node that may have failed once more. A long recovery starts
   * over in that case, so the instance asks the node again.
   */
  async recoverAgain(node: string): Promise<void> {
    const current = this.#recoveries.get(node);
    if (current?.recovery !== undefined && isLong(current.recovery)) {
      await this.#participate(node, current.phase);
    } else {
      await this.recover(node);
    }
  }

  /** Replaces an earlier participation, which then ends without any further effect. */
  async #participate(node: string, phase: RecoveryPhase): Promise<void> {
    const pause = isLargeFleet(this.#options.fleetSize()) ? 'joining' : undefined;
    const participation: Participation = { phase, pause, recovery: undefined };
    this.#recoveries.set(node, participation);

    const recovery = await this.#join(node, participation);
    participation.recovery = recovery;
    if (recovery.leftMs > 0) await this.#followSchedule(node, participation, recovery);
    if (this.#recoveries.get(node) !== participation) return;

    this.#recoveries.delete(node);
    // More units may have been allowed during the last transfer.
    await this.send();
  }

  /** Restores, then charges, and resolves when the recovery has ended. */
  async #followSchedule(
    node: string,
    participation: Participation,
    { leftMs, isLoss, durationMs }: Recovery,
  ): Promise<void> {
    const { clock, onLoss } = this.#options;
    const chargingMs = Math.min(leftMs, Math.round(durationMs * CHARGE_FRACTION));
    const restoringMs = leftMs - chargingMs;
    const restoreDelayMs = this.#randomDelay(restoringMs - RESTORE_MS);
    const chargeDelayMs = this.#randomDelay(chargingMs - CHARGE_MS);

    participation.pause = restoreDelayMs > 0 ? 'awaiting-turn' : undefined;
    if (isLoss) {
      participation.phase = 'restoring';
      // The owner drops its waiting corrections, because the restored counters contain them.
      onLoss(node);
      void this.#restoreAll(node, Number.NEGATIVE_INFINITY);
    }
    if (restoreDelayMs > 0) await sleep(clock, restoreDelayMs);
    participation.pause = undefined;
    void this.send();
    await sleep(clock, restoringMs - restoreDelayMs + chargeDelayMs);

    participation.phase = 'charging';
    void this.send();
    await sleep(clock, chargingMs - chargeDelayMs);
    await this.send();
  }

  /** Returns whole milliseconds below `maxMs`, or 0 if there is no time to spare. */
  #randomDelay(maxMs: number): number {
    return maxMs > 0 ? this.#options.random.below(maxMs) : 0;
  }

  /**
   * Restores the counters of a node that may lack the writes since a time of its clock. Accounts
   * that have learned nothing since then are left out: the node has their units, and perhaps later
   * refunds by other instances, which a restore would undo.
   */
  restoreSince(node: string, since: number): void {
    void this.recoverAgain(node);
    const participation = this.#recoveries.get(node);
    assert(participation !== undefined, 'an instance takes part from the moment that it joins');
    participation.phase = 'restoring';

    // A node without any mark of this process has none of its charges to correct.
    if (since === 0) this.#options.onLoss(node);
    else this.#awaitingCorrections.add(node);
    void this.#restoreAll(node, since);
  }

  /**
   * Leaves a mark on a node when the instance starts. If the mark is missing after an outage, the
   * data was lost. An instance that starts while a large fleet restores the node takes part.
   */
  async introduce(node: string): Promise<void> {
    // A new Redis looks like a loss, and only instances that knew the node can prolong that.
    const recovery = await this.#ask(node, RECOVERY_MS, this.hasPending(node));
    if (recovery !== undefined && isLongLoss(recovery)) void this.recover(node);
  }

  /**
   * Starts the recovery on a node that has lost all its data, but no other recovery. Resolves with
   * whether the node is recovering from such a loss. The instance does not take part yet.
   */
  async startRecoveryIfEmpty(node: string): Promise<boolean> {
    const recovery = await this.#ask(node, recoveryMs(this.#options.fleetSize()), false);
    return recovery?.isLoss === true && recovery.leftMs > 0;
  }

  /**
   * Starts or joins the recovery of a node. A node that does not reply has no recovery.
   *
   * A node that rejects calls is asked until it serves them: it accepts connections while it loads
   * its data, and in a cluster for two seconds before it serves its slots. An instance that gave up
   * would send its next check to the empty node, and believe the reply.
   */
  async #join(node: string, participation: Participation): Promise<Recovery> {
    const { clock, random, checkRollback, fleetSize } = this.#options;
    const instances = fleetSize();
    let attemptsLeft = isLargeFleet(instances) ? JOIN_ATTEMPTS : 1;

    do {
      await checkRollback(node);
      try {
        return await this.#request(node, recoveryMs(instances), this.hasPending(node));
      } catch (error) {
        if (isRejection(error)) {
          participation.pause = 'rejected';
          await sleep(clock, retryPauseMs(MAX_JOIN_PAUSE_MS, instances, random));
        } else {
          attemptsLeft -= 1;
          if (attemptsLeft === 0) break;
          await sleep(clock, this.#randomDelay(MAX_JOIN_PAUSE_MS));
        }
      }
    } while (!this.#isClosed && this.#recoveries.get(node) === participation);
    return NO_RECOVERY;
  }

  /** Resolves with undefined if the node fails or is late. */
  #ask(node: string, durationMs: number, hasPending: boolean): Promise<Recovery | undefined> {
    return this.#request(node, durationMs, hasPending).catch(() => undefined);
  }

  /** @throws StoreError if the node fails or is late */
  #request(node: string, durationMs: number, hasPending: boolean): Promise<Recovery> {
    const reply = this.#options.store.joinRecovery({ node, durationMs, hasPending });
    return replyInTime(this.#options, reply);
  }

  /** Returns whether the node lacks units or counters that this instance knows. */
  hasPending(node: string): boolean {
    const { accounts, store } = this.#options;
    for (const [slot, pending] of accounts.pending) {
      if (store.nodeOf(slot) !== node) continue;
      if (pending.values().some((account) => this.#needsRepair(account))) return true;
    }
    return false;
  }

  /**
   * Charges what was allowed without the store, and restores lost counters. All calls during a
   * transfer share the next transfer.
   */
  send(): Promise<void> {
    this.#nextTransfer ??= this.#currentTransfer.then(() => {
      this.#nextTransfer = undefined;
      this.#currentTransfer = this.#transfer();
      return this.#currentTransfer;
    });
    return this.#nextTransfer;
  }

  #participationIn(slot: number): Participation | undefined {
    if (this.#recoveries.size === 0) return undefined;
    const node = this.#options.store.nodeOf(slot);
    return node === undefined ? undefined : this.#recoveries.get(node);
  }

  #needsRepair(account: Account): boolean {
    return account.isLost || this.#options.accounts.unsentOf(account) > 0;
  }

  /** Returns whether the node of the slot is available, and it is the turn of this instance. */
  #isOpen(slot: number): boolean {
    if (!this.#options.isUsable(slot)) return false;
    return this.#isClosed || this.#participationIn(slot)?.pause === undefined;
  }

  /**
   * Returns whether an account must be sent now. While a large fleet restores, accounts that only
   * have units to charge would be sent every second without any effect.
   */
  #isDue(account: Account): boolean {
    const onlyRestores = !this.#isClosed && this.isRefilling(account.slot);
    if (onlyRestores) return account.isLost;
    return this.#needsRepair(account) || this.#needsOwnReply(account);
  }

  /**
   * Returns whether units of the account have timed out, and only a reply about this very counter
   * can show that the outage is over.
   */
  #needsOwnReply({ fallback }: Account): boolean {
    return this.#options.store.slotsFailSeparately === true && fallback?.unansweredAt !== undefined;
  }

  /**
   * Restores the counters of a node that were used since a time, without waiting for their next
   * request. Clients may send that request to an instance that does not know the counter.
   */
  async #restoreAll(node: string, since: number): Promise<void> {
    const { accounts, clock, store } = this.#options;
    for (const part of chunks(accounts.values(), MARKS_PER_TURN)) {
      for (const account of part) {
        const isOnNode = store.nodeOf(account.slot) === node;
        const knowsMore = account.state !== undefined && account.learnedAt >= since;
        if (isOnNode && knowsMore) accounts.markLost(account);
      }
      void this.send();
      await endOfTurn(clock);
    }
  }

  async #transfer(): Promise<void> {
    const { accounts, clock } = this.#options;
    if (!accounts.pending.keys().some((slot) => this.#isOpen(slot))) return;

    const readyNodes = [...this.#awaitingCorrections].filter((node) => this.#canSendTo(node));
    if (readyNodes.length > 0) {
      for (const node of readyNodes) this.#awaitingCorrections.delete(node);
      // The node may or may not have the charge that a correction refers to. The accounts contain
      // the corrections, so a restore that follows them has the right result in both cases.
      await this.#options.sendCorrections();
    }

    for (const batches of chunks(this.#batches(), BATCHES_PER_TURN)) {
      const received = await Promise.all(batches.map((batch) => this.#sendBatch(batch)));
      if (received.includes(false)) return;
      if (batches.length === BATCHES_PER_TURN) await endOfTurn(clock);
    }
  }

  /** Returns whether the node is available, and has pending accounts. */
  #canSendTo(node: string): boolean {
    const { accounts, store } = this.#options;
    const slots = accounts.pending.keys();
    return slots.some((slot) => store.nodeOf(slot) === node && this.#isOpen(slot));
  }

  #awaitsCorrections(slot: number): boolean {
    const node = this.#options.store.nodeOf(slot);
    return node !== undefined && this.#awaitingCorrections.has(node);
  }

  *#batches(): Generator<Batch> {
    for (const [slot, pending] of this.#options.accounts.pending) {
      if (!this.#isOpen(slot) || this.#awaitsCorrections(slot)) continue;
      for (const accounts of chunks(pending, ACCOUNTS_PER_BATCH)) yield { slot, accounts };
    }
  }

  /** Resolves with whether the store has received the batch. */
  async #sendBatch(batch: Batch): Promise<boolean> {
    const phase = this.#participationIn(batch.slot)?.phase;

    const unsent = batch.accounts.filter((account) => this.#isDue(account));
    if (unsent.length > 0) {
      const charges = this.#isClosed || phase !== 'restoring';
      const isReceived = await this.#restore(unsent, charges);
      if (!isReceived) return false;
    }

    if (phase === undefined) this.#finish(batch);
    return true;
  }

  /** Ends the fallback of the accounts that the store has completely. */
  #finish(batch: Batch): void {
    // Until the recovery ends, the instance still decides by its fallback counters.
    if (this.isRecovering(batch.slot)) return;
    for (const account of batch.accounts) {
      if (this.#needsRepair(account) || this.#isStillSilent(account)) continue;
      this.#options.accounts.markRepaired(account);
    }
  }

  /**
   * Returns whether the node has not replied since units of the account timed out. A fallback that
   * ended now would be followed by another in the same outage, with a new share.
   */
  #isStillSilent(account: Account): boolean {
    if (this.#needsOwnReply(account)) return true;

    const { fallback, slot } = account;
    const unansweredAt = fallback?.unansweredAt;
    return unansweredAt !== undefined && !this.#options.hasRepliedSince(slot, unansweredAt);
  }

  /** Resolves with whether the store has received the counters, and their units if `charges`. */
  async #restore(accounts: readonly Account[], charges: boolean): Promise<boolean> {
    const { store, accounts: allAccounts } = this.#options;
    const restores = accounts.map((account) => allAccounts.startRestore(account, charges));
    let hasTimedOut = false;
    // These handlers also run after the timeout.
    const done = store.restore(restores.map(({ request }) => request)).then(
      ({ at, counters }) => {
        for (const [index, restore] of restores.entries()) {
          const counter = counters[index];
          assert(counter !== undefined, 'a store replies for each counter');
          restore.confirm(counter, at);
        }
      },
      (error: unknown) => {
        // Units that the store may have charged count as sent, so that none is charged twice.
        const mayBeCharged = isTimeout(error) || error instanceof MalformedReplyError;
        if (!mayBeCharged && (!hasTimedOut || wasNotExecuted(error))) {
          for (const restore of restores) restore.putBack();
        }
        throw error;
      },
    );

    try {
      await replyInTime(this.#options, done);
      return true;
    } catch (error) {
      hasTimedOut = isTimeout(error);
      if (!(error instanceof SlotMovingError) || accounts.length === 1) return false;
      const retries = accounts.map((account) => this.#restore([account], charges));
      const received = await Promise.all(retries);
      return !received.includes(false);
    }
  }
}

function isLong({ leftMs, durationMs }: Recovery): boolean {
  return leftMs > 0 && durationMs > RECOVERY_MS;
}

function isLongLoss(recovery: Recovery): boolean {
  return recovery.isLoss && isLong(recovery);
}

function endOfTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.endOfTurn(resolve));
}

/** Reads the items lazily, so that it also yields items that are added between two chunks. */
function* chunks<T>(items: Iterable<T>, size: number): Generator<readonly T[]> {
  let chunk: T[] = [];
  for (const item of items) {
    chunk.push(item);
    if (chunk.length < size) continue;
    yield chunk;
    chunk = [];
  }
  if (chunk.length > 0) yield chunk;
}
