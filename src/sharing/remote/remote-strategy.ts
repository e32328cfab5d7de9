/** The strategy for counters that are kept outside this process: in Redis, or by leaders. */
import assert from 'node:assert/strict';
import type { Timer } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import type { Random } from '../../core/random.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { SharingName } from '../../core/types.ts';
import type { CounterMemory } from '../counter-map.ts';
import type { Check, CounterView, Decision, Reservation, Strategy } from '../strategy.ts';
import { decideWithoutCounters, NOT_COUNTED, UNAVAILABLE } from '../strategy.ts';
import { Accounts } from './accounts.ts';
import type {
  CheckGroup,
  CounterReset,
  GroupReply,
  LeaseRequest,
  LossDetector,
  LossVerdict,
} from './counter-store.ts';
import { firstNumberOn, PROBE_NUMBERS } from './counter-store.ts';
import { Permits } from './permits.ts';
import { isLargeFleet, reconnectedWithinMs, retryPauseMs } from './recovery-timing.ts';
import { Repair } from './repair.ts';
import { SettleQueue } from './settle-queue.ts';
import type { TimedStore } from './store-errors.ts';
import { isTimeout, replyInTime } from './store-errors.ts';
import type { RequestGroup } from './store-node.ts';
import { StoreNode } from './store-node.ts';
import { UncertainCharges } from './uncertain-charges.ts';

/** The settings and dependencies of {@link RemoteStrategy}. */
export interface RemoteStrategyOptions extends TimedStore {
  readonly sharing: SharingName;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  readonly random: Random;
  /** Name of this instance, unique among those that share counters. */
  readonly instance: string;
  /** Number of instances that share counters, including this one. */
  readonly liveInstances: () => number;
  /** The maximum number of counters of which this instance keeps an account. */
  readonly maxKeys?: number;
  readonly memory?: CounterMemory | undefined;
  /** Lets the other instances call {@link RemoteStrategy.checkForRollbacks}. */
  readonly reportRollback?: () => void;
}

/** The checks of a request that are in one slot, and their decisions. */
interface SlotReservation {
  readonly slot: number;
  readonly reservation: Reservation;
}

const DEFAULT_MAX_KEYS = 1_000_000;
const SWEEP_MS = 50;
/** Replaces the slot of checks that the store cannot decide yet. */
const RECOVERING = -1;
/** The states of a circuit breaker, starting with the worst. */
const CIRCUIT_STATES = ['open', 'half_open', 'closed'] as const;

const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'the gateway is shutting down');

/**
 * Counts exactly, in a `CounterStore`. Redis and leaders share this client, so that leases, permits
 * and failure policies are the same code for both stores.
 *
 * All checks of one turn of the event loop whose counters share a slot are sent as one batch, which
 * the node decides atomically by its own clock. Only a lone check is sent earlier. {@link Accounts}
 * decide without the store if they can, and while it is unavailable.
 *
 * A request with counters in several slots is charged in all slots at the same time, and refunded
 * if one slot denies it. This never exceeds a limit, but other requests may be denied until the
 * refund arrives.
 */
export class RemoteStrategy implements Strategy {
  readonly sharing: SharingName;
  readonly #options: RemoteStrategyOptions;
  /** The known nodes by name. Failovers and resharding add and remove nodes. */
  readonly #nodes = new Map<string, StoreNode>();
  readonly #uncertain: UncertainCharges;
  readonly #queue: SettleQueue;
  readonly #accounts: Accounts;
  readonly #permits: Permits;
  readonly #repair: Repair;
  readonly marks: LossDetector | undefined;
  /** Monotonic time of the last reconnect, by node. */
  readonly #reconnectedAt = new Map<string, number>();
  /** How far the wall clock is ahead of the monotonic clock. */
  readonly #wallAheadMs: number;
  // These errors are reused, because creating a stack trace takes longer than a decision.
  readonly #stillRecovering: StoreError;
  readonly #noNode: StoreError;
  #sweeper: Timer | undefined;
  #isFlushScheduled = false;
  #isClosed = false;

