/** Sends checks to one node of a store, in batches, with a deadline and a circuit breaker. */
import assert from 'node:assert/strict';
import { Deadlines } from '../../core/clock.ts';
import { reasonOf, StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog, OutageLog } from '../../core/logger.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { Check, Reservation } from '../strategy.ts';
import type { CircuitState } from './circuit-breaker.ts';
import { CircuitBreaker } from './circuit-breaker.ts';
import type { CheckGroup, GroupReply } from './counter-store.ts';
import type { TimedStore } from './store-errors.ts';
import {
  isUnanswered,
  kindOf,
  RedirectedError,
  replyInTime,
  SlotMovingError,
  timeoutError,
} from './store-errors.ts';

/** The checks of one request that go to one slot, with what only this instance needs to know. */
export interface RequestGroup extends CheckGroup {
  readonly checks: readonly Check[];
  /** The monotonic time by which the request needs a decision, if earlier than the timeout. */
  readonly deadline: number | undefined;
}

/** The settings and dependencies of {@link StoreNode}. */
export interface StoreNodeOptions extends TimedStore {
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  /**
   * Records the reply to a group, and returns the reservation to use. The group was sent at
   * `sentAt` by the monotonic clock, and at `sentWall` by the wall clock.
   */
  readonly onReply: (
    group: RequestGroup,
    reply: GroupReply,
    sentAt: number,
    sentWall: number,
  ) => Reservation;
  /** Decides without the node, which may have granted the `permits`. */
  readonly decideFallback: (
    checks: readonly Check[],
    error: StoreError,
    permits?: CheckGroup['permits'],
  ) => Reservation;
  /** Is called if the node replies after the request has got the `fallback` decision. */
  readonly onLate: (checks: readonly Check[], fallback: Reservation, reply: GroupReply) => void;
  /** Is called if it will never be known whether the node has charged the checks. */
  readonly onUnanswered: (checks: readonly Check[]) => void;
  /** Returns the number of a test counter on this node, or undefined if it serves no slot. */
  readonly probeNumber: () => number | undefined;
  /** Varies the pause before a probe, in milliseconds. */
  readonly jitter?: (pauseMs: number) => number;
  /** Is called when the state of the circuit breaker has changed. */
  readonly onState: () => void;
}

/** A batch blocks its node; Redis needs about 6 µs for each check. */
const MAX_CHECKS_PER_BATCH = 256;
/** The maximum number of groups that wait for one node. Further checks fail immediately. */
const MAX_WAITING = 20_000;
const FAILURES_TO_OPEN = 3;
const PROBE_PAUSE_MS = 100;
const PROBE_PAUSE_MAX_MS = 1_000;

/** A group that is waiting for its decision. */
interface WaitingGroup {
  readonly group: RequestGroup;
  readonly resolve: (reservation: Reservation) => void;
  readonly reject: (error: unknown) => void;
  /** What was decided without the node, after a failure or a timeout. */
  fallback?: Reservation;
}

/**
 * One node of a store, as this instance sees it. It collects the checks of one turn of the event
 * loop, and sends one batch for each slot. Every group gets exactly one decision: from the node, or
 * from `decideFallback` if the node fails, is late, is overloaded or has an open circuit breaker.
 *
 * Each node has its own circuit breaker, because nodes fail independently of each other.
 */
export class StoreNode {
  readonly #options: StoreNodeOptions;
  readonly #errors: ErrorLog;
  readonly #circuit: CircuitBreaker;
  readonly #deadlines: Deadlines;
  // These errors are reused, because creating a stack trace takes longer than a decision.
  readonly #circuitOpen: StoreError;
  readonly #overloaded: StoreError;
  /** The groups of this turn of the event loop, by slot. */
  #turn = new Map<number, WaitingGroup[]>();
  /** The number of groups without a decision, whether they were sent or not. */
  #waitingCount = 0;
  #groupsInLastBatch = 0;
  /** After {@link stop}, this resolves when no group is waiting anymore. */
  #stopped: PromiseWithResolvers<void> | undefined;
  #lastFailure = '';
  /** How far the clock of the node is ahead of the monotonic clock of this instance. */
  #aheadMs: number | undefined;
  #repliedAt = Number.NEGATIVE_INFINITY;

