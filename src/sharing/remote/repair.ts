/** Brings the store up to date after an outage or a loss of data. */
import assert from 'node:assert/strict';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { sleep } from '../../core/clock.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { Account } from './account.ts';
import type { Accounts } from './accounts.ts';
import type { Recovery, RestoreReply, RestoreRequest } from './counter-store.ts';
import { NO_RECOVERY } from './counter-store.ts';
import type { TimedStore } from './store-errors.ts';
import { isTimeout, MalformedReplyError, replyInTime, SlotMovingError } from './store-errors.ts';

/** The settings and dependencies of {@link Repair}. */
export interface RepairOptions extends TimedStore {
  readonly telemetry: Telemetry;
  readonly accounts: Accounts;
  /** Returns whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
  /** Returns the estimated time of the node that serves the slot, in Unix milliseconds. */
  readonly timeIn: (slot: number) => number;
  /** Checks whether an operator has reset counters, and discards them from the accounts. */
  readonly checkResets: () => Promise<void>;
  /** Checks whether a node has gone back in time, and calls {@link Repair.restoreSince} if so. */
  readonly checkRollback: (node: string) => Promise<void>;
  /** Sends the corrections that are waiting for their node. */
  readonly sendCorrections: () => Promise<void>;
  /** Is called when a node has lost all charges of this process. */
  readonly onLoss: (node: string) => void;
}

/**
 * The time in which all instances reconnect after an outage: the maximum delay between two
 * attempts, plus half a second.
 */
export const RECOVERY_MS = 1_500;
/** The last part of a recovery, in which all instances are connected. */
const CHARGE_MS = 500;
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
 * of the others again.
 *
 * A missing counter reveals an eviction or a loss of data, and `RollbackWatch` reveals a node whose
 * counters are merely too old. Operators reset counters through the admin API, which announces the
 * reset, so that it is not undone.
 */
export class Repair {
  readonly #options: RepairOptions;
  readonly #timer: Timer;
  /** The recoveries in progress, by the name of their node. */
  readonly #recoveries = new Map<string, RecoveryPhase>();
  #currentTransfer = Promise.resolve();
  #nextTransfer: Promise<void> | undefined;
  /** The nodes that have gone back in time, and get their corrections before any restore. */
  readonly #awaitingCorrections = new Set<string>();

  constructor(options: RepairOptions) {
    this.#options = options;
    this.#timer = options.clock.every(SEND_INTERVAL_MS, () => void this.send());
  }

  /** Sends what the store does not have yet, and stops. */
  close(): Promise<void> {
    this.#timer.cancel();
    return this.send();
  }

  /** Returns whether the node of the slot may still lack units of other instances. */
  isRecovering(slot: number): boolean {
    return this.#recoveries.size > 0 && this.#phaseOf(slot) !== undefined;
  }

  /** Takes part in the recovery of a node that is available again, or has lost its data. */
  async recover(node: string): Promise<void> {
    if (this.#recoveries.has(node)) return;
    const { clock } = this.#options;
    this.#recoveries.set(node, 'charging');

    await this.#options.checkRollback(node);
    const { leftMs, isLoss } = await this.join(node);
    if (leftMs > 0) {
      if (isLoss) {
        this.#recoveries.set(node, 'restoring');
        // The owner drops its waiting corrections, because the restored counters contain them.
        this.#options.onLoss(node);
        void this.#restoreAll(node, Number.NEGATIVE_INFINITY);
      } else {
        void this.send();
      }
      await sleep(clock, Math.max(0, leftMs - CHARGE_MS));

      this.#recoveries.set(node, 'charging');
      void this.send();
      await sleep(clock, Math.min(leftMs, CHARGE_MS));
      await this.send();
    }

    this.#recoveries.delete(node);
    // More units may have been allowed during the last transfer.
    await this.send();
  }

  /**
   * Restores the counters of a node that may lack the writes since a time of its clock. Accounts
   * that have learned nothing since then are left out: the node has their units, and perhaps later
   * refunds by other instances, which a restore would undo.
   */
  restoreSince(node: string, since: number): void {
    void this.recover(node);
    this.#recoveries.set(node, 'restoring');
    // A node without any mark of this process has none of its charges to correct.
    if (since === 0) this.#options.onLoss(node);
    else this.#awaitingCorrections.add(node);
    void this.#restoreAll(node, since);
  }

  /** Starts or joins the recovery of a node. A node that does not reply has no recovery. */
  join(node: string): Promise<Recovery> {
    const request = { node, durationMs: RECOVERY_MS, hasPending: this.hasPending(node) };
    const reply = this.#options.store.joinRecovery(request);
    return replyInTime(this.#options, reply).catch(() => NO_RECOVERY);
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

  #phaseOf(slot: number): RecoveryPhase | undefined {
    const node = this.#options.store.nodeOf(slot);
    return node === undefined ? undefined : this.#recoveries.get(node);
  }

  #needsRepair(account: Account): boolean {
    return account.isLost || this.#options.accounts.unsentOf(account) > 0;
  }

  /**
   * Restores the counters of a node that were used since a time, without waiting for their next
   * request. Clients may send that request to an instance that does not know the counter.
   */
  async #restoreAll(node: string, since: number): Promise<void> {
    const { accounts, clock, store } = this.#options;
    for (const part of chunks(accounts.values(), MARKS_PER_TURN)) {
      for (const account of part) {
        accounts.refresh(account);
        const isOnNode = store.nodeOf(account.slot) === node;
        const knowsMore = account.state !== undefined && account.learnedAt >= since;
        if (isOnNode && knowsMore) accounts.markLost(account);
      }
      void this.send();
      await endOfTurn(clock);
    }
  }

