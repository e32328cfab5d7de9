/** The spans of one sampled request, and their attributes. */

import { FIRST_CLIENT_ERROR, FIRST_SERVER_ERROR } from '../../base/network/statuses.ts';
import { detached } from '../../base/text/detached.ts';
import { cutIfLong } from '../../base/text/long-text.ts';
import type { FailurePolicy } from '../../base/vocabulary/limit-options.ts';
import type { SharingName } from '../../base/vocabulary/sharings.ts';
import type {
  LimitDecision,
  RequestEvent,
  RequestTrace,
  TracedRequest,
} from '../../base/vocabulary/telemetry.ts';
import type { Attributes, Span, SpanExporter } from './span-exporter.ts';
import type { Ids, TraceContext } from './trace-context.ts';
import { traceFields } from './trace-context.ts';

/** The identity and start of a trace, and the exporter that receives its spans. */
export interface SampledTraceOptions {
  readonly traceId: string;
  readonly caller: TraceContext | undefined;
  /** The start of the request, in monotonic milliseconds. */
  readonly at: number;
  /**
   * The Unix time in milliseconds at which the monotonic clock was 0. All spans of a trace share
   * this value, so that they stay in order.
   */
  readonly epoch: number;
  readonly ids: Ids;
  readonly spans: SpanExporter;
}

/** Attempts beyond this number have no span, which bounds the spans of a request. */
const MAX_ATTEMPTS = 32;

/**
 * Records one request, and creates its spans when it has ended. Attributes follow OpenTelemetry's
 * conventions for HTTP spans (https://opentelemetry.io/docs/specs/semconv/http/http-spans/); others
 * start with `sluice.`. They contain the path, but neither query, headers, client address nor keys.
 */
export class SampledTrace implements RequestTrace {
  readonly traceId: string;
  readonly #options: SampledTraceOptions;
  readonly #spanId: string;
  readonly #limits: string[] = [];
  readonly #sharings: string[] = [];
  readonly #decisions: string[] = [];
  readonly #fallbacks: string[] = [];
  readonly #roundTrips: RoundTrip[] = [];
  #decision: { readonly at: number; readonly outcome: RequestEvent['outcome'] } | undefined =
    undefined;
  readonly #attempts: Attempt[] = [];
  #currentAttempt: Attempt | undefined = undefined;

  constructor(options: SampledTraceOptions) {
    this.traceId = options.traceId;
    this.#options = options;
    this.#spanId = options.ids.span();
  }

  roundTrip(sharing: SharingName, from: number, to: number, error: string | undefined): void {
    this.#roundTrips.push({ sharing, from, to, error });
  }

  decided(limit: string, sharing: SharingName, decision: LimitDecision): void {
    this.#limits.push(limit);
    this.#sharings.push(sharing);
    this.#decisions.push(decision);
  }

  fallback(limit: string, policy: FailurePolicy): void {
    this.#fallbacks.push(`${limit}=${policy}`);
  }

  decisionEnded(at: number, limits: readonly string[], outcome: RequestEvent['outcome']): void {
    if (limits.length > 0) this.#decision = { at, outcome };
  }

