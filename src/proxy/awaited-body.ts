/**
 * The step "receive body" of an admission: the decision waits, because a limit reads the body, or
 * because a limit has `fair`, whose capacity a client must not hold while it is still sending.
 *
 * A request whose body takes longer than one iteration of the event loop is first checked by the
 * limits that do not need the body, so that a denied client cannot make Sluice buffer and parse
 * megabytes. Redis and leaders are not asked for this, so allowed requests never cost a second
 * round trip.
 *
 * The body of an LLM call can have 32 MiB, so it waits for its memory (`body-allowance.ts`). It
 * can also be compressed (`decompress-body.ts`).
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../base/clock.ts';
import { countedAddress } from '../base/network/counted-address.ts';
import type { Steps } from '../base/steps.ts';
import { runAtOnce, STEP_BYTES } from '../base/steps.ts';
import { runGuarded } from '../http/guard.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import { isEditableLlmCall } from '../limiter/costs/llm/endpoint.ts';
import type { RequestDecision } from '../limiter/deciding/request-decision.ts';
import type { BodyMemory } from '../overload/body-memory.ts';
import type { Ending, StepQueue } from '../overload/step-queue.ts';
import type { Compression } from '../request/body/compressed-body.ts';
import type { BodyParsing } from '../request/body/request-fields.ts';
import { failedFields, readFields } from '../request/body/request-fields.ts';
import { BodyAllowance, SMALL_CALL_BYTES } from './body-allowance.ts';
import { FAIR_BUFFER_BYTES } from './buffered-response.ts';
import { decompressBody } from './decompress-body.ts';
import type { Downstream } from './downstream.ts';
import type { BodyReader, RequestBody } from './forwarding/request-body.ts';
import type { Route } from './router.ts';

/** What all awaited bodies of a gateway share. */
export interface AwaitedBodyContext {
  readonly clock: Clock;
  /** When the next tick is due, in monotonic milliseconds. */
  readonly nextTickAt: number;
  /** Reads the fields of large request bodies. */
  readonly bodySteps: StepQueue;
  readonly bodyMemory: BodyMemory;
  readonly snapshot: { readonly ipv6Prefix: number };
}

/** A body is only received, up to {@link FAIR_BUFFER_BYTES}. */
export interface BodyBuffering {
  /** Why its fields cannot be read, if limits would read them. */
  readonly error: HttpError | undefined;
}

/** Runs the steps of the wait for a body, and learns how that wait has ended. */
export interface AwaitedBodyHandler {
  /** Runs a step immediately, or when the address of the connection has a new work budget. */
  runWhenBudgetAllows(step: () => void): void;
  /** The fields are in `request.body`, unless an `error` says why they could not be read. */
  bodyRead(error: HttpError | undefined): void;
  /** A limit that does not need the body has denied the request. */
  deniedWithoutBody(denial: RequestDecision): void;
}

/**
 * Collects a request body, and stores the fields that limits need in `request.body`. Unless it is
 * aborted or the response begins, it ends with one call of its handler.
 */
export class AwaitedBody implements BodyReader {
  readonly #downstream: Downstream;
  readonly #handler: AwaitedBodyHandler;
  readonly #context: AwaitedBodyContext;
  readonly #route: Route;
  /** The address under which the reading of a large body is queued. */
  readonly #address: string;
  readonly #use: BodyParsing | BodyBuffering;
  /** It is undefined if the body does not wait for memory. */
  readonly #allowance: BodyAllowance | undefined = undefined;
  /** The steps that join the complete body, or read its fields. */
  #steps: Steps<Ending> | undefined = undefined;
  /**
   * The check without the body, which begins at the end of the iteration in which the request
   * arrives.
   */
  #earlyCheck: Promise<void> | undefined = undefined;
  #isAborted = false;
  /** When the client last sent a part of the body, rounded up to the next tick. */
  #movedAt: number;

  constructor(
    downstream: Downstream,
    handler: AwaitedBodyHandler,
    context: AwaitedBodyContext,
    route: Route,
    use: BodyParsing | BodyBuffering,
  ) {
    this.#downstream = downstream;
    this.#handler = handler;
    this.#context = context;
    this.#route = route;
    this.#address = countedAddress(downstream.request.clientIp, context.snapshot.ipv6Prefix);
    this.#use = use;
    if (!('error' in use) && use.isLlmCall) {
      this.#allowance = new BodyAllowance(downstream, context.bodyMemory, this.#address, use);
    }
    this.#movedAt = context.nextTickAt;
  }

