/** Provides the status of an instance to each of its processes, only on request. */
import type { Clock } from '../../../base/clock.ts';
import { withDeadline } from '../../../base/clock.ts';
import { SluiceError } from '../../../base/errors.ts';
import type { ErrorLog } from '../../../base/logger.ts';
import { SingleFlight } from '../../../base/single-flight.ts';
import type { InstanceTopKeys } from '../top-keys/instance-top-keys.ts';
import type { InstanceStatus } from './instance-status.ts';

/** A status is reused for this long, so that more workers and peers do not cause more snapshots. */
const REUSE_MS = 500;
/** A worker must publish within half a heartbeat interval, with or without a status. */
const SUPERVISOR_TIMEOUT_MS = 400;

interface StatusSourceDeps {
  readonly clock: Clock;
  readonly errors: ErrorLog;
  readonly topKeys: Pick<InstanceTopKeys, 'beforeOverview'>;
}

/**
 * Only the main process has the snapshot of the whole instance, so only that process judges. Redis
 * knows only the workers of an instance, so each worker publishes the status of its supervisor.
 */
export class StatusSource {
  readonly #deps: StatusSourceDeps;
  #judge: (() => InstanceStatus) | undefined;
  #latest: InstanceStatus | undefined;
  /** The monotonic time until which the main process reuses `#latest`. */
  #expiresAt = Number.NEGATIVE_INFINITY;

  constructor(deps: StatusSourceDeps) {
    this.#deps = deps;
  }

  /** In the main process: sets the function that judges the instance. */
  judgeWith(judge: () => InstanceStatus): void {
    this.#judge = judge;
  }

  /** In a worker: asks the supervisor whenever another instance requests the status. */
  askSupervisorWith(ask: () => Promise<InstanceStatus | undefined>): void {
    const { clock, errors, topKeys } = this.#deps;
    // Calls to a frozen supervisor must not pile up.
    const calls = new SingleFlight<InstanceStatus | undefined>();
    const late = () => new SluiceError('SLUICE_WORKER', 'the supervisor does not respond');
    topKeys.beforeOverview(async () => {
      try {
        const call = calls.get('status', ask);
        this.#latest = await withDeadline(clock, SUPERVISOR_TIMEOUT_MS, call, late);
      } catch (error) {
        errors.reportIfBug('status', error);
        this.#latest = undefined;
      }
    });
  }

  /** Returns the status, or undefined if it is unknown. Never throws. */
  read(): InstanceStatus | undefined {
    const { clock, errors } = this.#deps;
    if (this.#judge === undefined || clock.monotonic() < this.#expiresAt) return this.#latest;

    try {
      this.#latest = this.#judge();
    } catch (error) {
      errors.report('status', error);
      this.#latest = undefined;
    }
    this.#expiresAt = clock.monotonic() + REUSE_MS;
    return this.#latest;
  }
}
