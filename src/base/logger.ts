/** The logger interface, and logs for outages and bugs that do not repeat themselves. */
import type { Clock } from './clock.ts';
import { framesOf, isBug, reasonOf, StoreError } from './errors.ts';
import { LogThrottle } from './log-throttle.ts';

/**
 * The part of pino's logger that Sluice uses. Fields never contain secrets or keys in plain text.
 */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

/** Discards all lines. */
export const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** The settings and dependencies of {@link OutageLog}. */
export interface OutageLogOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Added to both lines, such as the node. */
  readonly fields?: object;
  /** Message when it starts to fail; the reason is a field. */
  readonly failing: string;
  /** Message when it works again. */
  readonly working: string;
}

/**
 * Minimum time between two warnings, for dependencies that fail intermittently or for changing
 * reasons.
 */
const INTERVAL_MS = 10_000;

/** Logs one line when a dependency starts to fail, and one when it works again. */
export class OutageLog {
  readonly #options: OutageLogOptions;
  #reason: string | undefined;
  #loggedAt = Number.NEGATIVE_INFINITY;

  constructor(options: OutageLogOptions) {
    this.#options = options;
  }

  /** The reason of the failure that the log has last warned of, until the dependency works. */
  get reason(): string | undefined {
    return this.#reason;
  }

  /**
   * Logs a failure, unless its reason is unchanged or a warning was logged recently. If the failure
   * may be a bug, also pass the error to {@link ErrorLog.reportIfBug}.
   */
  failed(reason: string): void {
    if (reason === this.#reason || this.#options.clock.monotonic() - this.#loggedAt < INTERVAL_MS)
      return;

    this.known(reason);
    this.#options.logger.warn({ ...this.#options.fields, reason }, this.#options.failing);
  }

  /** Records a failure that the caller has already logged. */
  known(reason: string): void {
    this.#reason = reason;
    this.#loggedAt = this.#options.clock.monotonic();
  }

  /** Logs that the dependency works again, if a failure was logged before. */
  works(): void {
    if (this.#reason === undefined) return;
    this.#reason = undefined;
    this.#options.logger.info({ ...this.#options.fields }, this.#options.working);
  }
}

/** Minimum time between two log lines about the same place in the code. */
const REPEAT_AFTER_MS = 60_000;
/** Maximum number of places that are logged within this time. */
const MAX_PLACES = 100;

/** A stack frame with a line and a column, outside of Node.js itself. */
const FRAME_WITH_POSITION = /^(?!.*[( ]node:).*:\d+:\d+\)?$/;
/** A stack frame in a package other than Sluice, which can itself be in `node_modules`. */
const FRAME_OF_DEPENDENCY = /node_modules(?!.*sluice-gateway)/;

/**
 * Counts unexpected errors, and logs them with their stack frames, once a minute for each place in
 * the code. Each process of the gateway, and each limiter of the library, has one such log. Its
 * parts receive that log like the clock, and never create their own, which no metric would count.
 */
export class ErrorLog {
  readonly #logger: Logger;
  readonly #throttle: LogThrottle;
  readonly #count: () => void;

  /** @param count is called for each error, also if its line is left out of the log */
  constructor(clock: Clock, logger: Logger, count: () => void) {
    this.#logger = logger;
    this.#count = count;
    this.#throttle = new LogThrottle(clock, {
      intervalMs: REPEAT_AFTER_MS,
      maxSubjects: MAX_PLACES,
    });
  }

  /**
   * Logs an error that the caller does not expect. Ignores failures of a store, because sharing
   * strategies log them.
   * @param where the part of Sluice that has caught the error, such as `limiter`
   * @param fields are added to the line
   */
  report(where: string, error: unknown, fields: object = {}): void {
    if (error instanceof StoreError) return;
    this.#count();

    const frames = framesOf(error);
    const type = error instanceof Error ? error.name : typeof error;
    // Different parts can fail in the same helper function, and must not hide each other.
    const place = `${where}: ${placeOf(frames) ?? type}`;
    if (!this.#throttle.tryAcquire(place)) return;

    const stack = frames.length > 0 ? frames.join('\n') : undefined;
    const hint = 'this is a bug in Sluice; report it with this line';
    const details = { where, ...fields, type, reason: reasonOf(error), stack, hint };
    this.#logger.error(details, 'unexpected error');
  }

  /** Logs the error only if it is a bug, for callers that expect and handle other failures. */
  reportIfBug(where: string, error: unknown): void {
    if (isBug(error)) this.report(where, error);
  }
}

/**
 * Returns the innermost frame of Sluice's own code, because different bugs can fail in the same
 * function of Node.js or of a dependency.
 */
function placeOf(frames: readonly string[]): string | undefined {
  const positioned = frames.filter((frame) => FRAME_WITH_POSITION.test(frame));
  return positioned.find((frame) => !FRAME_OF_DEPENDENCY.test(frame)) ?? positioned[0];
}
