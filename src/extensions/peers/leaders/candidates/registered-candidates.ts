/** Determines which instances may lead under the strategy `leader`, by registering in etcd. */

import type { Clock, Timer } from '../../../../base/clock.ts';
import { withDeadline } from '../../../../base/clock.ts';
import { reasonOf, StoreError } from '../../../../base/errors.ts';
import type { ErrorLog, Logger } from '../../../../base/logger.ts';
import { OutageLog } from '../../../../base/logger.ts';
import type { RegistryStore } from '../../discovery/registry-discovery.ts';
import type { Membership } from '../../peer.ts';
import type { Candidates } from './candidates.ts';

/** The settings and dependencies of {@link RegisteredCandidates}. */
export interface RegisteredCandidatesOptions {
  readonly store: RegistryStore;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
}

const INTERVAL_MS = 1_000;
/** A registration ends if it is not renewed for this long. Peers then replace its leader. */
export const REGISTRATION_MS = 5 * INTERVAL_MS;
/** A registration is valid for this part of its time here, because clocks may differ in speed. */
const SAFE_PART = 0.9;
const TIMEOUT_MS = 1_000;
/**
 * An instance that has withdrawn registers with this suffix after its address. It is not a
 * candidate, but its peers see that it still runs, and so do not restart its counters from zero.
 */
const WITHDRAWN = '/withdrawn';

/**
 * The instances that are registered in etcd may lead: all instances agree on them, so a network
 * partition cannot have two leaders for a key. Without etcd, this instance leads until its
 * registration may have ended.
 */
export class RegisteredCandidates implements Candidates {
  readonly mustAnswer = true;
  isWithdrawn = false;
  readonly #options: RegisteredCandidatesOptions;
  readonly #log: OutageLog;
  #addresses: readonly string[] = [];
  /** The addresses of all registered instances, including those that have withdrawn. */
  #registered: ReadonlySet<string> = new Set();
  /** The names under which this instance may be registered. */
  readonly #ownNames = new Set<string>();
  /** The monotonic time until which the registration is certainly valid. */
  #validUntil = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #renewing: Promise<void> | undefined;

  constructor(options: RegisteredCandidatesOptions) {
    const { clock, logger } = options;
    this.#options = options;
    this.#log = new OutageLog({
      clock,
      logger,
      failing: 'etcd is unavailable; this instance will soon stop leading its keys',
      working: 'etcd available',
    });
  }

  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** The number of registered instances, including those that have withdrawn. */
  get size(): number {
    return this.#registered.size;
  }

  get mayLead(): boolean {
    return !this.isWithdrawn && this.#options.clock.monotonic() < this.#validUntil;
  }

  /**
   * Why etcd is unavailable, once this instance has stopped leading for that reason. A shorter
   * failure, such as an election in etcd, affects no request.
   */
  get failure(): string | undefined {
    return this.mayLead ? undefined : this.#log.reason;
  }

  isRegistered(peer: string): boolean {
    if (!this.#registered.has(peer)) return false;
    return !this.#options.membership.all.some(
      ({ address, hasLeft }) => hasLeft && address === peer,
    );
  }

  /** Resolves when this instance is registered, or etcd is unavailable. */
  async start(): Promise<void> {
    this.#timer = this.#options.clock.every(INTERVAL_MS, () => void this.#renew());
    await this.#renew();
  }

  /** Stops leading, and removes the registration, so that other instances can lead at once. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    await this.#renewing;
    this.#validUntil = Number.NEGATIVE_INFINITY;
    for (const name of this.#ownNames) await this.#unregister(name);
  }

  async #unregister(name: string): Promise<void> {
    const { store, clock } = this.#options;
    this.#ownNames.delete(name);

    // If this fails, the registration expires.
    const left = store.leave(name);
    await withDeadline(clock, TIMEOUT_MS, left, noReply).catch(() => {});
  }

  async renew(): Promise<boolean> {
    const validBefore = this.#validUntil;
    if (this.#timer !== undefined) await this.#renew();
    return this.#validUntil > validBefore;
  }

  #renew(): Promise<void> {
    this.#renewing ??= this.#register().finally(() => {
      this.#renewing = undefined;
    });
    return this.#renewing;
  }

  async #register(): Promise<void> {
    const { store, membership, clock } = this.#options;
    // An instance that no peer can reach must not lead.
    if (!membership.isReached && membership.peers.length > 0) return;
    const { isWithdrawn } = this;
    const name = membership.self.address + (isWithdrawn ? WITHDRAWN : '');
    this.#ownNames.add(name);
    if (isWithdrawn) this.#validUntil = Number.NEGATIVE_INFINITY;

    const sentAt = clock.monotonic();
    try {
      const reply = store.beat(name, REGISTRATION_MS);
      const { addresses } = await withDeadline(clock, TIMEOUT_MS, reply, noReply);
      this.#registered = new Set(addresses.map((each) => each.replace(WITHDRAWN, '')));
      // An instance that has withdrawn keeps watching its links to the same candidates.
      if (!isWithdrawn) {
        this.#validUntil = sentAt + REGISTRATION_MS * SAFE_PART;

        // The ranking is updated whenever the array is replaced.
        const sorted = addresses.filter((each) => !each.endsWith(WITHDRAWN)).sort();
        if (sorted.join() !== this.#addresses.join()) this.#addresses = sorted;
      }
      this.#log.works();
    } catch (error) {
      this.#options.errors.reportIfBug('leader candidates', error);
      this.#log.failed(reasonOf(error));
      return;
    }

    // The former name goes last, so that peers never find this instance without a registration.
    for (const former of this.#ownNames) if (former !== name) await this.#unregister(former);
  }
}

function noReply(): Error {
  return new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
}
