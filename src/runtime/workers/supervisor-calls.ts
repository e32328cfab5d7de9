/** Gives the calls of a worker to its supervisor a deadline. */
import type { Clock, WatchedCall } from '../../base/clock.ts';
import { Deadlines } from '../../base/clock.ts';
import { StoreError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { OutageLog } from '../../base/logger.ts';
import type { Link } from './link.ts';
import type { SupervisorApi } from './protocol.ts';

/** The settings and dependencies of {@link SupervisorCalls}. */
export interface SupervisorCallsOptions {
  readonly link: Link<SupervisorApi>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The maximum time that a call waits for its result, in milliseconds. */
  readonly timeoutMs: number;
}

/**
 * The calls of a worker to its supervisor. A call that has timed out is not sent again, because the
 * supervisor executes it when it resumes. Until then, further calls fail immediately, so that
 * requests do not wait, and calls do not fill the memory.
 */
export class SupervisorCalls {
  readonly #options: SupervisorCallsOptions;
  readonly #deadlines: Deadlines;
  readonly #log: OutageLog;
  /** This error is reused, because creating a stack trace takes longer than a decision. */
  readonly #timeout: StoreError;
  /** Whether a call has timed out, and no result has arrived since. */
  #isSilent = false;

  constructor(options: SupervisorCallsOptions) {
    const { clock, logger, timeoutMs } = options;
    this.#options = options;
    this.#deadlines = new Deadlines(clock, timeoutMs);
    this.#timeout = new StoreError(
      'SLUICE_STORE_TIMEOUT',
      `workers: no reply from the supervisor within ${timeoutMs} ms`,
    );
    this.#log = new OutageLog({
      clock,
      logger,
      failing: 'workers: supervisor does not respond, applying onFailure',
      working: 'workers: supervisor responds again',
    });
  }

  /**
   * Calls a function of the supervisor, and resolves with its result.
   * @param onLate receives a result that arrives after the timeout
   * @throws StoreError SLUICE_STORE_TIMEOUT if the supervisor is silent; it may still run the call
   */
  call<Name extends keyof SupervisorApi>(
    name: Name,
    args: Parameters<SupervisorApi[Name]>,
    onLate?: (result: ReturnType<SupervisorApi[Name]>) => void,
  ): Promise<ReturnType<SupervisorApi[Name]>> {
    if (this.#isSilent) return Promise.reject(this.#timeout);
    const { link, clock, timeoutMs } = this.#options;

    return new Promise((resolve, reject) => {
      const onTimeout = (): void => {
        this.#isSilent = true;
        this.#log.failed(this.#timeout.message);
        reject(this.#timeout);
      };
      const watched = this.#deadlines.add(onTimeout, clock.monotonic() + timeoutMs);

      link.call(name, ...args).then(
        (result) => {
          const isInTime = this.#replied(watched);
          if (isInTime) resolve(result);
          else onLate?.(result);
        },
        (error: unknown) => {
          this.#replied(watched);
          reject(error);
        },
      );
    });
  }

  /** Calls a function of the supervisor without waiting. It is also sent to a silent supervisor. */
  notify<Name extends keyof SupervisorApi>(
    name: Name,
    ...args: Parameters<SupervisorApi[Name]>
  ): void {
    this.#options.link.notify(name, ...args);
  }

  /** Records the reply to a call, and returns whether it has arrived in time. */
  #replied(watched: WatchedCall): boolean {
    this.#isSilent = false;
    this.#log.works();
    return this.#deadlines.remove(watched);
  }
}
