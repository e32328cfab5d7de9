/**
 * Decides whether a request may pass. This is the phase "admit" of an exchange, with steps 4 to 7
 * of ARCHITECTURE.md.
 *
 * ```text
 *   ┌─▶ 4 identify ──────────────────────▶ an error, if Content-Length is too large
 *   │      ▼
 *   │   receive body, if a limit reads ──▶ an error, if a required body is unreadable or stalls
 *   │   it or has `fair` ──────────────┐
 *   │      ▼                           │ denied by a limit that does not need the body
 *   │   5 demand                       │
 *   │   6 evaluate ◀─▶ wait in a queue │
 *   │   7 decide                       │
 *   │      │◀──────────────────────────┘
 *   └──────┤ the limit that denies has `otherwise`
 *          ▼
 *   the decision: allowed or denied
 * ```
 *
 * A request must not wait in a queue with old limits, so a request in a queue follows a reload. If
 * that is impossible, or if the reload comes before the request has reached its queue, the
 * admission ends without a decision, and the exchange routes the request again.
 *
 * Most requests skip "receive body" and "wait", so their methods come last.
 *
 * A step calls the next step directly unless it has to wait, so a decision in memory needs no
 * promise. During a wait, a disconnect, a time limit or a shutdown can end the request, and the
 * exchange then aborts the admission. Each step therefore checks after its wait whether the
 * decision is still wanted. The steps that follow a wait for a token or a body also need the work
 * budget of the client's address; see `runWhenBudgetAllows`.
 */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { Caller } from '../customers/callers.ts';
import { runGuarded } from '../http/guard.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import type { RequestDecision } from '../limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../limiter/deciding/request-decision.ts';
import type { Outcome } from '../limiter/limit-set.ts';
import type { ReadScheduler } from '../overload/read-scheduler.ts';
import type { BodyParsing, NeededBody } from '../request/body/request-fields.ts';
import { formatOf, MAX_LLM_BODY_BYTES, MAX_READ_BYTES } from '../request/body/request-fields.ts';
import type { AwaitedBodyContext, AwaitedBodyHandler, BodyBuffering } from './awaited-body.ts';
import { AwaitedBody } from './awaited-body.ts';
import type { Downstream } from './downstream.ts';
import { settleUnwanted } from './limiter-wait.ts';
import type { QueueWaitContext, QueueWaitHandler } from './queue-wait.ts';
import { QueueWait } from './queue-wait.ts';
import type { RequestReport } from './request-report.ts';
import type { Route } from './router.ts';
import type { RoutingSnapshot } from './routing-snapshot.ts';

/** What all admissions of a gateway share. */
export interface AdmissionContext extends AwaitedBodyContext, QueueWaitContext {
  /** The active configuration. A reload replaces it. */
  readonly snapshot: RoutingSnapshot;
  readonly readScheduler: ReadScheduler;
}

/** Learns how an admission has ended. */
export interface AdmissionHandler {
  /** The limits have allowed or denied the request at `now`, in monotonic milliseconds. */
  decided(decision: RequestDecision, now: number): void;
  /** The announced body is too large, or a body that limits need is unreadable or has stalled. */
  respondWithError(error: HttpError): void;
  /** A reload has changed too much for the request to keep waiting, so it needs a route again. */
  startAgain(): void;
}

/**
 * Gets the decision of the limits for a request that has a route. Unless it is aborted, it ends
 * with one call of its handler.
 *
 * The exchange settles the charges of {@link decision}. A request can also be allowed just after it
 * was aborted, because its check was already on the way to Redis. That outcome never becomes the
 * decision. It goes to `settleUnwanted`, which releases its permits and reservations, while the
 * request stays counted by its rates.
 */
export class Admission implements AwaitedBodyHandler, QueueWaitHandler {
  readonly #downstream: Downstream;
  readonly #handler: AdmissionHandler;
  readonly #context: AdmissionContext;
  readonly #report: RequestReport;

  #snapshot: RoutingSnapshot;
  #route: Route;
  /** The route that the request has matched, while `#route` is an alternative of that route. */
  #matchedRoute: Route | undefined = undefined;
  /** What the decision is waiting for: the request body, or a limit that has a queue. */
  #wait: AwaitedBody | QueueWait | undefined = undefined;
  /** For each step that has had to wait for a work budget, the function that abandons the wait. */
  #abandonSteps: (() => void)[] | undefined = undefined;
  #decision: RequestDecision | undefined = undefined;
  #isAborted = false;

