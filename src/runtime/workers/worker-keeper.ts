/**
 * Keeps one worker of an instance running: whenever it ends, a replacement takes its place.
 *
 * The keeper also judges a reload whose worker ends before it has replied. The configuration is at
 * fault if the worker crashes while it applies the configuration. If the worker is killed or hangs,
 * its replacement gets the configuration, which is at fault if that replacement cannot start.
 *
 * A replacement that cannot start after the reload has ended undoes nothing. Its cause is more
 * likely a missing file or a changed password, and the previous configuration may contain a revoked
 * token.
 */
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/clock.ts';
import { reasonOf } from '../../base/errors.ts';
import type { Address } from '../../config/config.ts';
import type { SentConfig } from './protocol.ts';
import type { WorkerExit, WorkerProcess } from './worker-process.ts';
import { workerError } from './worker-process.ts';

/** What a {@link WorkerKeeper} is created from. */
export interface WorkerKeeperOptions {
  readonly clock: Clock;
  readonly createWorker: () => WorkerProcess;
  /** Is called for each worker that has ended and will be replaced. */
  readonly onExit: (worker: WorkerProcess, exit: WorkerExit) => void;
}

/**
 * A worker that exits sooner is replaced after a pause, because the next one may exit for the same
 * reason.
 */
const SHORT_LIFE_MS = 10_000;
const PAUSE_MS = 1_000;

/** Starts a worker immediately, and replaces it until {@link stop}. */
export class WorkerKeeper {
  readonly #options: WorkerKeeperOptions;
  readonly #started = Promise.withResolvers<Address>();
  #worker: WorkerProcess;
  /** Resolves with the successor of `#worker`, or with `undefined` if the keeper stops first. */
  #replacement = Promise.withResolvers<WorkerProcess | undefined>();
  /** The last worker that could not start, unless another worker has started since. */
  #lastFailedStart: WorkerProcess | undefined;
  /** The last worker that could not start with the configuration of a reload, which was undone. */
  #blamedOnReload: WorkerProcess | undefined;
  #isStopped = false;

  constructor(options: WorkerKeeperOptions) {
    this.#options = options;
    this.#worker = options.createWorker();
    void this.#keepRunning();
  }

  /** The latest worker. It may have ended. */
  get worker(): WorkerProcess {
    return this.#worker;
  }

  /** Resolves when the first worker accepts requests. Rejects if it fails or hangs before that. */
  get started(): Promise<Address> {
    return this.#started.promise;
  }

  /**
   * Applies a configuration to the worker. If the worker ends first, waits for the start of one
   * replacement, to which the caller must give the same configuration.
   *
   * @throws the error of a worker that rejects the configuration, or SluiceError SLUICE_WORKER
   */
  async apply(config: SentConfig): Promise<void> {
    const worker = this.#worker;
    const replacement = this.#replacement.promise;
    if (worker.phase === 'loading') return this.#awaitStart(worker);

    if (worker.isConfigured) {
      const hasApplied = await worker.apply(config);
      if (hasApplied) return;

      const exit = await worker.ended;
      // The worker could not start with the previous configuration.
      if (isFailedStart(exit)) return;
      if (exit.cause === 'failed') {
        throw workerError(`${reasonOf(exit.error)} while it applied the configuration`);
      }
    }
    return this.#awaitStart(replacement);
  }

  /** Starts no more replacements. The caller ends the {@link worker}. */
  stop(): void {
    this.#isStopped = true;
    this.#replacement.resolve(undefined);
  }

  /**
   * Waits for a worker that starts with the configuration of a reload, and rejects if it cannot.
   *
   * Does not wait if workers already failed to start with the previous configuration. Otherwise,
   * all reloads would fail for that older reason, even one that only revokes a token.
   */
  async #awaitStart(next: WorkerProcess | Promise<WorkerProcess | undefined>): Promise<void> {
    const hasOlderProblem =
      this.#lastFailedStart !== undefined && this.#lastFailedStart !== this.#blamedOnReload;
    if (hasOlderProblem) return;

    const worker = await next;
    if (worker === undefined || (await worker.started) !== undefined) return;

    const exit = await worker.ended;
    if (!isFailedStart(exit)) return;

    this.#blamedOnReload = worker;
    throw workerError(`a new worker cannot start with the configuration: ${reasonOf(exit.error)}`);
  }

  async #keepRunning(): Promise<void> {
    const { clock, createWorker, onExit } = this.#options;
    let hasStartedOnce = false;

    while (true) {
      const createdAt = clock.monotonic();
      const address = await this.#worker.started;
      if (address !== undefined) {
        hasStartedOnce = true;
        this.#lastFailedStart = undefined;
        this.#started.resolve(address);
      }

      const exit = await this.#worker.ended;
      if (isFailedStart(exit)) this.#lastFailedStart = this.#worker;
      // A signal to all processes of a terminal or service can end a worker that is still loading.
      // That is not a failure of the instance's start.
      if (!hasStartedOnce && exit.cause !== 'killed') return this.#started.reject(exit.error);
      if (this.#isStopped) return;

      onExit(this.#worker, exit);
      if (clock.monotonic() - createdAt < SHORT_LIFE_MS) await sleep(clock, PAUSE_MS);
      if (this.#isStopped) return;

      this.#worker = createWorker();
      this.#replacement.resolve(this.#worker);
      this.#replacement = Promise.withResolvers();
    }
  }
}

/** Whether a starting worker has received its configuration, and has then failed or hung. */
function isFailedStart({ phase, cause }: WorkerExit): boolean {
  return phase === 'starting' && cause !== 'killed';
}
