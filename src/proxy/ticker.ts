/** The timer with which a gateway checks its time limits, and the coarse clock that it yields. */
import type { Clock, Timer } from '../base/clock.ts';
import type { ServerConfig } from '../config/config.ts';
import { readingLimits, timeoutCheckIntervalMs } from '../http/connections/arrival-timer.ts';
import type { ProxySnapshot } from './routing-snapshot.ts';

const MIN_PERIOD_MS = 10;
const MAX_PERIOD_MS = 500;

/** The time limits of requests are accurate to an eighth of the shortest one. */
const TICKS_PER_TIMEOUT = 8;

/**
 * One timer checks all time limits, which is cheaper than a timer for each request. The time limits
 * of requests are therefore accurate to one period. All times are monotonic milliseconds.
 */
export class Ticker {
  readonly #clock: Clock;
  readonly #onTick: (now: number, periodMs: number) => void;
  #timer: Timer | undefined;
  #periodMs: number;
  /** The time of the last tick, or of the start of the timer. */
  now: number;
  /** When the next tick is due. It is stored, because a sum would allocate at each use. */
  nextTickAt: number;

  constructor(clock: Clock, periodMs: number, onTick: (now: number, periodMs: number) => void) {
    this.#clock = clock;
    this.#onTick = onTick;
    this.#periodMs = periodMs;
    this.now = clock.monotonic();
    this.nextTickAt = this.now + periodMs;
  }

  /** Starts the timer, unless it has been started before. */
  start(): void {
    if (this.#timer === undefined) this.#restart();
  }

  /** Restarts the timer if `periodMs` differs from its period. */
  setPeriod(periodMs: number): void {
    if (periodMs === this.#periodMs) return;
    this.#periodMs = periodMs;
    this.#restart();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #restart(): void {
    this.#timer?.cancel();
    // The time is out of date after the start of the process, or after a longer period.
    this.#readClock();
    this.#timer = this.#clock.every(this.#periodMs, () => {
      this.#readClock();
      this.#onTick(this.now, this.#periodMs);
    });
  }

  #readClock(): void {
    this.now = this.#clock.monotonic();
    this.nextTickAt = this.now + this.#periodMs;
  }
}

/** Returns how often the configured time limits must be checked, in milliseconds. */
export function tickPeriod(server: ServerConfig, snapshot: ProxySnapshot): number {
  const timeouts = snapshot.upstreams.flatMap(({ timeoutMs, bodyTimeoutMs }) => [
    timeoutMs,
    bodyTimeoutMs,
  ]);
  const enabled = [server.streamIdleTimeoutMs, ...timeouts].filter((ms) => ms > 0);
  const wantedMs = Math.floor(Math.min(...enabled) / TICKS_PER_TIMEOUT);
  const periodMs = Math.min(MAX_PERIOD_MS, Math.max(MIN_PERIOD_MS, wantedMs));
  return Math.min(periodMs, timeoutCheckIntervalMs(readingLimits(server)));
}
