import type { ServerState } from '../../core/telemetry.ts';

/** The end of an ejection that lasts until a health check succeeds. */
const UNHEALTHY = Number.POSITIVE_INFINITY;

/** After this time without any response, a server gets requests only if no other is available. */
const SILENT_MS = 30_000;

/**
 * Whether one server gets requests, by their results and by health checks. Times are monotonic
 * milliseconds.
 */
export class ServerHealth {
  readonly #ejectAfter: number;
  readonly #ejectForMs: number;
  /** Consecutive failures. */
  failures = 0;
  /**
   * Time until which the server is ejected; afterwards, one trial request is sent. undefined: in
   * rotation.
   */
  ejectedUntil: number | undefined;
  /** When the trial request was sent; undefined if there is none. */
  #trialSince: number | undefined;
  /** When the first request was sent after the last response; undefined: none was. */
  #unansweredSince: number | undefined;
  /** Its time is in Unix milliseconds. */
  lastError: ServerState['lastError'] = undefined;

  constructor(ejectAfter: number, ejectForMs: number) {
    this.#ejectAfter = ejectAfter;
    this.#ejectForMs = ejectForMs;
  }

  /** Whether the last health check failed. */
  get isUnhealthy(): boolean {
    return this.ejectedUntil === UNHEALTHY;
  }

  /**
   * Whether to send requests: the server is in rotation, or its ejection has ended and no trial
   * request is pending.
   */
  available(now: number): boolean {
    if (this.ejectedUntil === undefined) return true;
    if (now < this.ejectedUntil) return false;
    // A trial has no result if its client disconnects. Allow another one after a while.
    return this.#trialSince === undefined || now - this.#trialSince >= this.#ejectForMs;
  }

  /**
   * Whether the server may hang: it has answered nothing for a while, and a trial request is
   * pending.
   */
  isSilent(now: number): boolean {
    return (
      this.#mayHang(now) &&
      this.#trialSince !== undefined &&
      now - this.#trialSince < this.#ejectForMs
    );
  }

  #mayHang(now: number): boolean {
    return this.#unansweredSince !== undefined && now - this.#unansweredSince > SILENT_MS;
  }

  /** The server was selected for a request. */
  sent(now: number): void {
    if (this.ejectedUntil !== undefined || this.#mayHang(now)) this.#trialSince = now;
  }

  /** The server has got a complete request. */
  asked(now: number): void {
    this.#unansweredSince ??= now;
  }

  succeeded(): void {
    this.#unansweredSince = undefined;
    if (this.failures > 0 && !this.isUnhealthy) this.#reset();
  }

  /**
   * A health check has ended.
   * @returns whether its result differs from the one before
   */
  checked(succeeded: boolean): boolean {
    const wasUnhealthy = this.isUnhealthy;
    if (!succeeded) {
      this.failures++;
      this.ejectedUntil = UNHEALTHY;
    } else if (wasUnhealthy) this.#reset();
    return succeeded === wasUnhealthy;
  }

  /**
   * @param spare whether another server is in rotation; the last one is never ejected
   * @returns whether this failure ejected the server
   */
  failed(now: number, spare: boolean): boolean {
    this.failures++;
    if (this.ejectedUntil !== undefined) {
      if (this.#trialSince !== undefined)
        this.ejectedUntil = Math.max(this.ejectedUntil, now + this.#ejectForMs);
      this.#trialSince = undefined;
      return false;
    }
    if (!spare || this.failures < this.#ejectAfter) return false;
    this.ejectedUntil = now + this.#ejectForMs;
    return true;
  }

  #reset(): void {
    this.failures = 0;
    this.ejectedUntil = undefined;
    this.#trialSince = undefined;
  }
}