  /** Begins to collect the body. */
  start(body: RequestBody): void {
    // Most bodies are small and arrive in this iteration. Their requests need only one check.
    const checkEarly = (): void => {
      this.#earlyCheck = this.#checkWithoutBody();
    };
    this.#context.clock.endOfIteration(() => this.#runIfAwaited(checkEarly));
    body.collect(this, 'error' in this.#use ? FAIR_BUFFER_BYTES : this.#use.maxBytes);
  }

  /** Abandons the reading of fields. The handler gets no further calls. */
  abort(): void {
    this.#isAborted = true;
    this.#downstream.bodyClaim?.stopWaiting();
    if (this.#steps !== undefined) this.#context.bodySteps.remove(this.#address, this.#steps);
  }

  /** Returns an error if the body has waited more than `idleMs` for memory, or for its client. */
  timeoutError(now: number, idleMs: number): HttpError | undefined {
    const { received, response, bodyClaim } = this.#downstream;
    const waitingSince = bodyClaim?.waitingSince;
    if (waitingSince !== undefined) {
      return now - waitingSince > idleMs ? HTTP_ERRORS.memory : undefined;
    }

    if (received.complete || response.started) return undefined;
    if (received.isDelayed) this.#movedAt = now;

    return now - this.#movedAt > idleMs ? HTTP_ERRORS.streamIdle : undefined;
  }

  /** Notes that a part of the body has arrived, and pauses a body that has to wait for memory. */
  bodyMoved(): void {
    this.#movedAt = this.#context.nextTickAt;
    if (this.#isAborted) return;

    this.#allowance?.bodyMoved(() => {
      // The client is not idle for the time that it was paused.
      this.#movedAt = this.#context.nextTickAt;
    });
  }

  /** Reads the complete body, once there is memory for its copies. */
  bodyBuffered(content: Buffer): void {
    if (this.#isAborted) return;

    const use = this.#use;
    if ('error' in use) {
      this.#runIfAwaited(() => this.#end(use.error));
      return;
    }

    if (this.#allowance === undefined) this.#parse(content, use);
    else this.#allowance.whenCopiesFit(content.length, () => this.#readLlmCall(content, use));
  }

  #readLlmCall(content: Buffer, parsing: BodyParsing): void {
    const compression = parsing.format.kind === 'json' ? parsing.format.compression : undefined;
    if (compression === undefined || content.length === 0) this.#parse(content, parsing);
    else this.#runIfAwaited(() => this.#readCompressed(content, compression, parsing));
  }

  #readCompressed(content: Buffer, compression: Compression, parsing: BodyParsing): void {
    decompressBody(this.#downstream, content, compression, {
      maxBytes: parsing.maxBytes,
      isWanted: () => this.#isAwaited(),
      done: (result) => {
        this.#allowance?.decompressed(content.length, this.#downstream.decompressedBytes);
        if (Symbol.iterator in result) this.runInSteps(this.#joinAndParse(result, parsing));
        else this.#end(result);
      },
    });
  }

  *#joinAndParse(join: Steps<Buffer>, parsing: BodyParsing): Steps<void> {
    this.#parse(yield* join, parsing);
  }

  /** Runs a computation between other requests, unless the wait is aborted. */
  runInSteps(steps: Steps<void>): void {
    if (this.#isAborted) return;

    this.#steps = this.#guardedSteps(steps);
    this.#context.bodySteps.add(this.#address, this.#steps);
  }

  /** The end of a large body is heavy, because forwarding it fills a socket with megabytes. */
  *#guardedSteps(steps: Steps<void>): Steps<Ending> {
    const { user, received, decompressedBytes } = this.#downstream;
    try {
      yield* steps;
    } catch (error) {
      user.onBug(error);
    }
    return Math.max(received.received, decompressedBytes) > SMALL_CALL_BYTES ? 'heavy' : 'light';
  }

  /** Reads a small body in one step, and a large body in steps between other requests. */
  #parse(content: Buffer, parsing: BodyParsing): void {
    const steps = this.#readFields(content, parsing);
    if (content.length <= STEP_BYTES) this.#runIfAwaited(() => runAtOnce(steps));
    else this.runInSteps(steps);
  }

  /** Stops waiting for a body that has grown too large to be collected. */
  bodyStreams(): void {
    // The body of an aborted wait must not keep growing either.
    this.#downstream.body?.pause();
    this.#downstream.bodyClaim?.stopWaiting();

    const error = 'error' in this.#use ? this.#use.error : HTTP_ERRORS.bodyTooLarge;
    this.#runIfAwaited(() => this.#end(error));
  }

  /** Runs a step within the work budget, unless the wait for the body has ended by then. */
  #runIfAwaited(step: () => void): void {
    if (!this.#isAwaited()) return;

    this.#handler.runWhenBudgetAllows(() => {
      if (this.#isAwaited()) step();
    });
  }

  #isAwaited(): boolean {
    return !this.#isAborted && !this.#downstream.response.started;
  }

  /** Ends the wait of a client that is known to be denied. Other clients may send their body. */
  #checkWithoutBody(): Promise<void> {
    const { request, response, caller } = this.#downstream;
    const checked = this.#route.limits.deniesWithoutBody(request, caller);
    return this.#downstream.resumeAfter(checked, (denial) => {
      if (!this.#isAwaited()) return;

      if (denial !== undefined) this.#handler.deniedWithoutBody(denial);
      else if (response.awaitsContinue) response.writeContinue();
    });
  }

  /** Reads the fields of the complete body, and asks for the decision. */
  *#readFields(content: Buffer, parsing: BodyParsing): Steps<void> {
    const { request } = this.#downstream;
    const isEmpty = content.length === 0;
    try {
      // Prompts contain URLs with any parameters, and LLM APIs do not read their JSON as a form.
      const hasPrompt =
        parsing.needed.keyAndConditionPaths.length > 0 && isEditableLlmCall(request);
      const needed = hasPrompt ? { ...parsing.needed, keyAndConditionPaths: [] } : parsing.needed;
      request.setBody(isEmpty ? undefined : yield* readFields(parsing.format, content, needed));
    } catch (error) {
      request.setBody(failedFields(error));
    }

    this.#end(isEmpty || request.body !== undefined ? undefined : HTTP_ERRORS.body);
  }

  #end(error: HttpError | undefined): void {
    const decide = (): void => {
      if (this.#isAwaited()) this.#handler.bodyRead(error);
    };
    // Two checks at the same time would count a denial twice.
    if (this.#earlyCheck === undefined) runGuarded(this.#downstream.user, decide);
    else void this.#downstream.resumeAfter(this.#earlyCheck, () => this.#runIfAwaited(decide));
  }
}
