import type { WindowedPolicy, WindowedState } from '../../algorithms/algorithm.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock } from '../../core/clock.ts';
import { hash } from '../../core/hash.ts';
import type { CounterEntry, CounterMemory } from '../counter-map.ts';
import { CounterMap } from '../counter-map.ts';
import type { Reply } from '../redis/check-batch.ts';
import type { Check, Decision, Reservation } from '../strategy.ts';
import type { LeaseRequest } from './lease.ts';
import { Lease, leaseBucketOf } from './lease.ts';
import type { SettleQueue } from './settle-queue.ts';
import type { StoreNodeOptions } from './store-node.ts';

/** Shared, because most counters are never reset. */
const NEVER: Reset = { at: Number.NEGATIVE_INFINITY, time: Number.NEGATIVE_INFINITY };

/**
 * All that this instance knows about one counter in Redis. Times are monotonic milliseconds, except
 * for those in states, which are by the clock of Redis.
 */
export class Account implements CounterEntry {
  expiresAt = 0;
  used = false;
  pinned = false;
  bytes = ACCOUNT_BYTES;
  readonly counter: string;
  readonly slot: number;
  /** The policy of the last reply. */
  policy: WindowedPolicy;
  /**
   * The counter after the last reply. Changes otherwise only with charges and refunds that Redis
   * probably has.
   */
  state: WindowedState | undefined = undefined;
  denial: Denial | undefined = undefined;
  lease: Lease | undefined = undefined;
  alone: Alone | undefined = undefined;
  /** Redis has lost the counter, and it is not restored yet. */
  isLost = false;
  reset = NEVER;

  constructor(counter: string, slot: number, policy: WindowedPolicy) {
    this.counter = counter;
    this.slot = slot;
    this.policy = policy;
  }

  keepUntil(time: number): void {
    if (time > this.expiresAt) this.expiresAt = time;
  }
}

/** An operator has reset the counter. Charges from before have no effect. */
interface Reset {
  /** When this instance learned it, on the monotonic clock. */
  readonly at: number;
  /**
   * The same by the clock of Redis. Estimated only once: after a slow reply, it would seem to
   * precede the charges.
   */
  readonly time: number;
}

/** The last denial by Redis, which also applies to higher costs. */
interface Denial {
  readonly cost: number;
  readonly remaining: number;
  /** For how long the denial is repeated. */
  readonly holdMs: number;
  /** When the denial expires. Measured from when the check was sent, so it is never too late. */
  readonly until: number;
  /**
   * When the client should retry. Measured from when the reply arrived, so it is never too early.
   */
  readonly retryAt: number;
  readonly resetAt: number;
}

/**
 * The counter as this instance imagines it while Redis is unavailable. Both are states, not sums,
 * so that their units expire at the right time.
 */
interface Alone {
  /**
   * Each unit is charged once for each of these, because the other instances probably allow as
   * much.
   */
  readonly instances: number;
  state: WindowedState | undefined;
  /** `state` when Redis had received all units. The difference is still to be sent. */
  sent: WindowedState | undefined;
}

export interface AccountsOptions
  extends Pick<StoreNodeOptions, 'clock' | 'telemetry' | 'timeoutMs'> {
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
  /** Redis has lost a counter. */
  readonly onLost: () => void;
  /** Requests units for the lease of a busy counter. */
  readonly refill: (check: Check, request: LeaseRequest) => void;
}

/**
 * A refund on another instance can make a denial wrong, so it is first repeated for this long.
 * After each further denial by Redis, the time doubles, up to the maximum.
 */
const FIRST_DENIAL_MS = 500;
const MAX_DENIAL_MS = 2_000;
/**
 * A request waits for the lease of another one for at most this part of the timeout. The rest is
 * for its own check.
 */
const MAX_WAIT = 0.25;
const SWEEP_STEPS = 1_000;
/** Heap size of an account without its key, as measured. */
const ACCOUNT_BYTES = 400;
const MAX_LEASES = 10_000;