  async #transfer(): Promise<void> {
    const { accounts, clock, isUsable, checkResets } = this.#options;
    if (!accounts.pending.keys().some(isUsable)) return;
    await checkResets();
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
    const { accounts, store, isUsable } = this.#options;
    return accounts.pending.keys().some((slot) => store.nodeOf(slot) === node && isUsable(slot));
  }

  #awaitsCorrections(slot: number): boolean {
    const node = this.#options.store.nodeOf(slot);
    return node !== undefined && this.#awaitingCorrections.has(node);
  }

  *#batches(): Generator<Batch> {
    for (const [slot, pending] of this.#options.accounts.pending) {
      if (!this.#options.isUsable(slot) || this.#awaitsCorrections(slot)) continue;
      for (const accounts of chunks(pending, ACCOUNTS_PER_BATCH)) yield { slot, accounts };
    }
  }

  /** Resolves with whether the store has received the batch. */
  async #sendBatch(batch: Batch): Promise<boolean> {
    const { accounts } = this.#options;
    const phase = this.#phaseOf(batch.slot);
    for (const account of batch.accounts) accounts.refresh(account);

    const unsent = batch.accounts.filter((account) => this.#needsRepair(account));
    if (unsent.length > 0) {
      const isReceived = await this.#restore(unsent, phase !== 'restoring');
      if (!isReceived) return false;
    }

    // Until the recovery ends, the instance still decides by its fallback counters.
    if (phase !== undefined) return true;
    for (const account of batch.accounts) {
      if (this.#needsRepair(account)) continue;
      account.fallback = undefined;
      accounts.markRepaired(account);
    }
    return true;
  }

  /** Resolves with whether the store has received the counters, and their units if `charges`. */
  async #restore(accounts: readonly Account[], charges: boolean): Promise<boolean> {
    const requests = accounts.map((account) => this.#requestFor(account, charges));
    const sentBefore = accounts.map(({ fallback }) => fallback?.sent);
    // From now on, the store has these units, unless the operation fails.
    for (const { fallback } of accounts) {
      if (charges && fallback !== undefined) fallback.sent = fallback.state;
    }

    let reply: RestoreReply;
    try {
      reply = await replyInTime(this.#options, this.#options.store.restore(requests));
    } catch (error) {
      // Units that the store may have charged count as sent, so that none is charged twice.
      if (isTimeout(error) || error instanceof MalformedReplyError) return false;
      for (const [index, { fallback }] of accounts.entries()) {
        if (fallback !== undefined) fallback.sent = sentBefore[index];
      }

      if (!(error instanceof SlotMovingError) || accounts.length === 1) return false;
      const retries = accounts.map((account) => this.#restore([account], charges));
      const received = await Promise.all(retries);
      return !received.includes(false);
    }

    this.#restored(accounts, reply);
    return true;
  }

  #requestFor(account: Account, charges: boolean): RestoreRequest {
    const { accounts, timeIn } = this.#options;
    const { counter, policy, state, slot } = account;
    const units = charges ? accounts.unsentOf(account) : 0;
    // Unless the counter is known to be lost, only a missing counter is restored.
    const expected = account.isLost ? state : undefined;
    const { remaining } = algorithmOf(policy).decide(policy, expected, 0, timeIn(slot));
    return { counter, policy, state, maxRemaining: remaining, units };
  }

  #restored(accounts: readonly Account[], { at, counters }: RestoreReply): void {
    for (const [index, account] of accounts.entries()) {
      const counter = counters[index];
      assert(counter !== undefined, 'a store replies for each counter');
      const { remaining, resetMs } = counter;
      const { policy, state } = account;

      account.state = algorithmOf(policy).observe(policy, state, remaining, resetMs, at, false);
      account.learnedAt = at;
      if (account.isLost) this.#options.telemetry.counterRestored();
      account.isLost = false;
    }
  }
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
