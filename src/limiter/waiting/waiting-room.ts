/**
 * The phase of a decision in which requests wait for their limits. It surrounds the evaluation, and
 * knows nothing about HTTP:
 *
 *     enter ──▶ ask ──▶ allowed, or denied for good ──▶ admission
 *       │       ▲ │                                        ▲
 *       │  head │ │ denied by limits with `wait`           │ timeout, full,
 *       │       │ ▼                                        │ aborted, closed
 *       └─────▶ queue ─────────────────────────────────────┘
 *    others wait
 *
 * Nothing is charged while a request waits. Each check is an ordinary evaluation of all its limits,
 * so the bounds of all sharing strategies hold, and a client that leaves costs nothing. The order
 * is exact within a process, and not between processes.
 */
import type { Clock } from '../../core/clock.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import { needsOf } from '../../sharing/strategy.ts';
import { denies } from '../applied-limit.ts';
import type { Demand, Demands } from '../demands/demands.ts';
import { Evaluation } from '../evaluation.ts';
import { expectsDenial } from '../expected-denial.ts';
import type { Ask } from './started-evaluation.ts';
import { furtherRequestsAfter, startAsk } from './started-evaluation.ts';
import type { Holdup } from './queue-denial.ts';
import { holdupOf, holdupOfPause } from './queue-denial.ts';
import type { LimitQueuesDeps } from './limit-queues.ts';
import { LimitQueues } from './limit-queues.ts';
import { Pacing } from './pacing.ts';
import { Pauses } from './pauses.ts';
import { Polls } from './polls.ts';
import type { Queue } from './queue.ts';
import { QueueReporter } from './queue-reporter.ts';
import type { VisitTicket } from './waiting-request.ts';
import { Visit } from './waiting-request.ts';
import type { Admission, WaitEnd, Waiter } from './wait-options.ts';

/** The retry time for a request that leaves a queue whose counter has promised no time. */
const UNKNOWN_RETRY_MS = 1_000;

/** The head of a queue while it asks. */
interface Turn {
  readonly ticket: VisitTicket;
  readonly queue: Queue<VisitTicket>;
}

/** A limit with `wait` that has denied a request. */
interface Obstacle {
  readonly ticket: VisitTicket;
  readonly holdup: Holdup;
}

/** The queues and paused keys of one limiter. They survive reloads. */
export class WaitingRoom {
  readonly #clock: Clock;
  readonly #telemetry: Telemetry;
  readonly #reporter: QueueReporter;
  readonly #pauses: Pauses;
  readonly #pacing: Pacing;
  readonly #queuesDeps: LimitQueuesDeps;
  /** By the name of the limit. */
  readonly #limits = new Map<string, LimitQueues>();
  /** The requests that wait or ask, in the order of their arrival. */
  readonly #visits = new Set<Visit>();
  #arrivals = 0;
  #isClosed = false;