/**
 * The accounts of an instance. They decide without Redis if they can: from leased units, from a
 * denial that was just received, and by their last known state while Redis is unavailable.
 */
export class Accounts {
  readonly #options: AccountsOptions;
  readonly #clock: Clock;
  readonly #accounts: CounterMap<Account>;
  readonly #leased = new Set<Account>();
  /** By slot: accounts that have units or a lost counter for Redis. */
  readonly #pending = new Map<number, Set<Account>>();
  /** When another instance has reset a counter without its name. */
  #resetAt = Number.NEGATIVE_INFINITY;
  /**
   * Decisions on checks that Redis may have charged without replying in time, with the units to
   * refund if it has.
   */
  readonly #late = new WeakMap<Decision, number>();

  constructor(options: AccountsOptions) {
    this.#options = options;
    this.#clock = options.clock;
    const onGone = (account: Account): void => {
      this.settled(account);
      this.#leased.delete(account);
    };
    this.#accounts = new CounterMap(options.maxKeys, () => {}, onGone, options.memory);
  }

  get pending(): ReadonlyMap<number, ReadonlySet<Account>> {
    return this.#pending;
  }

  values(): Iterable<Account> {
    return this.#accounts.values();
  }

  /**
   * Decides in memory if leases cover all checks, or if a denial is known. undefined: Redis must
   * decide.
   */
  reserve(checks: readonly Check[]): Reservation | undefined {
    const now = this.#clock.monotonic();
    let isCovered = true;
    let known: (Decision | undefined)[] | undefined;
    for (let i = 0; i < checks.length; i++) {
      const check = checks[i] as Check;
      const account = this.#find(check.counter);
      const isKnown = account?.policy === check.policy;
      if (isKnown && this.#covers(account.lease, check.cost, now)) continue;
      const decision = isKnown ? repeat(account.denial, check.cost, now) : undefined;
      if (decision === undefined) {
        isCovered = false;
        continue;
      }
      account?.lease?.count(check.cost, now);
      known ??= new Array<Decision | undefined>(checks.length).fill(undefined);
      known[i] = decision;
      if (!check.shadow) return { allowed: false, decisions: known };
    }
    if (!isCovered) return undefined;
    return {
      allowed: true,
      decisions: checks.map((check, i) => known?.[i] ?? this.#useLease(check, now)),
    };
  }

  /** The denial that a check would get from memory; undefined: none. */
  knownDenial({ counter, policy, cost }: Check): Decision | undefined {
    const account = this.#find(counter);
    const now = this.#clock.monotonic();
    if (account?.policy !== policy || this.#covers(account.lease, cost, now)) return undefined;
    return repeat(account.denial, cost, now);
  }

  #covers(lease: Lease | undefined, cost: number, now: number): boolean {
    return (
      lease !== undefined &&
      lease.units >= Math.max(1, cost) &&
      lease.isUsable(now, this.#clock.now())
    );
  }

  #useLease(check: Check, now: number): Decision | undefined {
    const { lease, slot } = this.#accounts.get(check.counter) ?? {};
    if (lease === undefined || slot === undefined) return undefined;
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

  /** The units to lease with checks that Redis decides; undefined: none. */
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
    const request = lease.request(policy, cost, now, this.#options.timeIn(slot), this.#live());
    if (request !== undefined) this.#awaitReply(lease);
    return request;
  }

  #awaitReply(lease: Lease): void {
    if (lease.reply !== undefined) return;
    lease.reply = Promise.withResolvers();
    const { reply } = lease;
    this.#clock.after(this.#options.timeoutMs * MAX_WAIT, () => {
      if (lease.reply === reply) lease.replied();
    });
  }

  /**
   * The reply with more units for a lease, which probably decides the checks, too. undefined: none
   * is pending.
   */
  pendingLease(checks: readonly Check[]): Promise<void> | undefined {
    let reply: Promise<void> | undefined;
    for (const check of checks) {
      if (!check.lease) return undefined;
      const { lease, slot } = this.#accounts.get(check.counter) ?? {};
      if (lease === undefined || slot === undefined) continue;
      if (lease.reply === undefined) this.#leaseNext(check, lease, slot);
      reply ??= lease.reply?.promise;
    }
    return reply;
  }