  /** Creates the admission of a request that has matched `route` of the active configuration. */
  constructor(
    downstream: Downstream,
    handler: AdmissionHandler,
    context: AdmissionContext,
    report: RequestReport,
    route: Route,
  ) {
    this.#downstream = downstream;
    this.#handler = handler;
    this.#context = context;
    this.#report = report;
    this.#snapshot = context.snapshot;
    this.#route = route;
  }

  /** The route of the request. `otherwise` and a reload can change it until the decision. */
  get route(): Route {
    return this.#route;
  }

  /** The configuration of the route. It follows a reload only if one of the limits has `wait`. */
  get snapshot(): RoutingSnapshot {
    return this.#snapshot;
  }

  /** The decision of the limits, with its charges and its `RateLimit` headers, once it is made. */
  get decision(): RequestDecision | undefined {
    return this.#decision;
  }

  /** Whether the route requires a customer, or the route that a reload has put in its place. */
  get requiresCustomer(): boolean {
    if (this.#route.limits.composition.requiresCustomer) return true;

    const { method, host, spellings } = this.#downstream.request;
    const current = this.#context.snapshot.router.match(method, host, spellings);
    return typeof current === 'object' && current.limits.composition.requiresCustomer;
  }

  /** Whether the request is in the queue of a limit. */
  get isQueued(): boolean {
    return this.#wait instanceof QueueWait && this.#wait.queuedAt !== undefined;
  }

  /** Begins the admission. If no step has to wait, the handler is called before this returns. */
  start(): void {
    this.#identifyCaller();
  }

  /** Fails a request whose body has stalled. `now` is in monotonic milliseconds. */
  tick(now: number): void {
    const idleMs = this.#context.server.streamIdleTimeoutMs;
    if (idleMs <= 0 || !(this.#wait instanceof AwaitedBody)) return;

    const error = this.#wait.timeoutError(now, idleMs);
    if (error !== undefined) this.#handler.respondWithError(error);
  }

  /**
   * Stops waiting for the body, or takes the request out of its queue. The handler gets no further
   * calls. After the decision, this has no effect.
   */
  abort(): void {
    this.#isAborted = true;
    this.#abortWait();
    if (this.#abandonSteps !== undefined) for (const abandon of this.#abandonSteps) abandon();
  }

  #abortWait(): void {
    const wait = this.#wait;
    if (wait === undefined) return;

    this.#wait = undefined;
    if (wait instanceof QueueWait) this.#report.recordQueueLeft(wait);
    wait.abort();
  }

  /**
   * Runs a step that follows a wait, and charges its time to the address of the connection. If that
   * address has used up its work budget, the step runs with a later budget. Never throws.
   *
   * The client controls when the waits for its tokens and bodies end. It could otherwise collect
   * thousands of requests with expensive cookies, and have the rules evaluated for all of them in
   * one iteration of the event loop.
   *
   * The step of an aborted request is dropped instead of waiting, because no connection counts the
   * memory of such a request. Like a request that was never read, it counts toward no limit.
   */
  runWhenBudgetAllows(step: () => void): void {
    const { clock, readScheduler } = this.#context;
    const { client, user } = this.#downstream;
    const run = (): void => {
      const startedAt = clock.monotonic();
      runGuarded(user, step);
      readScheduler.chargeTime(client.address, clock.monotonic() - startedAt);
    };

    if (!readScheduler.mustWait(client.address)) run();
    else if (!this.#isAborted) {
      this.#abandonSteps ??= [];
      this.#abandonSteps.push(readScheduler.wait(client.address, run));
    }
  }

  // Step 4: identify

  /** Finds out who sends the request. */
  #identifyCaller(): void {
    const downstream = this.#downstream;
    if (downstream.blockedCaller !== undefined) {
      this.#identified(downstream.blockedCaller, false);
      return;
    }

    const { limits } = this.#route;
    if (limits.body !== undefined) downstream.describeForwarding(this.#route);

    const hasNoBody = downstream.received.complete && downstream.body === undefined;
    const mayNeedBody = !hasNoBody && limits.body !== undefined;
    const caller = limits.identify(downstream.request);
    if (caller instanceof Promise) this.#awaitCaller(caller, mayNeedBody);
    else this.#identified(caller, mayNeedBody);
  }

  /** Waits until the token of the caller has been verified. */
  #awaitCaller(caller: Promise<Caller>, mayNeedBody: boolean): void {
    this.#downstream.resumeAfterIdentification(caller, (found) => {
      // If the customer is removed while the next step waits, the sweep has to know the caller.
      this.#downstream.caller = found;
      this.runWhenBudgetAllows(() => this.#identified(found, mayNeedBody));
    });
  }

  /** Continues with the detour "receive body" if limits need the body, or else decides. */
  #identified(caller: Caller, mayNeedBody: boolean): void {
    const downstream = this.#downstream;
    const { limits } = this.#route;
    downstream.caller = caller;
    if (downstream.announcesTooMuch(this.#route, this.#context.server) && !caller.refusal) {
      this.#refuseBody(HTTP_ERRORS.bodyTooLarge);
      return;
    }

    const needed = mayNeedBody ? limits.bodyOf(downstream.request, caller) : undefined;
    const awaitsBody = needed !== undefined || (limits.hasFair && this.#canBufferBody());
    // If the client has left during the verification, Sluice no longer waits for its body. Without
    // such a wait, the limits are still asked, so that the verification is not free for the client.
    if (awaitsBody && this.#isAborted) return;

    // Blocked clients and invalid tokens are denied before their body is read.
    if (!awaitsBody || caller.refusal !== undefined) this.#decide();
    else if (needed === undefined) this.#awaitBody({ error: undefined });
    else this.#receiveBody(needed);
  }

  // Steps 5 to 7: demand, evaluate, decide

  /** Lets the limiter check and charge the limits of the route. One call takes all three steps. */
  #decide(): void {
    const { limits } = this.#route;
    if (limits.mayWait) {
      this.#decideOrWait();
      return;
    }

    const { request, trace, caller } = this.#downstream;
    const outcome = limits.decide(request, { caller, trace, alternatives: 'all' });
    if (outcome instanceof Promise) {
      void this.#downstream.resumeAfter(outcome, (known) => this.#conclude(known), settleUnwanted);
    } else this.#conclude(outcome);
  }

  /** Passes the decision to the handler, unless the request takes another route. */
  #conclude(outcome: Outcome): void {
    if (this.#isAborted) {
      // The client has left, or has got an error. Its permits must be released nevertheless.
      settleUnwanted(outcome);
      return;
    }
    if (outcome.kind === 'reroute') {
      this.#takeAlternative(outcome.route);
      return;
    }

    const now = this.#context.clock.monotonic();
    this.#decision = outcome;
    this.#report.recordDecision(this.#route, outcome, now);
    // A request that an alternative denies too gets the headers of the route that it has matched.
    if (outcome.kind !== 'pass') this.#route = this.#matchedRoute ?? this.#route;
    this.#handler.decided(outcome, now);
  }

  /** Returns to "identify" with the route in `otherwise` of the limit that has denied. */
  #takeAlternative(alternative: Route): void {
    this.#matchedRoute ??= this.#route;
    this.#route = alternative;
    this.#report.recordReroute();
    this.#identifyCaller();
  }

