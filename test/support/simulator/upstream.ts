/** The simulated upstream, to which allowed requests go. */
import type { Clock } from '../../../src/base/clock.ts';

/** The capacity of an upstream. Without any of these settings, it serves all requests at once. */
export interface UpstreamOptions {
  /** The most requests that it works on at a time. The others wait in order of arrival. */
  readonly workers?: number;
  /** Its own rate limit. Above it, it responds with 429. */
  readonly rate?: UpstreamRate;
}

/** The rate limit of a provider. */
export interface UpstreamRate {
  readonly count: number;
  readonly windowMs: number;
  /** The default is `fixed-window`. A bucket holds `count` tokens. */
  readonly algorithm?: 'fixed-window' | 'token-bucket';
  /** The header in which a 429 names the time to wait. The default is `retry-after`. */
  readonly header?: 'retry-after' | 'retry-after-ms' | 'none';
  /** The time from which on the provider accepts all requests. */
  readonly endsAt?: number;
}

/** What an upstream answers. */
export type UpstreamResponse =
  { readonly status: 200 } | { readonly status: 429; readonly fields: readonly string[] };

interface Job {
  readonly ms: number;
  readonly respond: (response: UpstreamResponse) => void;
}

/** The time in which the 429 of a provider in another data center returns. */
const REJECTION_MS = 20;

/** An application or a provider. Like most servers, it keeps working for a client that has left. */
export class SimulatedUpstream {
  readonly #clock: Clock;
  readonly #rate: UpstreamOptions['rate'];
  readonly #backlog: Job[] = [];
  #idleWorkers: number;
  #windowEndsAt = 0;
  #usedInWindow = 0;
  #bucketFullAt = 0;

  constructor(clock: Clock, { workers = Number.POSITIVE_INFINITY, rate }: UpstreamOptions = {}) {
    this.#clock = clock;
    this.#rate = rate;
    this.#idleWorkers = workers;
  }

  /** Receives a request that takes a worker `ms` milliseconds, and responds exactly once. */
  serve(ms: number, respond: Job['respond']): void {
    const retryMs = this.#charge();
    if (retryMs > 0) {
      const fields = retryFieldsOf(retryMs, this.#rate?.header);
      this.#clock.after(REJECTION_MS, () => respond({ status: 429, fields }));
      return;
    }

    this.#backlog.push({ ms, respond });
    this.#startNextJob();
  }

  /** Counts a request and returns 0, or returns the milliseconds until it would be accepted. */
  #charge(): number {
    const rate = this.#rate;
    const now = this.#clock.monotonic();
    if (rate === undefined || now >= (rate.endsAt ?? Number.POSITIVE_INFINITY)) return 0;

    const isBucket = rate.algorithm === 'token-bucket';
    return isBucket ? this.#chargeBucket(rate, now) : this.#chargeWindow(rate, now);
  }

  #chargeBucket({ count, windowMs }: UpstreamRate, now: number): number {
    const fullAt = Math.max(now, this.#bucketFullAt) + windowMs / count;
    const retryMs = Math.max(0, fullAt - windowMs - now);
    if (retryMs === 0) this.#bucketFullAt = fullAt;
    return retryMs;
  }

  #chargeWindow({ count, windowMs }: UpstreamRate, now: number): number {
    if (now >= this.#windowEndsAt) {
      this.#windowEndsAt = now + windowMs;
      this.#usedInWindow = 0;
    }
    if (this.#usedInWindow === count) return this.#windowEndsAt - now;

    this.#usedInWindow += 1;
    return 0;
  }

  #startNextJob(): void {
    const job = this.#idleWorkers > 0 ? this.#backlog.shift() : undefined;
    if (job === undefined) return;

    this.#idleWorkers -= 1;
    this.#clock.after(job.ms, () => {
      this.#idleWorkers += 1;
      job.respond({ status: 200 });
      this.#startNextJob();
    });
  }
}

function retryFieldsOf(ms: number, header: UpstreamRate['header'] = 'retry-after'): string[] {
  if (header === 'none') return [];
  return [header, String(Math.ceil(header === 'retry-after' ? ms / 1_000 : ms))];
}