  /** Shortly before the end of a bucket, requests wait for units of the next one. */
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
   * Records the replies to the checks of one request. Returns the reservation to use: a different
   * one if Redis has lost a counter. Monotonic and wall time are those at which the checks were
   * sent.
   */
  observe(
    checks: readonly Check[],
    replies: Reservation,
    sentAt: number,
    sentWall: number,
  ): Reservation {
    let corrected: (Decision | undefined)[] | undefined;
    for (let i = 0; i < checks.length; i++) {
      const check = checks[i] as Check;
      const reply = replies.decisions[i] as Reply;
      // If another check has denied the request, the reply describes a charge that did not happen.
      if (!('windowMs' in check.policy) || (reply.allowed && !replies.allowed)) continue;
      const expected = this.#observe(check, check.policy, reply, sentAt, sentWall);
      if (expected === undefined) continue;
      corrected ??= [...replies.decisions];
      corrected[i] = expected;
    }
    if (corrected === undefined) return replies;
    const allowed = corrected.every(
      (each, i) => each?.allowed !== false || checks[i]?.shadow === true,
    );
    for (const [i, check] of checks.entries()) {
      const reply = replies.decisions[i];
      if (reply?.allowed !== true || !replies.allowed) continue;
      // Redis has charged a check that it should have denied. The account has not.
      if (corrected[i]?.allowed === false) this.#options.queue.refund(check, check.cost, reply.at);
      else if (!allowed) this.settle(check, reply, 0);
    }
    return { allowed, decisions: corrected };
  }