  constructor(clock: Clock, telemetry: Telemetry) {
    this.#clock = clock;
    this.#telemetry = telemetry;
    this.#reporter = new QueueReporter(telemetry);
    this.#pauses = new Pauses(clock);
    this.#pacing = new Pacing(clock);
    this.#queuesDeps = {
      clock,
      polls: new Polls(clock),
      ask: (ticket, queue) => this.#takeTurn({ ticket, queue }),
    };
  }

  /** The number of requests that wait or ask. */
  get size(): number {
    return this.#visits.size;
  }

  /** Whether a key of the demands is paused. Otherwise, only requests that may wait must enter. */
  isPaused({ list }: Demands): boolean {
    if (this.#pauses.isEmpty) return false;

    for (const demand of list) {
      if (this.#pausedMsOf(demand) > 0) return true;
    }
    return false;
  }

  /**
   * Evaluates the demands of a waiter until they are allowed, or the wait ends. Returns a promise
   * only if the request waits or a strategy needs I/O. Never rejects.
   */
  enter<D extends Demands>(waiter: Waiter<D>): Admission<D> | Promise<Admission<D>> {
    this.#arrivals += 1;
    const visit = new Visit(waiter, this.#arrivals, this.#clock.monotonic());
    this.#visits.add(visit);

    if (visit.isAborted) this.#turnAway(visit, 'aborted');
    else if (this.#busyTicketOf(visit) === undefined || this.#isHopeless(visit)) this.#ask(visit);
    else this.#joinUnlessDenied(visit);
    return visit.result();
  }

  /**
   * Lets no request of a key pass for `ms` milliseconds. A longer pause stays in force. Afterwards,
   * the requests that may wait are paced for a while.
   */
  pause(limit: string, keyId: string, ms: number): void {
    this.#pauses.add(limit, keyId, ms);

    const pausedMs = this.#pauses.remainingMs(limit, keyId);
    if (pausedMs > 0) this.#pacing.add(limit, keyId, pausedMs);
  }

  /** Lets the requests that wait find their demands again, at the end of this turn. */
  reloaded(): void {
    if (this.#visits.size === 0) return;

    for (const visit of this.#visits) visit.isOutdated = true;
    this.#clock.endOfTurn(() => {
      for (const visit of [...this.#visits]) {
        if (visit.isOutdated && visit.seat !== undefined) this.#renew(visit);
      }
    });
  }

  /** Forgets the clients of limits that no longer exist, unless requests still use the limits. */
  keepOnly(limits: { has(name: string): boolean }): void {
    for (const [name, queues] of this.#limits) {
      if (queues.isIdle && !limits.has(name)) this.#limits.delete(name);
    }
  }

  /** Denies the requests that wait. Checks in flight decide, and later requests ask only once. */
  close(): void {
    this.#isClosed = true;
    for (const visit of [...this.#visits]) {
      if (visit.seat !== undefined) this.#turnAway(visit, 'closed');
    }
  }

  #queuesOf({ demand }: VisitTicket): LimitQueues {
    const { name } = demand.limit;
    let queues = this.#limits.get(name);
    if (queues === undefined) {
      queues = new LimitQueues(this.#queuesDeps);
      this.#limits.set(name, queues);
    }
    return queues;
  }

  #queueOf(ticket: VisitTicket): Queue<VisitTicket> | undefined {
    return this.#queuesOf(ticket).find(ticket);
  }

  /** Returns the first ticket of a request for a counter for which other requests wait. */
  #busyTicketOf({ tickets }: Visit): VisitTicket | undefined {
    return tickets.find((ticket) => this.#queueOf(ticket)?.isBusy);
  }

  /** Whether waiting cannot help a request, so that its check only finds the reason. */
  #isHopeless(visit: Visit): boolean {
    if (this.#isClosed) return true;
    if (visit.tickets.some(({ demand, capacity }) => needsOf(demand) > capacity)) return true;

    const now = this.#clock.monotonic();
    return visit.attempt.demands.list.some((demand) => {
      const deadline = visit.ticketFor(demand)?.deadline ?? now;
      const pausedMs = this.#pausedMsOf(demand);
      return pausedMs > 0 && now + pausedMs > deadline;
    });
  }

  #pausedMsOf({ limit, keyId, rates }: Demand): number {
    if (limit.shadow || rates.length === 0) return 0;
    return this.#pauses.remainingMs(limit.name, keyId);
  }

  /** Returns the rest of a pause or, for a request that can wait, the time until its paced turn. */
  #heldMsOf(visit: Visit, demand: Demand): number {
    const canWait = !this.#isClosed && visit.ticketFor(demand) !== undefined;
    return Math.max(this.#pausedMsOf(demand), canWait ? this.#pacing.remainingMs(demand) : 0);
  }

  /** A request that a limit without `wait` is known to deny must not take a place in a queue. */
  #joinUnlessDenied(visit: Visit): void {
    const proceed = (isDenied: boolean): void => {
      const ticket = isDenied ? undefined : this.#busyTicketOf(visit);
      if (visit.isAborted) this.#turnAway(visit, 'aborted');
      else if (visit.isOutdated) this.#renew(visit);
      else if (ticket === undefined || this.#isClosed) this.#ask(visit);
      else this.#join(ticket);
    };

    const impatient = visit.impatientDemands();
    if (impatient.isEmpty) proceed(false);
    // If a counter cannot be read, the check at the head of the queue reports the failure.
    else void expectsDenial(impatient).then(proceed, () => proceed(false));
  }

  /** Puts a request into a queue, unless the counter is known to deny it for too long. */
  #join(ticket: VisitTicket, denial?: Holdup): void {
    const { visit, demand, deadline } = ticket;
    const queues = this.#queuesOf(ticket);
    const known = queues.find(ticket)?.holdup;
    const isKnown = denial === undefined && known !== undefined && needsOf(demand) >= known.needs;
    if (isKnown && known.retryAt > deadline) {
      this.#turnAway(visit, 'timeout', ticket);
      return;
    }

    const queue = queues.add(ticket);
    if (denial !== undefined) queue.denied(denial);
    this.#seat(ticket);

    const surplus = queues.surplus();
    if (surplus !== undefined) this.#turnAway(surplus.visit, 'full');
    queue.update();
  }

  /** Starts to watch the deadline and the signal of a request that is in a queue. */
  #seat(ticket: VisitTicket): void {
    const { visit, demand, deadline } = ticket;
    visit.seat = ticket;
    this.#reporter.joined(demand.limit.name, visit.waitedFor);
    visit.waitedFor = demand.limit.name;

    if (visit.expiry?.at !== deadline) {
      visit.expiry?.timer.cancel();
      const ms = Math.max(0, Math.ceil(deadline - this.#clock.monotonic()));
      visit.expiry = { at: deadline, timer: this.#clock.after(ms, () => this.#expire(visit)) };
    }

    if (visit.onAbort !== undefined) return;
    visit.onAbort = () => {
      // A request that is asking leaves when its check returns, which may have to be refunded.
      if (visit.seat !== undefined) this.#turnAway(visit, 'aborted');
    };
    visit.waiter.signal?.addEventListener('abort', visit.onAbort);
    visit.waiter.onQueued?.();
  }

  /** Takes a request out of its queue, if it is in one. */
  #unseat(visit: Visit): void {
    const { seat } = visit;
    if (seat === undefined) return;

    visit.seat = undefined;
    this.#queuesOf(seat).remove(seat);
    if (!this.#isClosed || this.#queueOf(seat)?.head === undefined) this.#queueOf(seat)?.update();
  }

  #expire(visit: Visit): void {
    visit.expiry = undefined;
    const { seat } = visit;
    if (seat === undefined) return;

    // The retry time may be the deadline itself, and timers of the same time run in any order.
    const queue = this.#queueOf(seat);
    const holdup = queue?.isAsleep && queue.head === seat ? queue.holdup : undefined;
    if (holdup !== undefined && !seat.hasPermits && holdup.retryAt <= seat.deadline) queue?.poll();

    if (visit.seat === seat) this.#turnAway(visit, 'timeout');
  }

  /** Finds the demands of a request again, and lets it wait for the same limit if it still can. */
  #renew(visit: Visit): void {
    this.#unseat(visit);
    visit.renew();
    // An entry point gives up a request that it has to prepare again for the new limits.
    if (visit.isAborted) {
      this.#turnAway(visit, 'aborted');
      return;
    }

    const same = visit.tickets.find(({ demand }) => demand.limit.name === visit.waitedFor);
    const ticket = same ?? this.#busyTicketOf(visit);
    if (ticket === undefined || this.#isHopeless(visit)) this.#ask(visit);
    else this.#join(ticket);
  }

  #takeTurn(turn: Turn): void {
    const { ticket, queue } = turn;
    const { visit } = ticket;
    if (visit.needsRenewal(this.#clock.now())) {
      this.#renew(visit);
      queue.answered();
      return;
    }

    // The limit that has just denied the last head would also deny this one.
    const { divertedTo } = queue;
    const isDiverted = (other: VisitTicket): boolean => this.#queueOf(other) === divertedTo;
    const diverted = divertedTo?.isAsleep ? visit.tickets.find(isDiverted) : undefined;
    if (diverted === undefined) {
      this.#ask(visit, turn);
      return;
    }

    this.#unseat(visit);
    this.#join(diverted);
    queue.answered();
  }

  /** Evaluates all limits of a request, which either has not waited yet or is a head. */
  #ask(visit: Visit, turn?: Turn): void {
    visit.seat = undefined;
    const ask = startAsk(visit, {
      now: this.#clock.monotonic(),
      claim: (ticket) => this.#queuesOf(ticket).claim(ticket),
      pausedMsOf: (demand) => this.#heldMsOf(visit, demand),
    });
    const asked = ask.isPaused ? [] : visit.tickets;
    const pacedTurns = asked.map(({ demand }) => this.#pacing.takeTurn(demand));

    const conclude = (): void => {
      const isAdmitted = ask.evaluation.isAllowed && !visit.isAborted;
      if (!isAdmitted) for (const giveBack of pacedTurns) giveBack?.();

      if (isAdmitted) this.#admit(visit, ask, turn);
      else this.#holdBack(visit, ask, turn);
      if (visit.hasEndedWith(ask.evaluation)) ask.times.report(this.#telemetry, visit.waiter.trace);
      turn?.queue.answered();
    };
    if (ask.pending === undefined) conclude();
    else void ask.pending.then(conclude);
  }

  #admit(visit: Visit, { evaluation, claims, startedAt }: Ask, turn: Turn | undefined): void {
    const ends = Array.from(claims, ([ticket, claim]) =>
      this.#queuesOf(ticket).admit(ticket, claim),
    );
    evaluation.onEnd = () => {
      evaluation.onEnd = undefined;
      for (const end of ends) end();
    };
    this.#finish(visit, evaluation, 'decided', startedAt);
    turn?.queue.allowed(furtherRequestsAfter(evaluation));
  }

  /** Lets a request wait after its check, or ends its visit. */
  #holdBack(visit: Visit, ask: Ask, turn: Turn | undefined): void {
    const { evaluation, claims, startedAt } = ask;
    for (const claim of claims.values()) claim.release();

    if (visit.isAborted) {
      evaluation.refund();
      this.#turnAway(visit, 'aborted', turn?.ticket);
      return;
    }

    const mayWait = !this.#isClosed && visit.tickets.length > 0;
    if (mayWait && visit.needsRenewal(this.#clock.now())) {
      this.#renew(visit);
      return;
    }

    const now = this.#clock.monotonic();
    const obstacles = this.#obstaclesOf(visit, ask, now);
    const [slowest] = obstacles;
    const isTooLate = ({ ticket, holdup }: Obstacle): boolean =>
      holdup.retryAt > ticket.deadline || now >= ticket.deadline;

    if (slowest === undefined) this.#finish(visit, evaluation, 'decided', startedAt);
    else if (this.#isClosed) this.#finish(visit, evaluation, 'closed', startedAt);
    else if (obstacles.some(isTooLate)) this.#finish(visit, evaluation, 'timeout', startedAt);
    else this.#waitFor(obstacles.find(({ ticket }) => ticket === turn?.ticket) ?? slowest, turn);
  }

  /** Moves a head to the queue of the limit that holds it up, so that it blocks no request. */
  #waitFor({ ticket, holdup }: Obstacle, turn: Turn | undefined): void {
    this.#join(ticket, holdup);
    if (turn !== undefined && turn.ticket !== ticket) turn.queue.divertedTo = this.#queueOf(ticket);
  }

  /** Returns the limits that deny a request, slowest first, or none if waiting cannot help. */
  #obstaclesOf(visit: Visit, { evaluation, isPaused }: Ask, now: number): Obstacle[] {
    if (evaluation.verdict !== 'denied' || !evaluation.canRetry) return [];

    const obstacles: Obstacle[] = [];
    for (const applied of evaluation.limits) {
      const { demand } = applied;
      if (demand.limit.shadow || !denies(applied)) continue;

      const ticket = visit.ticketFor(demand);
      if (ticket === undefined) return [];

      const holdup = isPaused
        ? holdupOfPause(this.#heldMsOf(visit, demand), now)
        : holdupOf(applied, this.#queuesOf(ticket).reservedOf(ticket), now);
      obstacles.push({ ticket, holdup });
    }
    return obstacles.sort((a, b) => b.holdup.retryAt - a.holdup.retryAt);
  }

  /** Denies a request without a check, which would overtake the requests before it. */
  #turnAway(visit: Visit, end: WaitEnd, ticket = visit.seat ?? visit.tickets[0]): void {
    const now = this.#clock.monotonic();
    const { demands, context } = visit.attempt;
    const holdup = ticket && this.#queueOf(ticket)?.holdup;

    const retryMs = new Map<Demand, number>();
    if (ticket !== undefined) {
      const promisedMs = holdup === undefined ? 0 : holdup.retryAt - now;
      const knownMs = Math.max(promisedMs, this.#pausedMsOf(ticket.demand));
      retryMs.set(ticket.demand, knownMs > 0 ? Math.ceil(knownMs) : UNKNOWN_RETRY_MS);
    }

    const evaluation = new Evaluation(demands, context).deny(retryMs, holdup?.isUnavailable);
    this.#unseat(visit);
    this.#finish(visit, evaluation, end, now);
  }

  /** @param until when the wait has ended, on the monotonic clock */
  #finish(visit: Visit, evaluation: Evaluation, end: WaitEnd, until: number): void {
    const { waitedFor, since, waiter } = visit;
    const waitedMs = waitedFor === undefined ? (waiter.waitedMs ?? 0) : until - since;
    if (waitedFor !== undefined) {
      const decided = evaluation.isAllowed ? 'allowed' : 'denied';
      this.#reporter.left(waitedFor, end === 'decided' ? decided : end, waitedMs);
    }

    this.#visits.delete(visit);
    visit.finish({ evaluation, waitedMs, end });
  }
}
