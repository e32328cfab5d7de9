import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import { PolicyTable } from '../redis/check-batch.ts';
import type { LuaScript, ScriptRunner } from '../redis/lua-script.ts';
import { SlotMovingError } from '../redis/redis-errors.ts';
import type { RedisKeys } from '../redis/redis-keys.ts';
import type { Account, Accounts } from './accounts.ts';
import { runInTime } from './store-node.ts';

export interface RepairOptions {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  readonly timeoutMs: number;
  readonly scripts: { readonly restore: LuaScript; readonly recover: LuaScript };
  readonly accounts: Accounts;
  /** Whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
  /** The estimated time of the node that serves the slot. */
  readonly timeIn: (slot: number) => number;
  /** Checks whether an operator has reset counters, and discards them from the accounts. */
  readonly checkResets: () => Promise<void>;
  /** Redis has lost all counters of the node. */
  readonly onLoss: () => void;
}

/**
 * Time in which all instances reconnect after an outage: the maximum delay between two attempts,
 * plus half a second.
 */
export const RECOVERY_MS = 1_500;
/** The last part of a recovery, in which all instances are connected. */
const CHARGE_MS = 500;
const SEND_MS = 1_000;
/** Together, these block Redis for about 6 ms, and the event loop for less. */
const MAX_PER_CALL = 64;
const MAX_CALLS = 8;
const MARK_STEPS = 5_000;
/**
 * Number of keys that are tried to find one on a given node. With 100 nodes, the search fails with
 * a probability of 10^−17.
 */
export const KEY_NUMBERS = 4_000;

/**
 * Brings Redis up to date after an outage or a loss of data: charges the units that this instance
 * has allowed alone, and restores the counters that it knows.
 *
 * When a node is available again, the instances join a recovery, which the node times. Until it
 * ends, they continue to decide alone with `onFailure: local`, because none knows what the others
 * have allowed.
 */
export class Repair {
  readonly #options: RepairOptions;
  readonly #timer: Timer;
  /**
   * By node: whether it has lost its data. All instances then restore what they know before they
   * charge units.
   */
  readonly #recoveries = new Map<string, { isLoss: boolean }>();
  #sending = Promise.resolve();
  #next: Promise<void> | undefined;

  constructor(options: RepairOptions) {
    this.#options = options;
    this.#timer = options.clock.every(SEND_MS, () => void this.send());
  }

  /** Sends what Redis does not have yet, and stops. */
  close(): Promise<void> {
    this.#timer.cancel();
    return this.send();
  }

  isRecovering(slot: number): boolean {
    return (
      this.#recoveries.size > 0 && this.#recoveries.has(this.#options.runner.nodeOf(slot) ?? '')
    );
  }

