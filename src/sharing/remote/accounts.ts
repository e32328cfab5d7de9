/** Decides without the store where possible, by what this instance knows about each counter. */
import assert from 'node:assert/strict';
import type { CounterDecision, WindowedPolicy, WindowedState } from '../../algorithms/algorithm.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock } from '../../core/clock.ts';
import { hash } from '../../core/hash.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { CounterMemory } from '../counter-map.ts';
import { CounterMap } from '../counter-map.ts';
import type { Check, Decision, Reservation } from '../strategy.ts';
import { needsOf } from '../strategy.ts';
import type { Fallback, Reset } from './account.ts';
import { ACCOUNT_BYTES, Account } from './account.ts';
import type { CheckReply, GroupReply, LeaseRequest } from './counter-store.ts';
import { NO_LEASE_REQUESTED } from './counter-store.ts';
import { denialAfter, repeatDenial } from './denial.ts';
import { EndedFallbacks } from './ended-fallbacks.ts';
import { Lease, leaseBucketOf } from './lease.ts';
import type { SettleQueue } from './settle-queue.ts';

/** The settings and dependencies of {@link Accounts}. */
export interface AccountsOptions {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** The maximum duration of a check. */
  readonly timeoutMs: number;
  /** A fallback that begins within this time after another continues with the same share. */
  readonly relapseMs: number;
  readonly maxKeys: number;
  readonly memory: CounterMemory | undefined;
  readonly queue: SettleQueue;
  readonly liveInstances: () => number;
  /** A random number, different on each instance. */
  readonly seed: number;
  readonly slotOf: (counter: string) => number;
  /** Whether the node of the slot is available. */
  readonly isUsable: (slot: number) => boolean;
  /** The estimated time of the node that serves the slot. */
  readonly timeIn: (slot: number) => number;
  /** Is called when a reply shows that the store has lost a counter. */
  readonly onLost: () => void;
  /** Requests units for the lease of a busy counter. */
  readonly refill: (check: Check, request: LeaseRequest) => void;
}

/**
 * A request waits for the lease of another request for at most this part of the timeout, and has
 * the rest for a check of its own. Without waiting, a busy key at its limit would need twice as
 * many calls, and a stalled instance would send a flood of checks when it resumes.
 */
const LEASE_WAIT_SHARE = 0.25;
/** The number of accounts that one sweep examines for expiry. */
const SWEEP_STEPS = 1_000;
/** The number of different values of {@link hash}. */
const HASH_RANGE = 2 ** 32;
const MAX_LEASES = 10_000;

/**
 * The accounts of an instance. They decide without the store if they can: from leased units, from a
 * denial that was just received, and by their last known state while the store is unavailable.
 */
export class Accounts {
  readonly #options: AccountsOptions;
  readonly #clock: Clock;
  readonly #accounts: CounterMap<Account>;
  /** The accounts that have a lease. They are never evicted. */
  readonly #leased = new Set<Account>();
  /** The accounts with unsent units or a lost counter, by slot. */
  readonly #pending = new Map<number, Set<Account>>();
  readonly #endedFallbacks: EndedFallbacks;
  /**
   * Decisions on checks that the store may have charged without replying in time, with the units to
   * refund if it has.
   */
  readonly #late = new WeakMap<Decision, number>();

  constructor(options: AccountsOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#endedFallbacks = new EndedFallbacks(options.clock, options.relapseMs);
    const onGone = (account: Account): void => {
      this.#removePending(account);
      this.#endedFallbacks.delete(account);
      this.#leased.delete(account);
    };
    this.#accounts = new CounterMap(options.maxKeys, () => {}, onGone, options.memory);
  }

  /** The accounts that `Repair` has to send to the store, by slot. */
  get pending(): ReadonlyMap<number, ReadonlySet<Account>> {
    return this.#pending;
  }

  /** Returns all accounts. */
  values(): Iterable<Account> {
    return this.#accounts.values();
  }