  attempt(origin: string, at: number): readonly string[] {
    const spanId = this.#options.ids.span();
    this.attemptEnded(at, 0, undefined);
    const attempt: Attempt = { spanId, origin, from: at, to: at, status: 0, error: undefined };
    if (this.#attempts.length < MAX_ATTEMPTS) this.#attempts.push(attempt);
    this.#currentAttempt = attempt;
    return traceFields(this.traceId, spanId, true, this.#options.caller);
  }

  attemptEnded(at: number, status: number, error: string | undefined): void {
    const attempt = this.#currentAttempt;
    if (attempt === undefined) return;
    this.#currentAttempt = undefined;
    attempt.to = at;
    attempt.status = status;
    attempt.error = error;
  }

  finished(event: RequestEvent, request: TracedRequest, at: number): void {
    this.attemptEnded(at, event.status, event.error);
    const { caller, at: from } = this.#options;
    this.#addSpan(this.#spanId, caller?.spanId, from, at, {
      kind: 'server',
      name: serverSpanName(event, request),
      failed: hasServerFailed(event),
      attributes: serverAttributes(event, request),
    });

    const decidingFrom = this.#addWaitSpan(event, at);
    this.#addDecisionSpans(decidingFrom);
    for (const [i, attempt] of this.#attempts.entries()) {
      this.#addSpan(attempt.spanId, this.#spanId, attempt.from, attempt.to, {
        kind: 'client',
        name: methodName(event.method),
        failed: attempt.error !== undefined || attempt.status >= FIRST_CLIENT_ERROR,
        attributes: attemptAttributes(attempt, event, i),
      });
    }
  }

  /**
   * Exports the span of the time in queues, if the request has waited. The wait has ended with the
   * last check of the request, or else with the request, at `endedAt`.
   *
   * @returns the time at which the span of the decision starts, so that it excludes the wait
   */
  #addWaitSpan({ waitedMs }: RequestEvent, endedAt: number): number {
    const { at: startedAt, ids } = this.#options;
    if (waitedMs === undefined) return startedAt;

    const to = this.#roundTrips[0]?.from ?? this.#decision?.at ?? endedAt;
    this.#addSpan(ids.span(), this.#spanId, Math.max(startedAt, to - waitedMs), to, {
      kind: 'internal',
      name: 'sluice.wait',
      failed: false,
      attributes: {},
    });
    return to;
  }

  /** Exports the span of the decision, and a child span for each round trip to a store or peer. */
  #addDecisionSpans(from: number): void {
    const decision = this.#decision;
    if (decision === undefined) return;

    const attributes: Attributes = { 'sluice.result': decision.outcome };
    if (this.#limits.length > 0) {
      attributes['sluice.limits'] = this.#limits;
      attributes['sluice.sharings'] = this.#sharings;
      attributes['sluice.results'] = this.#decisions;
    }
    if (this.#fallbacks.length > 0) attributes['sluice.fallbacks'] = this.#fallbacks;

    const { ids } = this.#options;
    const spanId = ids.span();
    const name = 'sluice.decide';
    this.#addSpan(spanId, this.#spanId, from, decision.at, {
      kind: 'internal',
      name,
      failed: false,
      attributes,
    });

    for (const { sharing, from: sentAt, to, error } of this.#roundTrips) {
      this.#addSpan(ids.span(), spanId, sentAt, to, {
        kind: 'client',
        name: `sluice.ask ${sharing}`,
        failed: error !== undefined,
        attributes: {
          'sluice.sharing': sharing,
          ...(sharing === 'redis' && { 'db.system.name': 'redis' }),
          ...(error !== undefined && { 'error.type': error }),
        },
      });
    }
  }

  /** Exports a span of this trace. `from` and `to` are monotonic milliseconds. */
  #addSpan(
    spanId: string,
    parentId: string | undefined,
    from: number,
    to: number,
    rest: Pick<Span, 'kind' | 'name' | 'failed' | 'attributes'>,
  ): void {
    const { caller, epoch, spans } = this.#options;
    spans.add({
      traceId: this.traceId,
      spanId,
      parentId,
      remoteParent: rest.kind === 'server' && parentId !== undefined,
      state: caller?.state,
      start: epoch + from,
      end: epoch + Math.max(from, to),
      ...rest,
    });
  }
}

/** A sharing strategy's call to a store or to peers. */
interface RoundTrip {
  readonly sharing: SharingName;
  readonly from: number;
  readonly to: number;
  readonly error: string | undefined;
}

/** A request to one server of the upstream. */
export interface Attempt {
  readonly spanId: string;
  readonly origin: string;
  readonly from: number;
  to: number;
  status: number;
  error: string | undefined;
}

/**
 * Returns the method and the path pattern of the route. The path itself is not used, because the
 * number of span names must be small.
 */
export function serverSpanName({ method }: RequestEvent, { route }: TracedRequest): string {
  const pattern = route?.match.path;
  return pattern === undefined ? methodName(method) : `${methodName(method)} ${pattern}`;
}

