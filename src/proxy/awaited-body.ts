/**
 * The phase "receive body" of an exchange: the decision waits, because a limit reads the body.
 *
 * A request whose body takes longer than one turn of the event loop is first checked by the limits
 * that do not need the body, so that a denied client cannot make Sluice buffer and parse megabytes.
 * Redis and leaders are not asked for this, so allowed requests never cost a second round trip.
 */
import type { Buffer } from 'node:buffer';
import type { Steps } from '../core/steps.ts';
import { runAtOnce, STEP_BYTES } from '../core/steps.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import { isKnownLlmCall } from '../limiter/costs/llm/llm-request.ts';
import type { BodyFormat, NeededBody } from '../request/body/request-fields.ts';
import { failedFields, readFields } from '../request/body/request-fields.ts';
import type { Exchange, ExchangeContext } from './exchange.ts';
import type { BodyReader, RequestBody } from './forwarding/request-body.ts';
import type { Route } from './router.ts';

/** The largest body that limits can read: 8 MiB. */
export const MAX_READ_BYTES = 8_388_608;

/**
 * Collects a request body, and stores the fields that limits need in `request.body`. Unless it is
 * stopped or the response begins, it ends with one call of `bodyRead` or `deniedWithoutBody` of the
 * exchange.
 */
export class AwaitedBody implements BodyReader {
  readonly #exchange: Exchange;
  readonly #context: ExchangeContext;
  readonly #route: Route;
  readonly #needed: NeededBody;
  readonly #format: BodyFormat;
  /** Reads the fields once the body is complete. It is undefined until then. */
  #steps: Steps<void> | undefined = undefined;
  /** The check without the body. It is undefined in the turn in which the request begins. */
  #earlyCheck: Promise<void> | undefined = undefined;
  #isStopped = false;
  /** When the client last sent a part of the body, in monotonic milliseconds. */
  movedAt: number;

  constructor(
    exchange: Exchange,
    context: ExchangeContext,
    route: Route,
    needed: NeededBody,
    format: BodyFormat,
  ) {
    this.#exchange = exchange;
    this.#context = context;
    this.#route = route;
    this.#needed = needed;
    this.#format = format;
    this.movedAt = context.coarseNow;
  }

  /** Begins to collect the body. */
  start(body: RequestBody): void {
    // Most bodies are small and arrive in this turn. Their requests need only one check.
    this.#context.clock.endOfTurn(() => {
      if (this.#isAwaited()) this.#earlyCheck = this.#checkWithoutBody();
    });
    body.collect(this, MAX_READ_BYTES);
  }

  /** Abandons the reading of fields. The exchange gets no further calls. */
  stop(): void {
    this.#isStopped = true;
    if (this.#steps !== undefined) this.#context.bodySteps.remove(this.#steps);
  }

  /** Notes that a part of the body has arrived. */
  bodyMoved(): void {
    this.movedAt = this.#context.coarseNow;
  }

  /** Reads a small body at once, and a large body in steps between other requests. */
  bodyBuffered(content: Buffer): void {
    if (this.#isStopped) return;

    this.#steps = this.#readFields(content);
    if (content.length <= STEP_BYTES) runAtOnce(this.#steps);
    else this.#context.bodySteps.add(this.#steps);
  }

  /** Gives up on a body that has grown beyond {@link MAX_READ_BYTES}. */
  bodyStreams(): void {
    if (this.#isStopped) return;

    this.#exchange.body?.pause();
    this.#exchange.bodyRead(this.#route, HTTP_ERRORS.bodyTooLarge);
  }

  #isAwaited(): boolean {
    return !this.#isStopped && !this.#exchange.response.started;
  }

  /** Ends the wait of a client that is known to be denied. Other clients may send their body. */
  async #checkWithoutBody(): Promise<void> {
    const { request, response, caller } = this.#exchange;
    const denial = await this.#route.limits.deniesWithoutBody(request, caller);
    if (!this.#isAwaited()) return;

    if (denial !== undefined) this.#exchange.deniedWithoutBody(this.#route, denial);
    else if (response.awaitsContinue) response.writeContinue();
  }

  /** Reads the fields of the complete body, and asks for the decision. */
  *#readFields(content: Buffer): Steps<void> {
    const { request } = this.#exchange;
    const isEmpty = content.length === 0;
    // Prompts contain URLs with any parameters, and LLM APIs do not read their JSON as a form.
    const hasPrompt = this.#needed.keyPaths.length > 0 && isKnownLlmCall(request);
    const needed = hasPrompt ? { ...this.#needed, keyPaths: [] } : this.#needed;
    try {
      request.body = isEmpty ? undefined : yield* readFields(this.#format, content, needed);
    } catch (error) {
      request.body = failedFields(error);
    }

    const error = isEmpty || request.body !== undefined ? undefined : HTTP_ERRORS.body;
    const decide = (): void => {
      if (this.#isAwaited()) this.#exchange.bodyRead(this.#route, error);
    };
    // Two checks at the same time would count a denial twice.
    if (this.#earlyCheck === undefined) decide();
    else void this.#earlyCheck.then(decide);
  }
}