  constructor(options: RemoteStrategyOptions) {
    const { clock, store, timeoutMs, telemetry, random, liveInstances, instance } = options;
    this.#options = options;
    this.sharing = options.sharing;
    this.#wallAheadMs = clock.now() - clock.monotonic();
    this.#stillRecovering = new StoreError(
      'SLUICE_STORE_CONNECTION',
      `${store.section}: restoring counters after an outage`,
    );
    this.#noNode = new StoreError(
      'SLUICE_STORE_CONNECTION',
      `${store.section}: no known node serves the slot of this key`,
    );

    const isUsable = (slot: number): boolean => this.#isUsable(slot);
    const timeIn = (slot: number): number => this.#timeIn(slot);
    const fleetSize = (): number => this.#fleetSize();
    this.#uncertain = new UncertainCharges({ ...options, section: store.section });
    this.#queue = new SettleQueue({
      clock,
      store,
      timeoutMs,
      isUsable,
      isRecovering: (slot) => this.#repair.isRecovering(slot),
      uncertain: this.#uncertain,
    });
    const process = `${instance}.${random.hex(4)}`;
    this.#permits = new Permits({
      clock,
      queue: this.#queue,
      prefix: `${process}.`,
      liveInstances,
    });
    this.#accounts = new Accounts({
      clock,
      telemetry,
      timeoutMs,
      relapseMs: store.relapseMs ?? 0,
      liveInstances,
      maxKeys: options.maxKeys ?? DEFAULT_MAX_KEYS,
      memory: options.memory,
      queue: this.#queue,
      seed: random.below(2 ** 32),
      slotOf: (counter) => store.slotOf(counter),
      nodes: { isUsable, timeIn },
      refill: (check, request) => this.#refill(check, request),
    });
    this.#repair = new Repair({
      clock,
      store,
      timeoutMs,
      telemetry,
      accounts: this.#accounts,
      random,
      fleetSize,
      isUsable,
      hasRepliedSince: (slot, time) => {
        const node = this.#nodeOf(slot);
        return node !== undefined && node.repliedAt >= time;
      },
      timeIn,
      checkRollback: async (node) => void (await this.marks?.check(node)),
      sendCorrections: () => this.#queue.flush(),
      onLoss: (node) => this.#queue.forgetAll(node),
    });
    this.marks = store.watch?.({ ...options, process });
    this.marks?.onVerdict((node, verdict) => this.#onVerdict(node, verdict));

    store.onReconnect((node) => {
      this.#reconnectedAt.set(node, clock.monotonic());
      this.#permits.renewAll();
      void this.#repair.recoverAgain(node).then(() => this.#queue.resume());
    });
  }

  /** Finds and probes all nodes. Never rejects. */
  async start(): Promise<void> {
    const { store, clock } = this.#options;
    for (let probeNumber = 0; probeNumber < PROBE_NUMBERS; probeNumber++) {
      this.#nodeOf(store.slotOfProbe(probeNumber));
    }

    await Promise.all(Array.from(this.#nodes, ([name, node]) => this.#startNode(name, node)));
    this.#reportState();
    this.#sweeper = clock.every(SWEEP_MS, () => this.#accounts.sweep());
    this.marks?.start();
  }

  async #startNode(name: string, node: StoreNode): Promise<void> {
    // One late reply does not mean that the node is down: a new process is slow at first.
    const retry = (error: unknown): Promise<void> =>
      isTimeout(error) ? node.probe() : Promise.reject(error);
    try {
      await node.probe().catch(retry).catch(retry);
    } catch {
      node.assumeDown();
      return;
    }
    await Promise.all([this.#repair.introduce(name), this.marks?.check(name)]);
  }

  /** Waits for pending checks, and returns leased units. Each step takes at most one timeout. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#sweeper?.cancel();
    this.marks?.stop();
    const waitFor = (work: readonly Promise<void>[]): Promise<unknown> =>
      replyInTime(this.#options, Promise.all(work)).catch(() => {});

    await waitFor(Array.from(this.#nodes.values(), (node) => node.stop()));
    this.#accounts.close();
    this.#permits.close();
    await waitFor([this.#queue.close(), this.#repair.close()]);
    this.#queue.abandon();
  }

  /**
   * Decides from the accounts if possible, which is synchronous, and otherwise asks the store.
   * @param deadline the monotonic time by which the caller needs a decision, if that is earlier
   *   than one timeout from now
   */
  reserve(checks: readonly Check[], deadline?: number): Reservation | Promise<Reservation> {
    if (this.#isClosed) return decideWithoutCounters(checks, CLOSED);

    const known = this.#accounts.reserve(checks);
    if (known !== undefined) return known;

    const lease = this.#accounts.pendingLease(checks);
    if (lease !== undefined) return this.#reserveAfter(lease, checks);
    return this.#reserveInStore(checks, deadline);
  }

  /**
   * Waits for the lease of another request. If it does not suffice, both replies arrive within one
   * timeout.
   */
  async #reserveAfter(lease: Promise<void>, checks: readonly Check[]): Promise<Reservation> {
    const { clock, timeoutMs } = this.#options;
    const deadline = clock.monotonic() + timeoutMs;
    await lease;
    return this.#accounts.reserve(checks) ?? this.#reserveInStore(checks, deadline);
  }

  #reserveInStore(checks: readonly Check[], deadline?: number): Reservation | Promise<Reservation> {
    let commonSlot: number | undefined;
    for (const check of checks) {
      const slot = this.#slotOf(check);
      commonSlot ??= slot;
      if (slot !== commonSlot) return this.#reserveInSlots(checks, deadline);
    }
    assert(commonSlot !== undefined, 'the accounts allow a request without checks');
    return this.#reserveInSlot(commonSlot, checks, deadline);
  }

  /** Returns the slot of the counter, or {@link RECOVERING} if its node may lack charges. */
  #slotOf({ counter, policy, onFailure }: Check): number {
    const slot = this.#options.store.slotOf(counter);
    const isIncomplete =
      policy.algorithm === 'concurrency'
        ? this.#hasJustReconnected(slot)
        : this.#waitsForRecovery(slot, onFailure);
    return isIncomplete ? RECOVERING : slot;
  }

  /**
   * An incomplete counter is more accurate than `allow`. It is also better than `deny`, unless the
   * node is empty and a large fleet needs many seconds to restore it.
   */
  #waitsForRecovery(slot: number, onFailure: Check['onFailure']): boolean {
    if (onFailure === 'local') return this.#repair.isRecovering(slot);
    return onFailure === 'deny' && this.#repair.isRefilling(slot);
  }

  /** Returns how many instances return to a node after its outage. Leaders have no such herd. */
  #fleetSize(): number {
    return this.sharing === 'redis' ? this.#options.liveInstances() : 1;
  }

  /** Shortly after a reconnect, a node lacks the permits of instances that are still away. */
  #hasJustReconnected(slot: number): boolean {
    if (this.#reconnectedAt.size === 0) return false;
    const { clock, store } = this.#options;
    const node = store.nodeOf(slot);
    if (node === undefined) return false;

    const reconnectedAt = this.#reconnectedAt.get(node);
    if (reconnectedAt === undefined) return false;
    return clock.monotonic() - reconnectedAt < reconnectedWithinMs(this.#fleetSize());
  }

  #isUsable(slot: number): boolean {
    return this.#nodeOf(slot)?.state === 'closed' || this.#hasJustReconnected(slot);
  }

  /** Estimates the time of the slot's node. The wall clock stands in until its first reply. */
  #timeIn(slot: number): number {
    const nodeTime = this.#nodeOf(slot)?.time;
    return nodeTime ?? Math.floor(this.#options.clock.monotonic() + this.#wallAheadMs);
  }

  /** Asks for more leased units, by a check that costs nothing and that no request waits for. */
  #refill(check: Check, request: LeaseRequest): void {
    const refill: Check = { ...check, cost: 0, needs: undefined, shadow: true, onFailure: 'allow' };
    void this.#send(this.#slotOf(check), {
      checks: [refill],
      permits: undefined,
      leases: [request],
      deadline: undefined,
    });
  }

  #reserveInSlot(
    slot: number,
    checks: readonly Check[],
    deadline?: number,
  ): Reservation | Promise<Reservation> {
    const leases = this.#accounts.leaseRequests(checks);
    return this.#send(slot, { checks, permits: this.#permits.namesFor(checks), leases, deadline });
  }

  /** Adds a group, whose counters are all in `slot`, to the batch of this turn. */
  #send(slot: number, group: RequestGroup): Reservation | Promise<Reservation> {
    if (slot === RECOVERING) return this.#decideFallback(group.checks, this.#stillRecovering);
    const node = this.#nodeOf(slot);
    if (node === undefined) {
      this.#options.telemetry.storeError('connection');
      return this.#decideFallback(group.checks, this.#noNode);
    }

    if (!this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      // Corrections that wait for the end of this turn may concern the same counter. Fake timers of
      // tests would replace queueMicrotask.
      if (node.isLone && !this.#queue.isScheduled) void Promise.resolve().then(this.#flush);
      else this.#options.clock.endOfTurn(this.#flush);
    }
    return node.reserve(slot, group);
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    this.#options.store.together(() => {
      for (const node of this.#nodes.values()) node.flush();
    });
  };

  /** Reserves in all slots at the same time, and refunds all charges if one slot denies. */
  async #reserveInSlots(checks: readonly Check[], deadline?: number): Promise<Reservation> {
    const slots = checks.map((check) => this.#slotOf(check));
    const parts = await Promise.all(
      Array.from(new Set(slots), async (slot): Promise<SlotReservation> => {
        const checksInSlot = checks.filter((_, index) => slots[index] === slot);
        return { slot, reservation: await this.#reserveInSlot(slot, checksInSlot, deadline) };
      }),
    );

    const allowed = parts.every(({ reservation }) => reservation.allowed);
    // A denial by a counter is more accurate than a failure policy, whose decisions it replaces.
    const isDeniedByCounter = parts.some(
      ({ reservation }) => !reservation.allowed && reservation.failure === undefined,
    );
    const decisions: (Decision | undefined)[] = checks.map(() => undefined);
    let failure: unknown;
    for (const { slot, reservation } of parts) {
      const needsRefund = reservation.allowed && !allowed;
      const isReported = !isDeniedByCounter || reservation.failure === undefined;
      const decisionsInSlot = reservation.decisions.values();
      for (const [index, check] of checks.entries()) {
        if (slots[index] !== slot) continue;
        const decision = decisionsInSlot.next().value;
        if (needsRefund && decision?.allowed === true) this.settle(check, decision, 0);
        if (isReported) decisions[index] = decision;
      }
      failure ??= reservation.failure;
    }
    return { allowed, decisions, failure };
  }

  /** Records the reply to a group, and returns the reservation to use. */
  #onReply(
    { checks, permits }: RequestGroup,
    reply: GroupReply,
    sentAt: number,
    sentWall: number,
  ): Reservation {
    const reservation = this.#accounts.observe(checks, reply, sentAt, sentWall);
    const isCounterLost = reservation !== reply;
    if (isCounterLost) void this.#repair.send();
    if (permits === undefined || !reply.allowed) return reservation;

    for (const [i, check] of checks.entries()) {
      const permit = permits[i];
      if (permit === undefined || reply.decisions[i]?.allowed !== true) continue;
      if (reservation.allowed) this.#permits.keep(check, permit);
      else this.#permits.release(check, permit);
    }
    return reservation;
  }

  /** Decides by the `onFailure` of the checks, and releases the permits that may be granted. */
  #decideFallback(
    checks: readonly Check[],
    failure: StoreError,
    permits?: CheckGroup['permits'],
  ): Reservation {
    const isLate = isTimeout(failure);
    const decisions = checks.map((check, index): Decision => {
      const permit = permits?.[index];
      if (permit !== undefined) this.#permits.release(check, permit);

      if (check.onFailure === 'deny') return UNAVAILABLE;
      if (!('windowMs' in check.policy)) return this.#permits.decideFallback(check);
      if (check.onFailure === 'allow') return NOT_COUNTED.allow;
      return this.#accounts.decideFallback(check, check.policy, isLate);
    });

    const allowed = checks.every((check, i) => check.shadow || decisions[i]?.allowed === true);
    if (!allowed) {
      for (const [index, check] of checks.entries()) {
        const decision = decisions[index];
        if (decision?.allowed === true) this.settle(check, decision, 0);
      }
    }
    return { allowed, decisions, failure };
  }

  /** Releases the permit of a decision, or corrects its charge to `units`. Does not wait. */
  settle(check: Check, decision: Decision, units: number): void {
    if (decision.permit !== undefined) this.#permits.release(check, decision.permit);
    else this.#accounts.settle(check, decision, units);
  }

  /** Returns the denial that a check would get without asking the store, if there is one. */
  knownDenial(check: Check): Decision | undefined {
    return this.#accounts.knownDenial(check);
  }

  /**
   * Reads a counter in the store without charging it.
   * @throws StoreError if the store is unavailable
   */
  peek(check: Check): Promise<CounterView> {
    return this.#ask(() => this.#options.store.peek(check));
  }

  /**
   * Resets a counter in the store and on all instances. Resolves with whether it had units.
   * @throws StoreError if the store is unavailable
   */
  async reset(check: Check): Promise<boolean> {
    const { store } = this.#options;
    const { at, hadUnits } = await this.#ask(() => store.reset(check));
    const reset = { counter: check.counter, at };
    this.forget(reset);
    await this.#ask(() => store.announceReset(reset));
    return hadUnits;
  }

  /** Discards what was known about a counter before its reset. */
  forget(reset: CounterReset): void {
    this.#accounts.forget(reset);
    // Requests in flight still hold the permits of a counter that was reset.
    this.#permits.renew(reset.counter);
  }

  /**
   * Restores the counters after a node has lost them without an outage, as by `FLUSHALL`. The other
   * nodes continue to decide, unless they turn out to be empty as well.
   * @param lostNode the node that has lost data; by default, all nodes have
   */
  restore(lostNode?: string): void {
    const nodes = [...this.#nodes.keys()];
    const isLost = (node: string): boolean => lostNode === undefined || node === lostNode;
    this.#recover(...nodes.filter(isLost));
    for (const node of nodes) {
      if (!isLost(node)) void this.#recoverIfEmpty(node);
    }
  }

  async #recoverIfEmpty(node: string): Promise<void> {
    await this.marks?.check(node);
    if (await this.#repair.startRecoveryIfEmpty(node)) this.#recover(node);
  }

  /** Asks all nodes whether they have gone back in time, and restores their counters if so. */
  checkForRollbacks(): void {
    if (this.#isClosed) return;
    for (const node of this.#nodes.keys()) void this.marks?.check(node);
  }

  /**
   * Sends what the successor of a leader may not have: the units that were allowed without a
   * leader, and the permits in use.
   */
  resend(): void {
    this.#permits.renewAll();
    void this.#repair.send();
  }

  #onVerdict(node: string, verdict: LossVerdict): void {
    if (verdict.kind === 'unchanged' || this.#isClosed) return;

    if (verdict.kind === 'lost') this.#options.reportRollback?.();
    this.#permits.renewAll();
    this.#repair.restoreSince(node, verdict.since);
  }

  #recover(...nodes: readonly string[]): void {
    this.#permits.renewAll();
    for (const node of nodes) void this.#repair.recover(node).then(() => this.#queue.resume());
  }

  /** Runs an operation for an operator. It bypasses batches and circuit breakers. */
  async #ask<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw CLOSED;
    return replyInTime(this.#options, operation());
  }

  /** Returns the node that serves the slot, or undefined if none is known. */
  #nodeOf(slot: number): StoreNode | undefined {
    const name = this.#options.store.nodeOf(slot);
    if (name === undefined) return undefined;
    return this.#nodes.get(name) ?? this.#addNode(name);
  }

  #addNode(name: string): StoreNode {
    const node: StoreNode = new StoreNode(name, {
      ...this.#options,
      onReply: (group, reply, sentAt, sentWall) => this.#onReply(group, reply, sentAt, sentWall),
      decideFallback: (checks, error, permits) => this.#decideFallback(checks, error, permits),
      onLate: (checks, fallback, reply) => this.#accounts.observeLate(checks, fallback, reply),
      onUnanswered: (checks) => {
        // Every outage leaves a few single units in doubt. A reservation can be much of a quota.
        const charges = checks.filter(({ policy, cost }) => 'windowMs' in policy && cost > 1);
        this.#uncertain.report('no_reply', charges.length);
      },
      probeNumber: () => {
        const probeNumber = this.#probeNumberOn(name);
        if (probeNumber === undefined) this.#removeNode(name);
        return probeNumber;
      },
      jitter: (pauseMs) => {
        const instances = this.#fleetSize();
        if (!isLargeFleet(instances)) return pauseMs;
        return retryPauseMs(pauseMs, instances, this.#options.random);
      },
      onState: () => {
        this.#reportState();
        if (node.state === 'closed' && this.#repair.hasPending(name)) this.#recover(name);
      },
    });

    // After the start, a new node has probably replaced another node, in a failover or a rollout.
    const hasStarted = this.#sweeper !== undefined;
    if (hasStarted) this.#removeNodesWithoutSlots();
    this.#nodes.set(name, node);
    if (hasStarted) void this.marks?.check(name);
    this.#reportState();
    return node;
  }

  /** Finds a test counter on the node. Returns undefined if the node serves no slot. */
  #probeNumberOn(name: string): number | undefined {
    const { store } = this.#options;
    return firstNumberOn(name, (probeNumber) => store.nodeOf(store.slotOfProbe(probeNumber)));
  }

  #removeNodesWithoutSlots(): void {
    for (const name of this.#nodes.keys()) {
      if (this.#probeNumberOn(name) === undefined) this.#removeNode(name);
    }
  }

  #removeNode(name: string): void {
    const node = this.#nodes.get(name);
    this.#nodes.delete(name);
    node?.flush();
    void node?.stop();
    this.#reportState();
  }

  /** Reports the worst state of all nodes. Without a known node, the store is unreachable. */
  #reportState(): void {
    const states = new Set(Array.from(this.#nodes.values(), ({ state }) => state));
    const worst = CIRCUIT_STATES.find((state) => states.has(state));
    this.#options.telemetry.circuit(worst ?? 'open');
  }
}