/** The known methods. Any other method is `_OTHER` in attributes, and `HTTP` in span names. */
const METHODS = new Set([
  'CONNECT',
  'DELETE',
  'GET',
  'HEAD',
  'OPTIONS',
  'PATCH',
  'POST',
  'PUT',
  'QUERY',
  'TRACE',
]);

function methodName(method: string): string {
  return METHODS.has(method) ? method : 'HTTP';
}

/** Values that clients choose are cut after this many characters. */
const MAX_PATH_LENGTH = 256;
const MAX_HOST_LENGTH = 253;
const MAX_METHOD_LENGTH = 32;

/** Copies a part of a request, so that a waiting span does not keep the whole header. */
function attributeOf(sent: string, maxLength: number): string {
  return detached(cutIfLong(sent, maxLength));
}

/** Returns the attributes of the span that covers the whole request. */
export function serverAttributes(event: RequestEvent, request: TracedRequest): Attributes {
  const attributes: Attributes = {
    'url.scheme': request.scheme,
    'url.path': attributeOf(event.path, MAX_PATH_LENGTH),
    'network.protocol.version': request.httpVersion,
    'http.response.status_code': event.status,
    'sluice.outcome': event.outcome,
  };
  addMethod(attributes, event.method);
  addServer(attributes, request.authority);

  const pattern = request.route?.match.path;
  if (pattern !== undefined) attributes['http.route'] = pattern;
  if (event.route !== '') attributes['sluice.route'] = event.route;
  if (event.upstream !== undefined) attributes['sluice.upstream'] = event.upstream;
  if (event.waitedMs !== undefined) attributes['sluice.waited_ms'] = Math.round(event.waitedMs);
  if (event.error !== undefined) attributes['sluice.error'] = event.error;
  if (hasServerFailed(event)) attributes['error.type'] = event.error ?? String(event.status);
  return attributes;
}

/** Whether the span of the whole request has failed. A 4xx status is the fault of the client. */
function hasServerFailed({ status, error }: RequestEvent): boolean {
  if (status >= FIRST_SERVER_ERROR) return true;
  return error !== undefined && status < FIRST_CLIENT_ERROR;
}

/** Returns the attributes of the span of an attempt. The first attempt has the index 0. */
export function attemptAttributes(
  attempt: Attempt,
  event: RequestEvent,
  index: number,
): Attributes {
  const path = event.path === '*' ? '' : attributeOf(event.path, MAX_PATH_LENGTH);
  const attributes: Attributes = { 'url.full': attempt.origin + path };
  addMethod(attributes, event.method);
  addServer(attributes, attempt.origin.replace(/^(?:unix:|https?:\/\/)/, ''));

  if (attempt.status > 0) attributes['http.response.status_code'] = attempt.status;
  if (attempt.error !== undefined) attributes['error.type'] = attempt.error;
  else if (attempt.status >= FIRST_CLIENT_ERROR) attributes['error.type'] = String(attempt.status);
  if (index > 0) attributes['http.request.resend_count'] = index;
  if (event.upstream !== undefined) attributes['sluice.upstream'] = event.upstream;
  return attributes;
}

function addMethod(attributes: Attributes, method: string): void {
  const isKnown = METHODS.has(method);
  attributes['http.request.method'] = isKnown ? method : '_OTHER';
  if (!isKnown && method !== '')
    attributes['http.request.method_original'] = attributeOf(method, MAX_METHOD_LENGTH);
}

/** Adds the address and port of the server, from a host with an optional port. */
function addServer(attributes: Attributes, authority: string): void {
  if (authority === '') return;
  const colon = authority.lastIndexOf(':');
  const port = colon === -1 || authority.endsWith(']') ? '' : authority.slice(colon + 1);
  const host = port === '' ? authority : authority.slice(0, colon);

  // Brackets belong to the URL, not to the IPv6 address.
  attributes['server.address'] = attributeOf(host.replace(/^\[|\]$/g, ''), MAX_HOST_LENGTH);
  if (/^\d{1,5}$/.test(port)) attributes['server.port'] = Number(port);
}
