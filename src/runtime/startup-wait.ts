/** Keeps a new instance from being ready while it lacks the data to decide correctly. */

import type { Clock, Timer } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { Config } from '../config/config.ts';
import type { DataPlane } from './data-plane.ts';

/** The `startupTimeout` of a configuration without this setting. */
const DEFAULT_TIMEOUT_MS = 30_000;

const ENDLESS_WAIT_HINT =
  'check the address and the credentials of Redis; to serve without the customers and blocks, ' +
  'set startupTimeout and reload, unless a route has requireCustomer';

/** Nothing reports that a peer with another message format has appeared or stopped. */
const CHECK_PEERS_EVERY_MS = 1_000;
const OTHER_FORMAT_HINT =
  'a rolling upgrade would lose the customers, blocks and quotas of the running instances; keep ' +
  'them running, roll this instance back, and follow the upgrade steps in CHANGELOG.md';
const OTHER_FORMAT_GONE =
  'the peers with a different message format have gone, and this instance starts without their ' +
  'records';
const OTHER_FORMAT_GONE_HINT =
  'if they had customers or blocks, start instances on their data directories, or restore a backup';

/**
 * The wait between the start of an instance and its readiness. The instance already serves
 * requests, so the wait only protects the traffic that follows `/readyz`. It has four independent
 * conditions:
 *
 * - Without its records or the keys of a JWT issuer, an instance admits blocked clients and forged
 *   tokens. It waits for this data for at most `startupTimeout`, so that a fleet can still start
 *   during an outage. Envoy's `initial_fetch_timeout` is the model.
 * - With `customers`, a rollout with a wrong address of Redis must not replace the instances that
 *   know the plans and blocks. Unless `startupTimeout` is set, or `data` has a copy of the records,
 *   the instance waits for Redis without a timeout.
 * - Without any customers, a route with `requireCustomer` refuses every request. The instance waits
 *   for them without a timeout.
 * - Peers with another message format cannot pass on their records, so a rollout that replaced them
 *   would lose the records. An instance without records waits as long as such a peer is listed and
 *   may be running. No setting ends this wait, because these peers are still ready to serve.
 *
 * A wait that has ended never begins again, so neither an outage nor a reload ends readiness.
 */
export class StartupWait {
  readonly #dataPlane: DataPlane;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** When the wait began, in monotonic milliseconds. */
  readonly #startedAt: number;
  /** Whether `startupTimeout` applies to this instance, and has not passed yet. */
  #hasTimeLeft: boolean;
  #isWaiting: boolean;
  /** Whether a peer with another message format has been a reason to wait. */
  #hasWaitedForOtherFormat = false;
  #timer: Timer | undefined;
  #peersTimer: Timer | undefined;

