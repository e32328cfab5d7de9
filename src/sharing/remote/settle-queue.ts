import type { Policy } from '../../algorithms/algorithm.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import { PolicyTable } from '../redis/check-batch.ts';
import type { LuaScript, ScriptRunner } from '../redis/lua-script.ts';
import { SlotMovingError } from '../redis/redis-errors.ts';
import type { RedisKeys } from '../redis/redis-keys.ts';
import { runInTime } from './store-node.ts';

/** A counter with the policy of its charges. */
interface Counter {
  readonly counter: string;
  readonly policy: Policy;
}

type Operation =
  | (Counter & { readonly name: 'refund' | 'charge'; readonly units: number; readonly at: number })
  | (Counter & { readonly name: 'release' | 'renew'; readonly permit: string });

export interface SettleQueueOptions {
  readonly clock: Clock;
  readonly runner: ScriptRunner;
  /** `settle.lua` */
  readonly script: LuaScript;
  readonly keys: RedisKeys;
  readonly timeoutMs: number;
  /** Whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
}

const RETRY_MS = 200;
/**
 * Maximum number of pending operations. The oldest are dropped; their units and permits remain in
 * use until they expire.
 */
const MAX_WAITING = 20_000;
const MAX_PER_CALL = 256;

/**
 * Corrects charges in Redis, and releases and renews permits. Sends the operations of one turn of
 * the event loop in batches, separately from checks, and no request waits for them. Operations wait
 * while their node is unavailable. A refund is sent at most once, because a second one would return
 * units that were never charged.
 */
export class SettleQueue {
  readonly #options: SettleQueueOptions;
  readonly #retryTimer: Timer;
  #waiting: Operation[] = [];
  /** Whether operations are sent at the end of this turn. */
  isScheduled = false;

  constructor(options: SettleQueueOptions) {
    this.#options = options;
    this.#retryTimer = options.clock.every(RETRY_MS, () => {
      if (this.#waiting.length > 0 && !this.isScheduled) void this.#sendAll();
    });
  }

  /** Refunds units that were charged at `at` by the clock of Redis. */
  refund({ counter, policy }: Counter, units: number, at: number): void {
    this.#add({ name: 'refund', counter, policy, units, at });
  }

  /** Charges more units for a request of `at`, even above the limit. */
  charge({ counter, policy }: Counter, units: number, at: number): void {
    this.#add({ name: 'charge', counter, policy, units, at });
  }

  release({ counter, policy }: Counter, permit: string): void {
    this.#add({ name: 'release', counter, policy, permit });
  }

  /** Renews a permit, or registers it again if Redis has lost it. */
  renew({ counter, policy }: Counter, permit: string): void {
    this.#add({ name: 'renew', counter, policy, permit });
  }

  /**
   * Drops corrections of charges that Redis no longer has.
   * @param counter default: all
   */
  forget(counter?: string): void {
    this.#waiting = this.#waiting.filter(
      (each) =>
        each.name === 'release' ||
        each.name === 'renew' ||
        (counter !== undefined && each.counter !== counter),
    );
  }

  /** Sends all pending operations and stops. */
  async close(): Promise<void> {
    this.#retryTimer.cancel();
    await this.#sendAll();
  }

  #add(operation: Operation): void {
    if (this.#waiting.length >= MAX_WAITING) this.#waiting.splice(0, MAX_WAITING / 10);
    this.#waiting.push(operation);
    if (this.isScheduled) return;
    this.isScheduled = true;
    this.#options.clock.endOfTurn(() => {
      this.isScheduled = false;
      void this.#sendAll();
    });
  }

  async #sendAll(): Promise<void> {
    const all = this.#waiting;
    this.#waiting = [];
    const { runner, isUsable } = this.#options;
    const slots = Map.groupBy(all, (operation) => runner.slotOf(this.#keyOf(operation)));
    const calls: Promise<void>[] = [];
    runner.together(() => {
      for (const [slot, operations] of slots) {
        if (!isUsable(slot)) {
          // Permits are renewed again when their node is available.
          this.#waiting.push(...operations.filter(({ name }) => name !== 'renew'));
          continue;
        }
        for (let from = 0; from < operations.length; from += MAX_PER_CALL) {
          calls.push(this.#send(operations.slice(from, from + MAX_PER_CALL)));
        }
      }
    });
    await Promise.all(calls);
  }

  async #send(operations: readonly Operation[]): Promise<void> {
    const policies = new PolicyTable();
    const args: (string | number)[] = [];
    for (const each of operations) {
      if ('units' in each)
        args.push(
          each.name === 'refund' ? 'g' : 'u',
          policies.indexOf(each.policy),
          each.units,
          each.at,
        );
      else if (each.name === 'release') args.push('r', each.permit);
      else args.push('n', policies.indexOf(each.policy), each.permit);
    }
    const keys = operations.map((operation) => this.#keyOf(operation));
    try {
      await runInTime(this.#options, this.#options.script, keys, policies.arguments.concat(args));
    } catch (error) {
      // Nothing was executed, because the keys are split between two nodes. Calls with a single key
      // succeed.
      if (error instanceof SlotMovingError) {
        const byKey = [...Map.groupBy(operations, (operation) => this.#keyOf(operation)).values()];
        if (byKey.length > 1)
          return void (await Promise.all(byKey.map((each) => this.#send(each))));
      }
      // After a timeout, Redis may still charge the units. Does not report the error, because
      // checks do so.
      const isLate = error instanceof StoreError && error.code === 'SLUICE_STORE_TIMEOUT';
      const kept = operations.filter(
        ({ name }) => name === 'release' || (name === 'charge' && !isLate),
      );
      this.#waiting = kept.concat(this.#waiting).slice(-MAX_WAITING);
    }
  }

  #keyOf({ counter }: Operation): string {
    return this.#options.keys.counters + counter;
  }
}