  /** Returns a decision if Redis has lost the counter. */
  #observe(
    check: Check,
    policy: WindowedPolicy,
    reply: Reply,
    sentAt: number,
    sentWall: number,
  ): Decision | undefined {
    const { counter, cost } = check;
    const { at, leased } = reply;
    const algorithm = algorithmOf(policy);
    const now = this.#clock.monotonic();
    const known = this.#find(counter);
    // An operator has reset the counter after this decision.
    if ((known?.reset.at ?? this.#resetAt) >= sentAt) return undefined;
    let state: WindowedState | undefined;
    // A reload may have changed the capacity, so only replies for the same policy can be compared.
    if (reply.allowed && known?.state !== undefined && known.policy === policy) {
      const expected = algorithm.decide(policy, known.state, cost, at);
      // The units that other instances have charged since the last reply.
      const others = expected.allowed ? expected.remaining - reply.remaining : -1;
      if (others < 0 && (reply.isNew || known.isLost)) {
        if (expected.allowed) known.state = expected.next;
        if (leased > 0) this.#options.queue.refund(check, leased, at);
        this.lost(known);
        this.#options.onLost();
        const { allowed, remaining, retryAfterMs, resetMs } = expected;
        return { allowed, remaining, retryAfterMs, resetMs, at, by: undefined, permit: undefined };
      }
      // Faster than `observe`, which copies the state.
      if (others === 0) state = expected.next;
      else if (others > 0) state = algorithm.decide(policy, expected.next, others, at).next;
    }
    state ??= algorithm.observe(
      policy,
      known?.state,
      reply.remaining,
      reply.resetMs,
      at,
      reply.allowed && cost > 0,
    );
    if (leased > 0) state = algorithm.decide(policy, state, leased, at, at).next;
    const account = known ?? this.#add(counter, policy);
    // The next period of a calendar does not contain the leased units.
    if (account.policy !== policy && account.lease !== undefined)
      this.#endLease(account, account.lease);
    account.policy = policy;
    account.state = state;
    account.isLost = false;
    account.keepUntil(algorithm.expiresAt(policy, state) - (at - now));
    const bytes = ACCOUNT_BYTES + (algorithm.extraBytes?.(state) ?? 0);
    if (bytes > account.bytes) this.#accounts.resize(counter, bytes);
    if (!reply.allowed) deny(account, reply, cost, sentAt, now);
    else if (account.denial !== undefined && cost >= account.denial.cost)
      account.denial = undefined;
    if (check.lease) this.#lease(account, check, reply, sentAt, sentWall, now);
    return undefined;
  }

  /** Adds leased units, and observes the demand for the counter. */
  #lease(
    account: Account,
    check: Check,
    reply: Reply,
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
    if (reply.leased < 0) return;
    lease.askedUntil = 0;
    if (reply.leased > 0) this.#addUnits(account, lease, reply, sentAt, sentWall, now);
    // Redis has none left: no request for more before these are used up.
    else lease.refillAt = -1;
    lease.replied();
  }

  #addUnits(
    account: Account,
    lease: Lease,
    reply: Reply,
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

  /** Returns unused units to Redis. */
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
      if (lease === undefined || !lease.isUsable(now, wall)) {
        if (lease !== undefined) this.#endLease(account, lease);
        if (lease?.isIdle(now) === false) continue;
        account.lease = undefined;
        account.pinned = false;
        this.#leased.delete(account);
      }
    }
    this.#accounts.dropExpired(now, SWEEP_STEPS);
  }

  /** Returns all leased units. */
  close(): void {
    for (const account of this.#leased)
      if (account.lease !== undefined) this.#endLease(account, account.lease);
  }

  /**
   * Decides while Redis is unavailable, with `onFailure: local`.
   * @param isLate Redis has probably charged the check, but not replied in time
   */
  decideAlone({ counter, cost }: Check, policy: WindowedPolicy, isLate: boolean): Decision {
    const account = this.#find(counter) ?? this.#add(counter, policy);
    const algorithm = algorithmOf(policy);
    const now = this.#options.timeIn(account.slot);
    account.policy = policy;
    const alone = this.#startAlone(account);
    const units = cost * alone.instances;
    let decision = algorithm.decide(policy, alone.state, units, now);
    // What is left cannot be divided evenly: as many instances as possible allow one more request.
    if (!decision.allowed && decision.remaining >= cost) {
      const part = hash(counter, this.#options.seed) / 2 ** 32;
      if (part * units < decision.remaining)
        decision = algorithm.decide(policy, alone.state, units, now, now);
    }
    const { allowed, remaining, retryAfterMs, resetMs, at } = decision;
    if (allowed) {
      alone.state = decision.next;
      if (isLate) {
        alone.sent = algorithm.decide(policy, alone.sent, units, now, now).next;
        account.state = algorithm.decide(policy, account.state, cost, now, now).next;
      }
      this.#keepAlone(account, decision.next, now);
    }
    const left = Math.floor(remaining / alone.instances);
    const made: Decision = {
      allowed,
      remaining: left,
      retryAfterMs,
      resetMs,
      at,
      by: 'local',
      permit: undefined,
    };
    if (isLate) this.#late.set(made, 0);
    return made;
  }

  #startAlone(account: Account): Alone {
    if (account.alone === undefined) {
      const { state, policy } = account;
      const instances = Math.min(this.#live(), algorithmOf(policy).capacity(policy));
      account.alone = { instances, state, sent: state };
      // Also for a denial. Otherwise, it would remain after the outage, and become outdated.
      this.#addPending(account);
    }
    return account.alone;
  }

  #keepAlone(account: Account, state: WindowedState, now: number): void {
    account.keepUntil(
      this.#clock.monotonic() + algorithmOf(account.policy).expiresAt(account.policy, state) - now,
    );
  }

  /** See {@link Strategy.settle}. */
  settle(check: Check, decision: Decision, units: number): void {
    const { cost, counter, policy } = check;
    if (units === cost || !decision.allowed || decision.remaining === Number.POSITIVE_INFINITY)
      return;
    if (!('windowMs' in policy)) return;
    // The account has expired if the response took longer than the window.
    const account = this.#find(counter) ?? this.#add(counter, policy);
    const now = this.#clock.monotonic();
    const time = this.#options.timeIn(account.slot);
    if (decision.at <= account.reset.time) return;
    const { lease, alone } = account;
    if (units > cost) {
      const more = units - cost;
      if (alone === undefined && this.#options.isUsable(account.slot)) {
        account.state = algorithmOf(policy).decide(
          policy,
          account.state,
          more,
          time,
          decision.at,
        ).next;
        account.keepUntil(now + algorithmOf(policy).expiresAt(policy, account.state) - time);
        this.#options.queue.charge(check, more, decision.at);
      } else this.#chargeAlone(account, more, decision.at);
      return;
    }
    account.denial = undefined;
    if (decision.by === 'local') this.#refundAlone(account, cost - units, decision);
    else if (
      lease?.hasRoom(cost - units, now, this.#clock.now()) &&
      isSameBucket(policy, lease.chargedAt, decision.at)
    ) {
      lease.units += cost - units;
    } else this.#refund(account, cost - units, decision.at);
  }

  /** Charges units as soon as Redis is available. */
  #chargeAlone(account: Account, units: number, at: number): void {
    const now = this.#options.timeIn(account.slot);
    const alone = this.#startAlone(account);
    const { policy } = account;
    alone.state = algorithmOf(policy).decide(
      policy,
      alone.state,
      units * alone.instances,
      now,
      at,
    ).next;
    this.#keepAlone(account, alone.state, now);
  }

  /**
   * Refunds units that were allowed without Redis: also there, if it has certainly received them in
   * the meantime.
   */
  #refundAlone(account: Account, units: number, decision: Decision): void {
    const { policy, alone, slot } = account;
    const now = this.#options.timeIn(slot);
    const state =
      alone?.state &&
      algorithmOf(policy).refund(policy, alone.state, units * alone.instances, decision.at);
    if (alone && state && usedIn(policy, state, now) >= usedIn(policy, alone.sent, now))
      alone.state = state;
    else {
      const late = this.#late.get(decision);
      if (late === undefined) this.#refund(account, units, decision.at);
      else this.#late.set(decision, late + units);
    }
  }

  /**
   * Redis has replied after the deadline. Refunds what it has charged, but the request does not
   * use.
   */
  charged(checks: readonly Check[], alone: Reservation, replies: Reservation): void {
    if (!replies.allowed) return;
    for (const [i, check] of checks.entries()) {
      const { policy, cost } = check;
      const decision = alone.decisions[i];
      const { allowed, at, leased } = replies.decisions[i] as Reply;
      if (!allowed || !('windowMs' in policy) || decision === undefined) continue;
      const account = this.#find(check.counter) ?? this.#add(check.counter, policy);
      if (at <= account.reset.time) continue;
      const unused = this.#late.get(decision) ?? 0;
      this.#late.delete(decision);
      if (unused > 0) this.#refund(account, unused, at);
      const others = Math.max(0, leased) + (decision.allowed ? 0 : cost);
      if (others > 0) this.#options.queue.refund(check, others, at);
    }
  }

  /** Refunds units that Redis has charged. */
  #refund(account: Account, units: number, at: number): void {
    const { policy, state, alone, slot } = account;
    const algorithm = algorithmOf(policy);
    if (state !== undefined) account.state = algorithm.refund(policy, state, units, at);
    if (alone?.state !== undefined && alone.sent !== undefined) {
      const now = this.#options.timeIn(slot);
      const before = usedIn(policy, alone.sent, now);
      alone.sent = algorithm.refund(policy, alone.sent, units, at);
      // The difference must not change: it is still to be sent.
      alone.state = algorithm.refund(
        policy,
        alone.state,
        Math.round(before - usedIn(policy, alone.sent, now)),
        at,
      );
    }
    this.#options.queue.refund(account, units, at);
  }

  /** Units that were allowed alone, and that Redis does not have yet. */
  unsentOf({ policy, alone, slot }: Account): number {
    if (alone === undefined) return 0;
    const now = this.#options.timeIn(slot);
    const units = usedIn(policy, alone.state, now) - usedIn(policy, alone.sent, now);
    return Math.max(0, Math.round(units / alone.instances));
  }

  /** An operator has reset the counter. */
  forget(counter: string): void {
    const account = this.#accounts.get(counter);
    if (account !== undefined) this.#reset(account, this.#clock.monotonic());
    this.#options.queue.forget(counter);
  }

  /** An operator has reset counters, and it is unknown which ones. */
  forgetAll(): void {
    this.#resetAt = this.#clock.monotonic();
    for (const account of this.#leased) this.refresh(account);
    this.#options.queue.forget();
  }

  /** Discards what was known before the last reset. */
  refresh(account: Account): void {
    if (account.reset.at < this.#resetAt) this.#reset(account, this.#resetAt);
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
    account.alone = undefined;
    account.isLost = false;
  }

  #find(counter: string): Account | undefined {
    const account = this.#accounts.get(counter);
    if (account !== undefined) this.refresh(account);
    return account;
  }

  #add(counter: string, policy: WindowedPolicy): Account {
    const account = new Account(counter, this.#options.slotOf(counter), policy);
    if (this.#resetAt > NEVER.at) account.reset = this.#resetOf(account, this.#resetAt);
    this.#accounts.add(counter, account);
    return account;
  }

  /**
   * The clock of Redis counts whole milliseconds. The process may stop between both readings of the
   * clock. The time is then too late, which only loses refunds.
   */
  #resetOf({ slot }: Account, at: number): Reset {
    const elapsedMs = this.#clock.monotonic() - at;
    return { at, time: Math.ceil(this.#options.timeIn(slot) - elapsedMs) };
  }

  /** Redis has lost the counter. */
  lost(account: Account): void {
    account.isLost = true;
    this.#addPending(account);
  }

  #addPending(account: Account): void {
    const accounts = this.#pending.get(account.slot);
    if (accounts === undefined) this.#pending.set(account.slot, new Set([account]));
    else accounts.add(account);
  }

  /** Nothing has to be sent for the counter anymore. */
  settled(account: Account): void {
    const accounts = this.#pending.get(account.slot);
    if (accounts?.delete(account) === true && accounts.size === 0)
      this.#pending.delete(account.slot);
  }

  #live(): number {
    return Math.max(1, Math.floor(this.#options.liveInstances()) || 1);
  }
}

function usedIn(policy: WindowedPolicy, state: WindowedState | undefined, now: number): number {
  return state === undefined ? 0 : algorithmOf(policy).used(policy, state, now);
}

/** The decision on a check to which the denial applies. */
function repeat(denial: Denial | undefined, cost: number, now: number): Decision | undefined {
  if (denial === undefined || cost < denial.cost || now >= denial.until) return undefined;
  const { remaining } = denial;
  const retryAfterMs = denial.retryAt - now;
  const resetMs = Math.max(0, denial.resetAt - now);
  return {
    allowed: false,
    remaining,
    retryAfterMs,
    resetMs,
    at: 0,
    by: 'memory',
    permit: undefined,
  };
}

function deny(account: Account, reply: Decision, cost: number, sentAt: number, now: number): void {
  // Afterwards, the request could have been allowed.
  const denial =
    account.denial !== undefined && sentAt < account.denial.retryAt ? account.denial : undefined;
  // The denial of a lower cost also applies to this cost.
  if (denial !== undefined && denial.cost < cost && denial.until > now) return;
  const { remaining, retryAfterMs, resetMs } = reply;
  // Replies to checks that were sent at the same time do not confirm each other.
  const isConfirmed = denial !== undefined && sentAt >= denial.until;
  const holdMs = isConfirmed
    ? Math.min(2 * denial.holdMs, MAX_DENIAL_MS)
    : (denial?.holdMs ?? FIRST_DENIAL_MS);
  const until = sentAt + Math.min(retryAfterMs, holdMs);
  account.denial = {
    cost,
    remaining,
    holdMs,
    until,
    retryAt: now + retryAfterMs,
    resetAt: now + resetMs,
  };
}

function isSameBucket(policy: WindowedPolicy, a: number, b: number): boolean {
  const length = leaseBucketOf(policy);
  return Math.floor(a / length) === Math.floor(b / length);
}