  /** Begins to wait, unless the data plane, which must have started, already has all it needs. */
  constructor(dataPlane: DataPlane, clock: Clock, logger: Logger) {
    const { config, limiter } = dataPlane;
    this.#dataPlane = dataPlane;
    this.#clock = clock;
    this.#logger = logger;
    this.#startedAt = clock.monotonic();
    this.#hasTimeLeft = timeoutOf(config) > 0 && !mustBeReadyForProxy(config);

    const reasons = this.#findReasons();
    this.#isWaiting = reasons.length > 0;
    if (!this.#isWaiting) return;

    logger.warn({ reason: reasons.join('; ') }, 'not ready');
    limiter.records.onFirstSync(() => this.update());
    void limiter.tokens?.allKeysLoaded().then(() => this.update());
    if (config.peers !== undefined) {
      this.#peersTimer = clock.every(CHECK_PEERS_EVERY_MS, () => this.update());
    }
    this.update();
  }

  /** What the instance waits for, one line each. The list is empty once the wait has ended. */
  get reasons(): readonly string[] {
    return this.#isWaiting ? this.#findReasons() : [];
  }

  /** Ends the wait if it has no reason left. Call this after a reload, which can shorten it. */
  update(): void {
    if (!this.#isWaiting) return;
    this.#checkTimeout();
    this.#warnOfOtherFormat();
    if (this.#findReasons().length > 0) return;

    this.stop();
    if (this.#hasWaitedForOtherFormat && this.#hasNoRecords()) {
      this.#logger.warn({ hint: OTHER_FORMAT_GONE_HINT }, OTHER_FORMAT_GONE);
    }
    this.#logger.info({}, 'ready');
  }

  /** Ends the wait without a message, as a shutdown requires. */
  stop(): void {
    this.#isWaiting = false;
    this.#timer?.cancel();
    this.#peersTimer?.cancel();
  }

  /** Sets the timer to the rest of the active `startupTimeout`, or warns that it has passed. */
  #checkTimeout(): void {
    this.#timer?.cancel();
    const { config } = this.#dataPlane;
    const remainingMs = timeoutOf(config) - (this.#clock.monotonic() - this.#startedAt);
    const hadTimeLeft = this.#hasTimeLeft;
    this.#hasTimeLeft = remainingMs > 0 && !mustBeReadyForProxy(config);
    if (this.#hasTimeLeft) {
      this.#timer = this.#clock.after(Math.ceil(remainingMs), () => this.update());
      return;
    }

    const reason = this.#missingData().join('; ');
    if (!hadTimeLeft || reason === '') return;
    if (this.#mustWaitForRedis()) {
      this.#logger.warn({ reason, hint: ENDLESS_WAIT_HINT }, 'still not ready');
    } else {
      this.#logger.warn({ reason }, 'startupTimeout exceeded');
    }
  }

  #warnOfOtherFormat(): void {
    const reason = this.#otherFormatReason();
    if (reason === undefined || this.#hasWaitedForOtherFormat) return;

    this.#hasWaitedForOtherFormat = true;
    this.#logger.warn({ reason, hint: OTHER_FORMAT_HINT }, 'still not ready');
  }

  #findReasons(): string[] {
    const reasons = this.#hasTimeLeft ? this.#missingData() : [];
    const otherFormat = this.#otherFormatReason();
    if (otherFormat !== undefined) reasons.unshift(otherFormat);
    if (!this.#hasTimeLeft && this.#mustWaitForRedis()) reasons.push(this.#missingRecords());
    if (this.#mustWaitForCustomers()) {
      const source = sourceOfRecords(this.#dataPlane.config);
      reasons.push(
        `the customers have not been loaded from ${source} yet, and a route has requireCustomer`,
      );
    }
    return reasons;
  }

  /**
   * Describes the records and keys that have not arrived. A copy of the records in `data` does not
   * count, because it lacks the blocks that were added while the instance was stopped.
   */
  #missingData(): string[] {
    const { config, limiter } = this.#dataPlane;
    const { records, tokens } = limiter;
    // Without Redis, no sync is complete while a peer has another format, so time does not help.
    const canArrive = config.redis !== undefined || this.#peerWithOtherFormat() === undefined;
    const missing = records.awaitsFirstSync && canArrive ? [this.#missingRecords()] : [];
    for (const { issuer, reason } of tokens?.issuersWithoutKeys() ?? []) {
      missing.push(`the keys of ${issuer} have not been loaded yet (${reason})`);
    }
    return missing;
  }

  #missingRecords(): string {
    const { config, limiter } = this.#dataPlane;
    const source = sourceOfRecords(config);
    const cause = limiter.records.lastSyncFailure ?? 'the first sync is in progress';
    return `the customers and blocks have not been loaded from ${source} yet (${cause})`;
  }

  /** Describes the wait for a peer with another message format, if the instance must wait. */
  #otherFormatReason(): string | undefined {
    const peer = this.#peerWithOtherFormat();
    if (peer === undefined || !this.#hasNoRecords()) return undefined;
    return (
      `the peer ${peer} uses a different message format, so its customers and blocks cannot be ` +
      'loaded (follow the upgrade steps in CHANGELOG.md)'
    );
  }

  #peerWithOtherFormat(): string | undefined {
    return this.#dataPlane.limiter.sharing.peers?.network.seedsWithOtherFormat()[0];
  }

  /**
   * A complete sync without any record proves nothing: it may have come from another new instance,
   * or from a Redis that is just being added. Neither does a change through the admin API.
   */
  #hasNoRecords(): boolean {
    const { limiter } = this.#dataPlane;
    return limiter.lacksRecords || limiter.records.size === 0;
  }

  /** Returns whether the instance knows nothing of its customers, and has no timeout for that. */
  #mustWaitForRedis(): boolean {
    const { config, limiter } = this.#dataPlane;
    if (config.startupTimeoutMs !== undefined || isAskedByProxy(config)) return false;
    return config.customers !== undefined && config.redis !== undefined && limiter.lacksRecords;
  }

  /**
   * Returns whether a route would refuse every customer. If such an instance were ready, a rollout
   * would let it replace the instances that still serve customers.
   */
  #mustWaitForCustomers(): boolean {
    const { config, limiter } = this.#dataPlane;
    if (isAskedByProxy(config)) return false;
    return limiter.lacksCustomers && config.routes.some((route) => route.requireCustomer);
  }
}

/**
 * Returns whether the instance has `forwardAuth`, or is only the rate limit service of Envoy. A
 * proxy that asks Sluice for decisions may allow all requests while no instance is ready.
 */
function mustBeReadyForProxy({ forwardAuth, rateLimitService, routes }: Config): boolean {
  return forwardAuth !== undefined || (rateLimitService !== undefined && routes.length === 0);
}

/** Even a rate limit service that also has routes is exempt from the waits without a timeout. */
function isAskedByProxy({ forwardAuth, rateLimitService }: Config): boolean {
  return forwardAuth !== undefined || rateLimitService !== undefined;
}

function timeoutOf({ startupTimeoutMs }: Config): number {
  return startupTimeoutMs ?? DEFAULT_TIMEOUT_MS;
}

function sourceOfRecords({ redis }: Config): string {
  return redis === undefined ? 'a peer' : 'Redis';
}
