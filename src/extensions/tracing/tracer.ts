/** Decides which requests are traced, and connects their traces with the exporter. */

import type { Clock } from '../../base/clock.ts';
import type { Random } from '../../base/random.ts';
import type { RequestTrace, Tracer } from '../../base/vocabulary/telemetry.ts';
import type { TracingConfig } from '../../config/config.ts';
import { SampledTrace } from './sampled-trace.ts';
import type { SpanExporterDeps } from './span-exporter.ts';
import { SpanExporter } from './span-exporter.ts';
import type { TraceContext } from './trace-context.ts';
import { Ids, readTraceContext, traceFields } from './trace-context.ts';

/** How long shutdown waits for the last spans to be exported. */
const FLUSH_MS = 2_000;

/**
 * Starts a trace for each request, or continues that of the caller, and exports the sampled ones.
 * The process that starts a trace decides whether it is sampled. The trace context is passed on in
 * either case.
 *
 * This module imports OpenTelemetry's libraries, which take long to load: import it only if
 * requests are traced.
 *
 * Sluice creates the spans itself, and uses OpenTelemetry to export them, because the tracer of
 * OpenTelemetry creates a context for each request.
 */
export class TracingEngine implements Tracer {
  readonly #sample: number;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #ids: Ids;
  readonly #spans: SpanExporter;

  constructor(config: TracingConfig, deps: SpanExporterDeps & { readonly random: Random }) {
    this.#sample = config.sample;
    this.#clock = deps.clock;
    this.#random = deps.random;
    this.#ids = new Ids(deps.random);
    this.#spans = new SpanExporter(config, deps);
  }

  begin(fields: readonly string[], at: number): RequestTrace {
    const ids = this.#ids;
    const caller = readTraceContext(fields);
    const traceId = caller?.traceId ?? ids.trace();
    const isSampled = caller?.sampled ?? (this.#sample > 0 && this.#random.next() < this.#sample);
    if (!isSampled) return new UnsampledTrace(traceId, caller, ids);
    const epoch = this.#clock.now() - this.#clock.monotonic();
    return new SampledTrace({ traceId, caller, at, epoch, ids, spans: this.#spans });
  }

  /** Exports the last spans, within {@link FLUSH_MS}. */
  stop(): Promise<void> {
    return this.#spans.close(FLUSH_MS);
  }
}

/**
 * Records nothing, but passes the trace context on, so that upstreams do not start a trace of their
 * own.
 */
class UnsampledTrace implements RequestTrace {
  readonly traceId: string;
  readonly #caller: TraceContext | undefined;
  readonly #ids: Ids;

  constructor(traceId: string, caller: TraceContext | undefined, ids: Ids) {
    this.traceId = traceId;
    this.#caller = caller;
    this.#ids = ids;
  }

  attempt(): readonly string[] {
    return traceFields(this.traceId, this.#ids.span(), false, this.#caller);
  }

  roundTrip(): void {}
  decided(): void {}
  fallback(): void {}
  decisionEnded(): void {}
  attemptEnded(): void {}
  finished(): void {}
}
