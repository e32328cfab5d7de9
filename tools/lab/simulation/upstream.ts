/** The simulated upstream, to which allowed requests go. */
import type { Clock } from '../../../src/core/clock.ts';

/** The capacity of an upstream. Without any of these settings, it serves all requests at once. */
export interface UpstreamOptions {
  /** The most requests that it works on at a time. The others wait in order of arrival. */
  readonly workers?: number;
  /** Its own rate limit, in fixed windows. Above it, it responds with 429 and `Retry-After`. */
  readonly rate?: { readonly count: number; readonly windowMs: number };
}

/** What an upstream answers. */
export type UpstreamResponse =
  | { readonly status: 200 }
  | { readonly status: 429; readonly retryAfterSeconds: number };

interface Job {
  readonly ms: number;
  readonly respond: (response: UpstreamResponse) => void;
}

/** The time in which the 429 of a provider in another data center returns. */
const REJECTION_MS = 20;

/** An application or a provider. Like most servers, it keeps working for a client that has left. */
export class Upstream {
  readonly #clock: Clock;
  readonly #rate: UpstreamOptions['rate'];
  readonly #backlog: Job[] = [];
  #idleWorkers: number;
  #windowEndsAt = 0;
  #usedInWindow = 0;

  constructor(clock: Clock, { workers = Number.POSITIVE_INFINITY, rate }: UpstreamOptions = {}) {
    this.#clock = clock;
    this.#rate = rate;
    this.#idleWorkers = workers;
  }

  /** Receives a request that takes a worker `ms` milliseconds, and responds exactly once. */
  serve(ms: number, respond: Job['respond']): void {
    const retryAfterSeconds = this.#charge();
    if (retryAfterSeconds !== undefined) {
      this.#clock.after(REJECTION_MS, () => respond({ status: 429, retryAfterSeconds }));
      return;
    }

    this.#backlog.push({ ms, respond });
    this.#startNextJob();
  }

  /** Counts a request. If the window is used up, returns the seconds until its end instead. */
  #charge(): number | undefined {
    if (this.#rate === undefined) return undefined;

    const { count, windowMs } = this.#rate;
    const now = this.#clock.monotonic();
    if (now >= this.#windowEndsAt) {
      this.#windowEndsAt = now + windowMs;
      this.#usedInWindow = 0;
    }
    if (this.#usedInWindow === count) return Math.ceil((this.#windowEndsAt - now) / 1_000);

    this.#usedInWindow += 1;
    return undefined;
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