  /** A node is available again, or has lost its data. */
  async recover(node: string): Promise<void> {
    if (this.#recoveries.has(node)) return;
    const recovery = { isLoss: false };
    this.#recoveries.set(node, recovery);
    const [leftMs, isLoss] = await this.join(node);
    const wait = (ms: number): Promise<void> =>
      new Promise((resolve) => void this.#options.clock.after(ms, resolve));
    if (leftMs > 0) {
      recovery.isLoss = isLoss === 1;
      if (isLoss === 1) void this.#restoreAll(node);
      else void this.send();
      await wait(Math.max(0, leftMs - CHARGE_MS));
      recovery.isLoss = false;
      void this.send();
      await wait(Math.min(leftMs, CHARGE_MS));
      await this.send();
    }
    this.#recoveries.delete(node);
    // What was allowed during the call.
    await this.send();
  }

  /**
   * Starts or joins the recovery of a node. See `recover.lua`, which leaves a key that reveals a
   * loss of data.
   */
  async join(node: string): Promise<readonly [leftMs: number, isLoss: number]> {
    const { runner, keys, scripts } = this.#options;
    const key = keyOn(runner, node, keys.recovery);
    if (key === undefined) return [0, 0];
    const args = [RECOVERY_MS, this.hasPending(node) ? 1 : 0];
    const reply = await runInTime(this.#options, scripts.recover, [key], args).catch(
      () => undefined,
    );
    return Array.isArray(reply) ? (reply as [number, number]) : [0, 0];
  }

  /** Whether the node does not have everything that this instance has allowed. */
  hasPending(node: string): boolean {
    const { accounts, runner } = this.#options;
    for (const [slot, pending] of accounts.pending) {
      if (runner.nodeOf(slot) !== node) continue;
      for (const account of pending)
        if (account.isLost || accounts.unsentOf(account) > 0) return true;
    }
    return false;
  }

  /**
   * Restores all counters of a node. Clients may send their next request to an instance that does
   * not know them.
   */
  async #restoreAll(node: string): Promise<void> {
    const { accounts, clock, runner, onLoss } = this.#options;
    // The restored counters contain these corrections.
    onLoss();
    for (const part of chunks(accounts.values(), MARK_STEPS)) {
      for (const account of part) {
        accounts.refresh(account);
        if (account.state !== undefined && runner.nodeOf(account.slot) === node)
          accounts.lost(account);
      }
      void this.send();
      await new Promise<void>((resolve) => clock.endOfTurn(resolve));
    }
  }

  /**
   * Charges what was allowed alone, and restores lost counters. Calls during a transfer share the
   * next one.
   */
  send(): Promise<void> {
    this.#next ??= this.#sending.then(() => {
      this.#next = undefined;
      this.#sending = this.#sendAll();
      return this.#sending;
    });
    return this.#next;
  }

  async #sendAll(): Promise<void> {
    const { accounts, clock, isUsable, checkResets } = this.#options;
    if (![...accounts.pending.keys()].some(isUsable)) return;
    await checkResets();
    for (const batches of chunks(this.#batches(), MAX_CALLS)) {
      const received = await Promise.all(batches.map((batch) => this.#sendBatch(batch)));
      if (received.includes(false)) return;
      if (batches.length === MAX_CALLS)
        await new Promise<void>((resolve) => clock.endOfTurn(resolve));
    }
  }

  *#batches(): Generator<readonly Account[]> {
    for (const [slot, pending] of this.#options.accounts.pending) {
      if (this.#options.isUsable(slot)) yield* chunks(pending, MAX_PER_CALL);
    }
  }

  /** @param all accounts of one slot. Returns false if Redis has not received them */
  async #sendBatch(all: readonly Account[]): Promise<boolean> {
    const { accounts, runner } = this.#options;
    const recovery = this.#recoveries.get(runner.nodeOf(all[0]?.slot ?? 0) ?? '');
    for (const account of all) accounts.refresh(account);
    const unsent = all.filter((account) => account.isLost || accounts.unsentOf(account) > 0);
    if (unsent.length > 0 && !(await this.#charge(unsent, recovery?.isLoss === true))) return false;
    // Until the recovery ends, the instance decides by what it has allowed.
    if (recovery !== undefined) return true;
    for (const account of all) {
      if (account.isLost || accounts.unsentOf(account) > 0) continue;
      account.alone = undefined;
      accounts.settled(account);
    }
    return true;
  }

  /**
   * Returns false if Redis has not received the units.
   * @param isLoss only restores the counters
   */
  async #charge(all: readonly Account[], isLoss: boolean): Promise<boolean> {
    const { keys, scripts, accounts, timeIn, telemetry } = this.#options;
    const policies = new PolicyTable();
    const before = all.map(({ alone }) => alone?.sent);
    const args = all.flatMap((account) => {
      const { policy, state, isLost, alone, slot } = account;
      const algorithm = algorithmOf(policy);
      const units = isLoss ? 0 : accounts.unsentOf(account);
      // From now on, Redis has these units, unless the call fails.
      if (alone !== undefined && !isLoss) alone.sent = alone.state;
      const { remaining } = algorithm.decide(policy, isLost ? state : undefined, 0, timeIn(slot));
      const numbers = state === undefined ? [] : algorithm.luaState(state);
      return [policies.indexOf(policy), units, remaining, numbers.length, ...numbers];
    });
    const names = all.map(({ counter }) => keys.counters + counter);
    let reply: unknown;
    try {
      reply = await runInTime(
        this.#options,
        scripts.restore,
        names,
        policies.arguments.concat(args),
      );
    } catch (error) {
      // After a timeout, Redis may still charge the units.
      if (error instanceof StoreError && error.code === 'SLUICE_STORE_TIMEOUT') return false;
      for (const [i, { alone }] of all.entries()) if (alone !== undefined) alone.sent = before[i];
      if (!(error instanceof SlotMovingError) || all.length === 1) return false;
      return (await Promise.all(all.map((account) => this.#charge([account], isLoss)))).every(
        Boolean,
      );
    }
    if (!Array.isArray(reply)) return false;
    const [at = 0, ...numbers] = reply as number[];
    for (const [i, account] of all.entries()) {
      const [remaining = 0, resetMs = 0] = numbers.slice(2 * i, 2 * i + 2);
      const { policy, state } = account;
      account.state = algorithmOf(policy).observe(policy, state, remaining, resetMs, at, false);
      if (account.isLost) telemetry.counterRestored();
      account.isLost = false;
    }
    return true;
  }
}

/**
 * The first key on the node, so that all instances use the same one. undefined: the node serves no
 * slot.
 */
export function keyOn(
  runner: ScriptRunner,
  node: string,
  keyOf: (n: number) => string,
): string | undefined {
  for (let n = 0; n < KEY_NUMBERS; n++) {
    const key = keyOf(n);
    if (runner.nodeOf(runner.slotOf(key)) === node) return key;
  }
  return undefined;
}

function* chunks<T>(all: Iterable<T>, size: number): Generator<readonly T[]> {
  let chunk: T[] = [];
  for (const each of all) {
    chunk.push(each);
    if (chunk.length < size) continue;
    yield chunk;
    chunk = [];
  }
  if (chunk.length > 0) yield chunk;
}