  /**
   * Decides in memory if leases cover all checks, or if a denial is known. Returns undefined if the
   * store must decide.
   */
  reserve(checks: readonly Check[]): Reservation | undefined {
    const now = this.#clock.monotonic();
    let isCovered = true;
    let denials: (Decision | undefined)[] | undefined;
    for (let i = 0; i < checks.length; i++) {
      const check = checkAt(checks, i);
      const account = this.#accounts.get(check.counter);
      // Leases and denials only hold for the policy under which the store has decided.
      const isKnown = account?.policy === check.policy;
      if (isKnown && this.#covers(account.lease, check, now)) continue;
      if (isKnown && needsUnitsOf(account.lease, check)) this.#returnLease(account, account.lease);

      const decision = isKnown ? repeatDenial(account.denial, needsOf(check), now) : undefined;
      if (decision === undefined) {
        isCovered = false;
        continue;
      }

      account?.lease?.count(check.cost, now);
      denials ??= new Array<Decision | undefined>(checks.length).fill(undefined);
      denials[i] = decision;
      if (!check.shadow) return { allowed: false, decisions: denials };
    }

    if (!isCovered) return undefined;
    return {
      allowed: true,
      decisions: checks.map((check, i) => denials?.[i] ?? this.#useLease(check, now)),
    };
  }

  /** Returns the denial that a check would get from memory, if there is one. */
  knownDenial(check: Check): Decision | undefined {
    const account = this.#accounts.get(check.counter);
    const now = this.#clock.monotonic();
    if (account?.policy !== check.policy) return undefined;

    const { lease, denial } = account;
    if (this.#covers(lease, check, now) || needsUnitsOf(lease, check)) return undefined;
    return repeatDenial(denial, needsOf(check), now);
  }

  #covers(lease: Lease | undefined, check: Check, now: number): boolean {
    return (
      lease !== undefined &&
      lease.units >= Math.max(needsOf(check), check.cost) &&
      lease.isUsable(now, this.#clock.now())
    );
  }

  /** Returns leased units for the next check. The store receives them before that check. */
  #returnLease(account: Account, lease: Lease): void {
    this.#endLease(account, lease);
    account.denial = undefined;
  }

  #useLease(check: Check, now: number): Decision | undefined {
    const account = this.#accounts.get(check.counter);
    if (account?.lease === undefined) return undefined;
    const { lease, slot } = account;

    lease.units -= check.cost;
    lease.count(check.cost, now);
    this.#options.telemetry.leased(check.limit, check.cost);
    if (lease.units <= lease.refillAt) {
      const request = this.#requestLease(check, lease, slot, now);
      if (request !== undefined) this.#options.refill(check, request);
    }

    const remaining = lease.remaining + lease.units;
    const resetMs = Math.max(1, Math.ceil(lease.resetAt - now));
    const at = lease.chargedAt;
    return {
      allowed: true,
      remaining,
      retryAfterMs: 0,
      resetMs,
      at,
      by: undefined,
      permit: undefined,
    };
  }

  /** Returns the units to lease with each check, or undefined if no check allows leases. */
  leaseRequests(checks: readonly Check[]): readonly (LeaseRequest | undefined)[] | undefined {
    if (!checks.some(({ lease }) => lease)) return undefined;
    const now = this.#clock.monotonic();
    return checks.map((check) => {
      const account = check.lease ? this.#accounts.get(check.counter) : undefined;
      if (account?.lease === undefined) return undefined;
      account.lease.count(check.cost, now);
      return this.#requestLease(check, account.lease, account.slot, now);
    });
  }

  #requestLease(
    { policy, cost }: Check,
    lease: Lease,
    slot: number,
    now: number,
  ): LeaseRequest | undefined {
    if (!('windowMs' in policy)) return undefined;
    const request = lease.request(
      policy,
      cost,
      now,
      this.#options.timeIn(slot),
      this.#instanceCount(),
    );
    if (request !== undefined) this.#awaitReply(lease);
    return request;
  }