  // The detour "receive body", before step 5

  /** Receives the body before the decision, because limits read it. */
  #receiveBody(needed: NeededBody): void {
    const { received, request, bodyReading: last } = this.#downstream;
    const hasSamePath = last !== undefined && last.upstreamPath === request.upstreamPath;
    if (hasSamePath && isDeepStrictEqual(last.needed, needed)) {
      this.bodyRead(request.bodyError);
      return;
    }

    request.setBody(undefined);
    const isLlmCall = needed.isLlmCall?.(request) === true;
    const maxBytes = isLlmCall ? MAX_LLM_BODY_BYTES : MAX_READ_BYTES;
    const mayBeCompressed = isLlmCall && !needed.isRequired;
    const format = formatOf(received.head.raw, needed.isAlwaysJson?.(request), mayBeCompressed);
    if (format !== undefined && !this.#downstream.announcesMoreThan(maxBytes)) {
      this.#awaitBody({ needed, format, maxBytes, isLlmCall });
      return;
    }

    const error = format === undefined ? HTTP_ERRORS.mediaType : HTTP_ERRORS.bodyTooLarge;
    if (!needed.isRequired && this.#route.limits.hasFair && this.#canBufferBody()) {
      this.#awaitBody({ error });
    } else this.bodyRead(error);
  }

  /** Whether more of the body is to come, and the client will send it without a response. */
  #canBufferBody(): boolean {
    const { complete, framing, version } = this.#downstream.received;
    if (complete) return false;

    // In a stream in both directions, as in gRPC, the client may wait for the response.
    const mayBeDuplex = version === '2' && framing !== 'length';
    return !mayBeDuplex || this.#snapshot.upstreamOf(this.#route)?.options.http2 !== true;
  }

  /** Waits for the body. A body that is not parsed is only buffered, for a limit with `fair`. */
  #awaitBody(use: BodyParsing | BodyBuffering): void {
    assert(this.#wait === undefined, 'a request has one wait at a time');

    const downstream = this.#downstream;
    this.#wait = new AwaitedBody(downstream, this, this.#context, this.#route, use);
    this.#wait.start(downstream.heldBody(this.#route, this.#context.server));
  }

  /**
   * Ends the wait for the body. An `error` means that the body could not be read: the request then
   * fails if its limits require the body, and is decided without the body otherwise. A limit on LLM
   * calls can still refuse it, if that limit turns out to need the body.
   */
  bodyRead(error: HttpError | undefined): void {
    this.#abortWait();
    if (this.#isAborted) return;

    const { request, caller } = this.#downstream;
    const needed = this.#route.limits.bodyOf(request, caller);
    this.#downstream.bodyReading = { needed, upstreamPath: request.upstreamPath };
    request.bodyError = error;
    this.#report.recordBodyRead();
    const isRefused = error !== undefined && needed?.isRequired === true;
    if (isRefused) this.#refuseBody(error);
    else this.#decide();
  }

  /**
   * Refuses a request that waits for its body, and that no limit has charged yet. Returns false,
   * and does nothing, in any other step.
   */
  refuseAwaitedBody(error: HttpError): boolean {
    if (!(this.#wait instanceof AwaitedBody)) return false;

    this.#abortWait();
    this.#refuseBody(error);
    return true;
  }

  /** Charges the client address, and responds with `error` unless that address gets a 429. */
  #refuseBody(error: HttpError): void {
    const { request, caller, trace } = this.#downstream;
    const charged = this.#route.limits.chargeAddress(UNLIMITED, { request, caller }, trace);
    void this.#downstream.resumeAfter(Promise.resolve(charged), (decision) => {
      if (this.#isAborted) return;

      if (decision.response === undefined) {
        this.#decision = decision;
        this.#handler.respondWithError(error);
      } else this.#conclude(decision);
    });
  }

  /** Ends the wait for the body with the denial of a limit that does not need the body. */
  deniedWithoutBody(denial: RequestDecision): void {
    this.#abortWait();
    this.#conclude(denial);
  }

  // The detour "wait", in which the limiter repeats step 6

  /** Decides on a request whose limits may keep it in a queue instead of denying it. */
  #decideOrWait(): void {
    if (this.#isAborted) return;
    // After a reload, the request starts again, so that it does not join a queue with old limits.
    if (this.#snapshot !== this.#context.snapshot) {
      this.#startAgain();
      return;
    }

    assert(this.#wait === undefined, 'a request has one wait at a time');
    const downstream = this.#downstream;
    const upstream = this.#snapshot.upstreamOf(this.#route);
    const wait = new QueueWait(downstream, this, this.#context, this.#route, upstream);
    this.#wait = wait;

    const { request, trace, caller } = downstream;
    const options = { caller, trace, waiting: wait, alternatives: 'all' } as const;
    const outcome = this.#route.limits.decide(request, options);
    if (outcome instanceof Promise) {
      void downstream.resumeAfter(outcome, (known) => this.#waited(wait, known), settleUnwanted);
    } else this.#waited(wait, outcome);
  }

  /** Acts on the final outcome, unless the wait has been aborted. */
  #waited(wait: QueueWait, outcome: Outcome): void {
    if (wait !== this.#wait) {
      settleUnwanted(outcome);
      return;
    }

    // From here on, the exchange settles the charges, even after a bug in the next steps.
    if (outcome.kind === 'pass') this.#decision = outcome;
    assert(!this.#isAborted, 'an aborted admission has no wait');

    this.#wait = undefined;
    this.#report.recordQueueLeft(wait, outcome.waitedMs);
    wait.end();
    this.#conclude(outcome);
  }

  /**
   * Moves a waiting request to its route in the active configuration, and returns that route.
   *
   * Returns undefined if the request has no route now, if it waits on an alternative route, or if
   * the new limits need to know other things about its sender or its body. The request then leaves
   * its queue and starts again.
   */
  followReload(): Route | undefined {
    const { snapshot } = this.#context;
    if (snapshot === this.#snapshot) return this.#route;

    const downstream = this.#downstream;
    const route = snapshot.router.find(downstream.request);
    const isOnAlternative = this.#matchedRoute !== undefined;
    if (route === undefined || isOnAlternative || !downstream.isPreparedFor(route, this.#route)) {
      this.#abortWait();
      // The queue does not expect a request to enter while the queue applies a reload.
      queueMicrotask(() => this.#startAgain());
      return undefined;
    }

    this.#snapshot = snapshot;
    this.#route = route;
    if (route.limits.body !== undefined) downstream.describeForwarding(route);
    return route;
  }

  /** Ends the admission without a decision. The exchange creates a new one for the new route. */
  #startAgain(): void {
    if (!this.#isAborted) this.#handler.startAgain();
  }
}