  /** @param name the name of the node in logs */
  constructor(name: string, options: StoreNodeOptions) {
    const { clock, logger, onState } = options;
    const { section } = options.store;
    this.#options = options;
    this.#errors = new ErrorLog(clock, logger);
    this.#deadlines = new Deadlines(clock);
    this.#circuitOpen = new StoreError(
      'SLUICE_STORE_CIRCUIT_OPEN',
      `${section}: circuit breaker open`,
    );
    this.#overloaded = new StoreError(
      'SLUICE_STORE_OVERLOADED',
      `${section}: more than ${MAX_WAITING} checks pending`,
    );

    const log = new OutageLog({
      clock,
      logger,
      fields: { node: name },
      failing: `${section}: circuit breaker open, applying onFailure`,
      working: `${section}: circuit breaker closed`,
    });
    this.#circuit = new CircuitBreaker({
      clock,
      failures: FAILURES_TO_OPEN,
      pauseMs: PROBE_PAUSE_MS,
      maxPauseMs: PROBE_PAUSE_MAX_MS,
      jitter: (pauseMs) => options.jitter?.(pauseMs) ?? pauseMs,
      probe: () => this.probe(),
      onState: (state) => {
        onState();
        if (state === 'open') log.failed(this.#lastFailure);
        if (state === 'closed') log.works();
      },
    });
  }

  /** The state of the circuit breaker. Checks are only sent while it is closed. */
  get state(): CircuitState {
    return this.#circuit.state;
  }

  /** The monotonic time of the last reply to a check or a probe. */
  get repliedAt(): number {
    return this.#repliedAt;
  }

  /** The estimated time of the node in whole milliseconds, or undefined before its first reply. */
  get time(): number | undefined {
    if (this.#aheadMs === undefined) return undefined;
    return Math.floor(this.#options.clock.monotonic() + this.#aheadMs);
  }

  /**
   * Whether no other check is likely to follow in this turn, so that waiting for the end of the
   * turn would only cost time.
   */
  get isLone(): boolean {
    return this.#waitingCount === 0 && this.#groupsInLastBatch === 1;
  }

  /**
   * Adds a group, whose counters are all in `slot`, to the batch of this turn. The caller sends the
   * batch with {@link flush}. Returns synchronously if the node cannot be asked.
   */
  reserve(slot: number, group: RequestGroup): Reservation | Promise<Reservation> {
    const { telemetry, decideFallback } = this.#options;
    if (this.#circuit.state !== 'closed') {
      telemetry.storeError('circuit_open');
      return decideFallback(group.checks, this.#circuitOpen);
    }
    if (this.#waitingCount >= MAX_WAITING) {
      telemetry.storeError('overloaded');
      return decideFallback(group.checks, this.#overloaded);
    }

    this.#waitingCount += 1;
    return new Promise((resolve, reject) => {
      const batch = this.#turn.get(slot);
      if (batch === undefined) this.#turn.set(slot, [{ group, resolve, reject }]);
      else batch.push({ group, resolve, reject });
    });
  }

  /** Sends the groups that {@link reserve} has collected. */
  flush(): void {
    if (this.#turn.size === 0) return;
    const turn = this.#turn;
    this.#turn = new Map();
    for (const groupsOfSlot of turn.values()) this.#sendInBatches(groupsOfSlot);
  }

  /** A group is never split between two batches, because its checks are decided atomically. */
  #sendInBatches(groups: readonly WaitingGroup[]): void {
    let start = 0;
    let end = 0;
    let checks = 0;
    for (const { group } of groups) {
      end += 1;
      checks += group.checks.length;
      if (checks < MAX_CHECKS_PER_BATCH && end < groups.length) continue;

      const isAll = end - start === groups.length;
      void this.#send(isAll ? groups : groups.slice(start, end));
      start = end;
      checks = 0;
    }
  }

  /** @param deadline the monotonic time at which the checks fail, even in a second attempt */
  async #send(batch: readonly WaitingGroup[], deadline = this.#deadlineOf(batch)): Promise<void> {
    const { clock, store } = this.#options;
    this.#groupsInLastBatch = batch.length;
    const sentAt = clock.monotonic();
    const sentWall = clock.now();
    const onTimeout = (): void => this.#failed(batch, timeoutError(store.section), deadline);
    this.#deadlines.add(onTimeout, deadline);

    let replies: readonly GroupReply[];
    try {
      replies = await store.check(batch.map(({ group }) => group));
    } catch (error) {
      this.#errors.reportIfBug(store.section, error);
      const isInTime = this.#deadlines.remove(onTimeout);
      if (isInTime) this.#failed(batch, asStoreError(error), deadline);

      // The fallback decisions of checks that have timed out assume that the node has charged them.
      if (!isInTime || isUnanswered(error)) {
        this.#options.onUnanswered(batch.flatMap(({ group }) => group.checks));
      }
      return;
    }

    this.#repliedAt = clock.monotonic();
    const isInTime = this.#deadlines.remove(onTimeout);
    if (isInTime) this.#replied(batch, replies, sentAt, sentWall);
    else this.#repliedLate(batch, replies);
  }

  /** Returns the earliest deadline of the groups. */
  #deadlineOf(batch: readonly WaitingGroup[]): number {
    let deadline = this.#options.clock.monotonic() + this.#options.timeoutMs;
    for (const { group } of batch) {
      if (group.deadline !== undefined && group.deadline < deadline) deadline = group.deadline;
    }
    return deadline;
  }

  #replied(
    batch: readonly WaitingGroup[],
    replies: readonly GroupReply[],
    sentAt: number,
    sentWall: number,
  ): void {
    const { clock, telemetry, onReply } = this.#options;
    this.#ended(batch.length);
    this.#circuit.succeeded();

    const now = clock.monotonic();
    telemetry.storeRoundtrip((now - sentAt) / 1_000, countChecks(batch));
    const firstDecision = replies[0]?.decisions[0];
    if (firstDecision !== undefined) this.#aheadMs = firstDecision.at - now;

    let index = 0;
    for (const { group, resolve } of batch) {
      const reply = replies[index];
      index += 1;
      assert(reply !== undefined, 'a store replies to each group');
      try {
        resolve(onReply(group, reply, sentAt, sentWall));
      } catch (failure) {
        // The node has decided, even if a bug prevents recording it. The other requests of the
        // batch also need a decision.
        resolve({ ...reply, failure });
      }
    }
  }

  #repliedLate(batch: readonly WaitingGroup[], replies: readonly GroupReply[]): void {
    for (const [index, { group, fallback }] of batch.entries()) {
      const reply = replies[index];
      if (fallback === undefined || reply === undefined) continue;
      this.#options.onLate(group.checks, fallback, reply);
    }
  }

  #failed(batch: readonly WaitingGroup[], error: StoreError, deadline: number): void {
    if (error instanceof SlotMovingError) {
      // Nothing was charged, so the groups of each counter can be sent again separately.
      const byCounters = Map.groupBy(batch, ({ group }) => countersOf(group));
      if (byCounters.size > 1) {
        for (const part of byCounters.values()) void this.#send(part, deadline);
        return;
      }
    }

    this.#ended(batch.length);
    this.#lastFailure = error.message;
    // The node to which the batch was redirected has its own circuit breaker.
    if (!(error instanceof RedirectedError)) this.#circuit.failed();
    this.#options.telemetry.storeError(kindOf(error));

    for (const waiting of batch) {
      const { checks, permits } = waiting.group;
      try {
        waiting.fallback = this.#options.decideFallback(checks, error, permits);
        waiting.resolve(waiting.fallback);
      } catch (bug) {
        waiting.reject(bug);
      }
    }
  }

  #ended(groupCount: number): void {
    this.#waitingCount -= groupCount;
    if (this.#waitingCount === 0) this.#stopped?.resolve();
  }

  /**
   * Charges a test counter. A harmless read would not do: a node that replies may still reject
   * writes, for example if it is a replica or out of memory.
   * @throws StoreError if the node cannot count
   */
  async probe(): Promise<void> {
    const probeNumber = this.#options.probeNumber();
    if (probeNumber === undefined) return;

    try {
      await replyInTime(this.#options, this.#options.store.probe(probeNumber));
      this.#repliedAt = this.#options.clock.monotonic();
    } catch (error) {
      // A node that redirects has replied.
      if (error instanceof RedirectedError) return;
      this.#lastFailure = reasonOf(error);
      throw error;
    }
  }

  /** Opens the circuit breaker until a probe succeeds. */
  assumeDown(): void {
    for (let i = 0; i < FAILURES_TO_OPEN; i++) this.#circuit.failed();
  }

  /** Stops probing, and resolves when all waiting groups have a decision. */
  async stop(): Promise<void> {
    this.#circuit.stop();
    this.#stopped = Promise.withResolvers();
    if (this.#waitingCount > 0) await this.#stopped.promise;
  }
}

function countChecks(batch: readonly WaitingGroup[]): number {
  let count = 0;
  for (const { group } of batch) count += group.checks.length;
  return count;
}

function countersOf(group: RequestGroup): string {
  return group.checks.map(({ counter }) => counter).join(' ');
}

function asStoreError(error: unknown): StoreError {
  if (error instanceof StoreError) return error;
  return new StoreError('SLUICE_STORE_REPLY', reasonOf(error), { cause: error });
}