  #awaitReply(lease: Lease): void {
    if (lease.reply !== undefined) return;
    lease.reply = Promise.withResolvers();
    const { reply } = lease;
    this.#clock.after(this.#options.timeoutMs * LEASE_WAIT_SHARE, () => {
      if (lease.reply === reply) lease.replied();
    });
  }

  /**
   * Returns a promise for more leased units, which will probably cover the checks, too. Returns
   * undefined if no such units are on their way.
   */
  pendingLease(checks: readonly Check[]): Promise<void> | undefined {
    let reply: Promise<void> | undefined;
    for (const check of checks) {
      if (!check.lease) return undefined;
      const account = this.#accounts.get(check.counter);
      if (account?.lease === undefined) continue;

      const { lease, slot } = account;
      if (lease.reply === undefined) this.#leaseNext(check, lease, slot);
      reply ??= lease.reply?.promise;
    }
    return reply;
  }

  /** Shortly before the end of a bucket, lets requests wait for units of the next bucket. */
  #leaseNext(check: Check, lease: Lease, slot: number): void {
    const beginsIn = lease.nextBucketIn(
      check.policy,
      this.#clock.monotonic(),
      this.#options.timeIn(slot),
    );
    if (beginsIn === 0) return;
    this.#awaitReply(lease);
    this.#clock.after(beginsIn, () => {
      const request = this.#requestLease(check, lease, slot, this.#clock.monotonic());
      if (request === undefined) lease.replied();
      else this.#options.refill(check, request);
    });
  }

  /**
   * Records the replies to the checks of one request, and returns the reservation to use. It
   * differs from the replies if the store has lost a counter. The checks were sent at `sentAt` by
   * the monotonic clock, and at `sentWall` by the wall clock.
   */
  observe(
    checks: readonly Check[],
    replies: GroupReply,
    sentAt: number,
    sentWall: number,
  ): Reservation {
    let corrected: (Decision | undefined)[] | undefined;
    for (let i = 0; i < checks.length; i++) {
      const check = checkAt(checks, i);
      const reply = replyAt(replies, i);
      // If another check has denied the request, the reply describes a charge that did not happen.
      if (!('windowMs' in check.policy) || (reply.allowed && !replies.allowed)) continue;
      const expected = this.#observe(check, check.policy, reply, sentAt, sentWall);
      if (expected === undefined) continue;
      corrected ??= [...replies.decisions];
      corrected[i] = expected;
    }
    return corrected === undefined ? replies : this.#correct(checks, replies, corrected);
  }

  /** Replaces decisions on lost counters, and refunds what the store should not have charged. */
  #correct(
    checks: readonly Check[],
    replies: GroupReply,
    decisions: readonly (Decision | undefined)[],
  ): Reservation {
    const allowed = checks.every((check, i) => check.shadow || decisions[i]?.allowed !== false);
    if (!replies.allowed) return { allowed, decisions };

    for (const [i, check] of checks.entries()) {
      const reply = replyAt(replies, i);
      if (!reply.allowed) continue;
      // The store has charged a check that it should have denied, but the account has not.
      if (decisions[i]?.allowed === false) this.#options.queue.refund(check, check.cost, reply.at);
      else if (!allowed) this.settle(check, reply, 0);
    }
    return { allowed, decisions };
  }

  /** Records one reply. Returns a better decision if the reply shows that the counter was lost. */
  #observe(
    check: Check,
    policy: WindowedPolicy,
    reply: CheckReply,
    sentAt: number,
    sentWall: number,
  ): Decision | undefined {
    const { counter, cost } = check;
    const needs = needsOf(check);
    const now = this.#clock.monotonic();
    const known = this.#accounts.get(counter);
    const wasResetSince = known !== undefined && known.reset.at >= sentAt;
    if (wasResetSince) return undefined;

    let state: WindowedState | undefined;
    // A reload may have changed the capacity, so only replies for the same policy can be compared.
    if (reply.allowed && known?.state !== undefined && known.policy === policy) {
      const algorithm = algorithmOf(policy);
      const expected = algorithm.decide(policy, known.state, cost, reply.at, undefined, needs);
      const lacksUnits = !expected.allowed || reply.remaining > expected.remaining;
      if (!lacksUnits) state = withUnitsOfOthers(policy, expected, reply);
      else if (reply.isNew || known.isLost) return this.#observeLoss(known, reply, expected);
    }
    state ??= stateSeenIn(policy, known?.state, reply, cost);

    const account = known ?? this.#add(counter, policy);
    this.#updateState(account, policy, state, reply, now);
    if (!reply.allowed) account.denial = denialAfter(account.denial, reply, needs, sentAt, now);
    else if (account.denial !== undefined && needs >= account.denial.needs) {
      account.denial = undefined;
    }
    if (check.lease) this.#lease(account, check, reply, sentAt, sentWall, now);
    return undefined;
  }

  /** Starts the repair of a lost counter, and returns what the store should have decided. */
  #observeLoss(
    account: Account,
    { leased, at }: CheckReply,
    expected: CounterDecision<WindowedState>,
  ): Decision {
    if (expected.allowed) account.state = expected.next;
    account.learnedAt = at;
    if (leased > 0) this.#options.queue.refund(account, leased, at);
    this.markLost(account);
    this.#options.onLost();

    const { allowed, remaining, retryAfterMs, resetMs } = expected;
    return { allowed, remaining, retryAfterMs, resetMs, at, by: undefined, permit: undefined };
  }

  /** Keeps the state after a check, with the units that the reply has leased. */
  #updateState(
    account: Account,
    policy: WindowedPolicy,
    afterCheck: WindowedState,
    { leased, at }: CheckReply,
    now: number,
  ): void {
    const algorithm = algorithmOf(policy);
    const state =
      leased > 0 ? algorithm.decide(policy, afterCheck, leased, at, at).next : afterCheck;
    // The next period of a calendar does not contain the leased units.
    if (account.policy !== policy && account.lease !== undefined) {
      this.#endLease(account, account.lease);
    }

    account.policy = policy;
    account.state = state;
    account.learnedAt = at;
    account.isLost = false;

    const storeAheadMs = at - now;
    account.keepUntil(algorithm.expiresAt(policy, state) - storeAheadMs);
    const bytes = ACCOUNT_BYTES + (algorithm.extraBytes?.(state) ?? 0);
    if (bytes > account.bytes) this.#accounts.resize(account.counter, bytes);
  }

  /** Adds leased units, and observes the demand for the counter. */
  #lease(
    account: Account,
    check: Check,
    reply: CheckReply,
    sentAt: number,
    sentWall: number,
    now: number,
  ): void {
    const { policy } = account;
    if (account.lease === undefined) {
      if (leaseBucketOf(policy) === 0 || this.#leased.size >= MAX_LEASES) return;
      account.lease = new Lease(check.limit);
      account.lease.count(check.cost, now);
      account.pinned = true;
      this.#leased.add(account);
    }

    const { lease } = account;
    if (reply.leased === NO_LEASE_REQUESTED) return;
    lease.askedUntil = 0;
    if (reply.leased > 0) this.#addUnits(account, lease, reply, sentAt, sentWall, now);
    // The store has none left: ask again only when the leased units are used up.
    else lease.refillAt = -1;
    lease.replied();
  }

  #addUnits(
    account: Account,
    lease: Lease,
    reply: CheckReply,
    sentAt: number,
    sentWall: number,
    now: number,
  ): void {
    const { policy } = account;
    this.#options.telemetry.leaseUnits(lease.limit, 'acquired', reply.leased);
    if (lease.units > 0 && !isSameBucket(policy, lease.chargedAt, reply.at))
      this.#endLease(account, lease);
    lease.remaining = reply.remaining - reply.leased;
    lease.resetAt = now + reply.resetMs;
    lease.add(reply.leased, policy, reply.at, sentAt, sentWall);
  }

  /** Returns unused units to the store. */
  #endLease(account: Account, lease: Lease): void {
    const { units, chargedAt } = lease;
    lease.units = 0;
    if (units === 0) return;
    const { policy } = account;
    // Units of a fixed window expire when it ends; a sliding window still counts them, and a
    // calendar has longer windows.
    const isExpired =
      algorithmOf(policy).resetsAtOnce &&
      leaseBucketOf(policy) === policy.windowMs &&
      !isSameBucket(policy, chargedAt, this.#options.timeIn(account.slot));
    this.#options.telemetry.leaseUnits(lease.limit, isExpired ? 'expired' : 'returned', units);
    if (!isExpired) this.#refund(account, units, chargedAt);
  }

  /** Returns the units of leases that have ended, and removes expired accounts. */
  sweep(): void {
    const now = this.#clock.monotonic();
    const wall = this.#clock.now();
    for (const account of this.#leased) {
      const { lease } = account;
      if (lease !== undefined) {
        if (lease.isUsable(now, wall)) continue;
        this.#endLease(account, lease);
        if (!lease.isIdle(now)) continue;
      }

      account.lease = undefined;
      account.pinned = false;
      this.#leased.delete(account);
    }
    this.#accounts.dropExpired(now, SWEEP_STEPS);
    this.#endedFallbacks.dropExpired(SWEEP_STEPS);
  }

  /** Returns all leased units. */
  close(): void {
    for (const account of this.#leased)
      if (account.lease !== undefined) this.#endLease(account, account.lease);
  }

  /**
   * Decides while the store is unavailable, with `onFailure: local`.
   * @param isLate whether the store has probably charged the check, but not replied in time
   */
  decideFallback(check: Check, policy: WindowedPolicy, isLate: boolean): Decision {
    const { counter, cost, needs } = check;
    const account = this.#accounts.get(counter) ?? this.#add(counter, policy);
    const algorithm = algorithmOf(policy);
    const now = this.#options.timeIn(account.slot);
    account.policy = policy;
    const fallback = this.#startFallback(account);

    const units = cost * fallback.instances;
    const needsOfAll = needs === undefined ? Math.max(1, units) : needs * fallback.instances;
    let decision = algorithm.decide(policy, fallback.state, units, now, undefined, needsOfAll);
    // What is left cannot be divided evenly: as many instances as possible allow one more request.
    if (!decision.allowed && decision.remaining >= needsOf(check)) {
      const lot = hash(counter, this.#options.seed) / HASH_RANGE;
      if (lot * needsOfAll < decision.remaining)
        decision = algorithm.decide(policy, fallback.state, units, now, now);
    }

    const { allowed, remaining, retryAfterMs, resetMs, at } = decision;
    if (allowed) {
      fallback.state = decision.next;
      if (isLate) {
        fallback.sent = algorithm.decide(policy, fallback.sent, units, now, now).next;
        fallback.unansweredAt = this.#clock.monotonic();
        account.state = algorithm.decide(policy, account.state, cost, now, now).next;
        account.learnedAt = now;
      }
      this.#keepFallback(account, decision.next, now);
    }

    const ownDecision: Decision = {
      allowed,
      remaining: Math.floor(remaining / fallback.instances),
      retryAfterMs,
      resetMs,
      at,
      by: 'local',
      permit: undefined,
    };
    if (isLate) this.#late.set(ownDecision, 0);
    return ownDecision;
  }

  #startFallback(account: Account): Fallback {
    if (account.fallback === undefined) {
      const { policy } = account;
      const state = this.#firstStateOfFallback(account);
      this.#endedFallbacks.delete(account);
      const instances = Math.min(this.#instanceCount(), algorithmOf(policy).capacity(policy));
      account.fallback = { instances, state, sent: state, unansweredAt: undefined };
      // Repair removes the fallback after the outage, so it must also find one without units.
      this.#addPending(account);
    }
    return account.fallback;
  }

  /** Returns the last known state, or that of a recent fallback if that state has less room. */
  #firstStateOfFallback(account: Account): WindowedState | undefined {
    const { policy, state, slot } = account;
    const ended = this.#endedFallbacks.get(account);
    if (ended === undefined) return state;

    const now = this.#options.timeIn(slot);
    return usedIn(policy, ended.state, now) > usedIn(policy, state, now) ? ended.state : state;
  }

  #keepFallback(account: Account, state: WindowedState, now: number): void {
    const { policy } = account;
    const lifetimeMs = algorithmOf(policy).expiresAt(policy, state) - now;
    account.keepUntil(this.#clock.monotonic() + lifetimeMs);
  }

  /** Corrects the charge of an allowed decision from `check.cost` to `units`. */
  settle(check: Check, decision: Decision, units: number): void {
    const { cost, counter, policy } = check;
    const isCharged = decision.allowed && decision.remaining !== Number.POSITIVE_INFINITY;
    if (units === cost || !isCharged || !('windowMs' in policy)) return;

    // The account has expired if the response took longer than the window.
    const account = this.#accounts.get(counter) ?? this.#add(counter, policy);
    const now = this.#clock.monotonic();
    const storeTime = this.#options.timeIn(account.slot);
    if (decision.at <= account.reset.time) return;

    if (units < cost) {
      this.#giveBack(account, policy, cost - units, decision, now);
      return;
    }

    const more = units - cost;
    if (account.fallback !== undefined || !this.#options.isUsable(account.slot)) {
      this.#chargeFallback(account, more, decision.at);
      return;
    }
    const algorithm = algorithmOf(policy);
    account.state = algorithm.decide(policy, account.state, more, storeTime, decision.at).next;
    account.learnedAt = storeTime;
    account.keepUntil(now + algorithm.expiresAt(policy, account.state) - storeTime);
    this.#options.queue.charge(check, more, decision.at);
  }

  /** Returns unused units of a request to the fallback counter, to the lease, or to the store. */
  #giveBack(
    account: Account,
    policy: WindowedPolicy,
    units: number,
    decision: Decision,
    now: number,
  ): void {
    account.denial = undefined;
    this.#refundEndedFallback(account, units, decision);
    if (decision.by === 'local') {
      this.#refundFallback(account, units, decision);
      return;
    }

    const { lease } = account;
    // If nothing was left, the charge may be above the limit, and its refund frees no units.
    const fitsLease =
      decision.remaining > 0 &&
      lease?.hasRoom(units, now, this.#clock.now()) === true &&
      isSameBucket(policy, lease.chargedAt, decision.at);
    if (fitsLease) lease.units += units;
    else this.#refund(account, units, decision.at);
  }

  /** Keeps the unused part of a reservation from reducing the share in the next fallback. */
  #refundEndedFallback(account: Account, units: number, { by, at }: Decision): void {
    const ended = this.#endedFallbacks.get(account);
    if (ended === undefined) return;

    const { policy } = account;
    const charged = by === 'local' ? units * ended.instances : units;
    ended.state = algorithmOf(policy).refund(policy, ended.state, charged, at);
  }

  /** Charges units as soon as the store is available. */
  #chargeFallback(account: Account, units: number, at: number): void {
    const now = this.#options.timeIn(account.slot);
    const fallback = this.#startFallback(account);
    const { policy } = account;
    const unitsOfAll = units * fallback.instances;
    fallback.state = algorithmOf(policy).decide(policy, fallback.state, unitsOfAll, now, at).next;
    this.#keepFallback(account, fallback.state, now);
  }

  /**
   * Refunds units that were allowed without the store. Unsent units are taken from the fallback
   * counter. The store only gets a refund for units that it has certainly received.
   */
  #refundFallback(account: Account, units: number, decision: Decision): void {
    const { policy, fallback, slot } = account;
    const now = this.#options.timeIn(slot);
    if (fallback?.state !== undefined) {
      const unitsOfAll = units * fallback.instances;
      const state = algorithmOf(policy).refund(policy, fallback.state, unitsOfAll, decision.at);
      const wereUnsent = usedIn(policy, state, now) >= usedIn(policy, fallback.sent, now);
      if (wereUnsent) {
        fallback.state = state;
        return;
      }
    }

    const refundIfCharged = this.#late.get(decision);
    if (refundIfCharged === undefined) this.#refund(account, units, decision.at);
    else this.#late.set(decision, refundIfCharged + units);
  }

  /**
   * Records a reply after the deadline. Refunds what the store has charged for nothing. The units
   * of a check that has timed out are only refunded here, because nothing but its reply proves that
   * they were charged.
   */
  observeLate(checks: readonly Check[], fallback: Reservation, replies: GroupReply): void {
    if (!replies.allowed) return;
    for (const [i, check] of checks.entries()) {
      const { policy, cost } = check;
      const decision = fallback.decisions[i];
      const { allowed, at, leased } = replyAt(replies, i);
      if (!allowed || !('windowMs' in policy) || decision === undefined) continue;
      const account = this.#accounts.get(check.counter) ?? this.#add(check.counter, policy);
      if (at <= account.reset.time) continue;

      const unused = this.#late.get(decision) ?? 0;
      this.#late.delete(decision);
      if (unused > 0) this.#refund(account, unused, at);

      const unwanted = Math.max(0, leased) + (decision.allowed ? 0 : cost);
      if (unwanted > 0) this.#options.queue.refund(check, unwanted, at);
    }
  }

  /** Refunds units that the store has charged. */
  #refund(account: Account, units: number, at: number): void {
    const { policy, state, fallback, slot } = account;
    const algorithm = algorithmOf(policy);
    if (state !== undefined) account.state = algorithm.refund(policy, state, units, at);
    if (fallback?.state !== undefined && fallback.sent !== undefined) {
      const now = this.#options.timeIn(slot);
      const before = usedIn(policy, fallback.sent, now);
      fallback.sent = algorithm.refund(policy, fallback.sent, units, at);
      // The difference between `state` and `sent` must not change: it is still to be sent.
      const refunded = Math.round(before - usedIn(policy, fallback.sent, now));
      fallback.state = algorithm.refund(policy, fallback.state, refunded, at);
    }
    this.#options.queue.refund(account, units, at);
  }

  /** Returns the units that were allowed without the store, and that it does not have yet. */
  unsentOf({ policy, fallback, slot }: Account): number {
    if (fallback === undefined) return 0;
    const now = this.#options.timeIn(slot);
    const units = usedIn(policy, fallback.state, now) - usedIn(policy, fallback.sent, now);
    return Math.max(0, Math.round(units / fallback.instances));
  }

  /** Discards what is known about a counter that an operator has reset. */
  forget(counter: string): void {
    const account = this.#accounts.get(counter);
    if (account !== undefined) this.#reset(account, this.#clock.monotonic());
    this.#options.queue.forget(counter);
  }

  #reset(account: Account, at: number): void {
    const { lease } = account;
    if (lease !== undefined && lease.units > 0) {
      this.#options.telemetry.leaseUnits(lease.limit, 'expired', lease.units);
      lease.units = 0;
    }
    account.reset = this.#resetOf(account, at);
    account.state = undefined;
    account.denial = undefined;
    account.fallback = undefined;
    this.#endedFallbacks.delete(account);
    account.isLost = false;
  }

  #add(counter: string, policy: WindowedPolicy): Account {
    const account = new Account(counter, this.#options.slotOf(counter), policy);
    this.#accounts.add(counter, account);
    return account;
  }

  /**
   * The clock of the store counts whole milliseconds. The process may stop between both readings of
   * the clock. The time is then too late, which only loses refunds.
   */
  #resetOf({ slot }: Account, at: number): Reset {
    const elapsedMs = this.#clock.monotonic() - at;
    return { at, time: Math.ceil(this.#options.timeIn(slot) - elapsedMs) };
  }

  /** Notes that the store has lost the counter, so that `Repair` restores it. */
  markLost(account: Account): void {
    account.isLost = true;
    this.#addPending(account);
  }

  #addPending(account: Account): void {
    const accounts = this.#pending.get(account.slot);
    if (accounts === undefined) this.#pending.set(account.slot, new Set([account]));
    else accounts.add(account);
  }

  /** Notes that nothing has to be sent for the counter anymore, and ends its fallback. */
  markRepaired(account: Account): void {
    this.#endedFallbacks.add(account);
    account.fallback = undefined;
    this.#removePending(account);
  }

  #removePending(account: Account): void {
    const accounts = this.#pending.get(account.slot);
    if (accounts === undefined) return;
    accounts.delete(account);
    if (accounts.size === 0) this.#pending.delete(account.slot);
  }

  #instanceCount(): number {
    return Math.max(1, Math.floor(this.#options.liveInstances()) || 1);
  }
}

function checkAt(checks: readonly Check[], index: number): Check {
  const check = checks[index];
  assert(check !== undefined, 'the index is within the checks');
  return check;
}

function replyAt({ decisions }: GroupReply, index: number): CheckReply {
  const reply = decisions[index];
  assert(reply !== undefined, 'a store replies to each check');
  return reply;
}

/**
 * Whether a check that its lease does not cover may depend on the rest of that lease. These units
 * may be the last ones, and only the store can take all that is left in one atomic step.
 */
function needsUnitsOf(lease: Lease | undefined, { cost, needs }: Check): lease is Lease {
  return needs !== undefined && lease !== undefined && lease.units > 0 && needs < cost;
}

/** Adds what other instances have charged since the last reply. It avoids copying the state. */
function withUnitsOfOthers(
  policy: WindowedPolicy,
  expected: CounterDecision<WindowedState>,
  reply: CheckReply,
): WindowedState {
  const units = expected.remaining - reply.remaining;
  if (units === 0) return expected.next;
  return algorithmOf(policy).decide(policy, expected.next, units, reply.at).next;
}

/** Estimates the state of a counter from a reply that the last known state does not explain. */
function stateSeenIn(
  policy: WindowedPolicy,
  lastKnown: WindowedState | undefined,
  { allowed, remaining, resetMs, at }: CheckReply,
  cost: number,
): WindowedState {
  // A reply does not show how far a counter is above its limit. Forgetting a known excess would
  // make the state too low as soon as that excess is refunded.
  const algorithm = algorithmOf(policy);
  if (!allowed && remaining === 0 && lastKnown !== undefined) {
    if (algorithm.used(policy, lastKnown, at) > algorithm.capacity(policy)) return lastKnown;
  }

  const isCharged = allowed && cost > 0;
  return algorithm.observe(policy, lastKnown, remaining, resetMs, at, isCharged);
}

function usedIn(policy: WindowedPolicy, state: WindowedState | undefined, now: number): number {
  return state === undefined ? 0 : algorithmOf(policy).used(policy, state, now);
}

function isSameBucket(policy: WindowedPolicy, a: number, b: number): boolean {
  const length = leaseBucketOf(policy);
  return Math.floor(a / length) === Math.floor(b / length);
}
