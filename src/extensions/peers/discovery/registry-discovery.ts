/** Discovers peers through a store in which each instance registers itself. */

import type { Clock, Timer } from '../../../base/clock.ts';
import { sleep, withDeadline } from '../../../base/clock.ts';
import { reasonOf, StoreError } from '../../../base/errors.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import { OutageLog } from '../../../base/logger.ts';
import type { EtcdClient } from '../etcd/etcd-client.ts';
import type { Discovery } from './discovery.ts';
import { DuplicateAddress } from './duplicate-address.ts';

/** A store in which instances register for a limited time. */
export interface RegistryStore {
  /**
   * Registers `address` (`host:port`) for the next `ttlMs` milliseconds, and returns all
   * registered instances.
   * @throws StoreError
   */
  beat(address: string, ttlMs: number): Promise<Registrations>;
  /**
   * Removes the registration of `address`.
   *
   * @throws StoreError if the store fails or cannot be reached
   */
  leave(address: string): Promise<void>;
}

/** The instances that a store lists after a registration was created or renewed. */
export interface Registrations {
  /** All registered addresses, including the caller's, in no particular order. */
  readonly addresses: readonly string[];
  /** The caller was not registered before. */
  readonly joined: boolean;
  /** The address was registered, and the latest renewal is not known to be the caller's. */
  readonly wasTakenOver?: boolean;
}

/** The settings and dependencies of {@link RegistryDiscovery}. */
export interface RegistryDiscoveryOptions {
  /** The name of the store: `redis` or `etcd`. */
  readonly source: string;
  readonly store: RegistryStore;
  /** This instance's `host:port`. */
  readonly address: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
}

const INTERVAL_MS = 1_000;
/** An instance that has not renewed its registration for this long is removed. */
const REGISTRATION_TTL_MS = 5 * INTERVAL_MS;
const TIMEOUT_MS = 3_000;
const POLL_MS = 50;

/**
 * Finds instances that register in a common store, every second. While the store is unavailable,
 * the last known addresses stay. If the store has lost its data, or all registrations have expired,
 * instances register again one by one. Therefore, no known address is removed until one TTL
 * duration has passed.
 */
export class RegistryDiscovery implements Discovery {
  readonly source: string;
  readonly #options: RegistryDiscoveryOptions;
  readonly #log: OutageLog;
  readonly #duplicate: DuplicateAddress;
  #found: (addresses: readonly string[]) => void = () => {};
  #known: readonly string[] | undefined;
  /** Until this monotonic time, no address is removed, because peers may still register again. */
  #keepAllUntil = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #beating: Promise<void> | undefined;
  #isStopped = false;

  constructor(options: RegistryDiscoveryOptions) {
    const { source, clock, logger } = options;
    this.source = source;
    this.#options = options;
    this.#duplicate = new DuplicateAddress({ ...options, ttlMs: REGISTRATION_TTL_MS });
    this.#log = new OutageLog({
      clock,
      logger,
      failing: `peers: registry in ${source} unavailable, keeping the last known instances`,
      working: `peers: registry in ${source} available`,
    });
  }

  get failure(): string | undefined {
    return this.#log.reason;
  }

  get isAddressTaken(): boolean {
    return this.#duplicate.isConfirmed;
  }

  async untilAddressIsChecked(): Promise<void> {
    while (this.#duplicate.isUndecided) await sleep(this.#options.clock, POLL_MS);
  }

  async start(found: (addresses: readonly string[]) => void): Promise<void> {
    this.#found = found;
    const { clock } = this.#options;
    this.#timer = clock.every(INTERVAL_MS, () => {
      this.#beating ??= this.#beat();
    });
    this.#beating = this.#beat();
    await this.#beating;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#beating;
    const { store, address, clock } = this.#options;
    // If this fails, the registration expires.
    await withDeadline(clock, TIMEOUT_MS, store.leave(address), timeout).catch(() => {});
  }

  async #beat(): Promise<void> {
    const { store, address, clock } = this.#options;
    try {
      const beat = store.beat(address, REGISTRATION_TTL_MS);
      const registrations = await withDeadline(clock, TIMEOUT_MS, beat, timeout);
      this.#log.works();
      if (!this.#isStopped) this.#update(registrations);
    } catch (error) {
      this.#options.errors.reportIfBug('peer discovery', error);
      this.#log.failed(reasonOf(error));
    } finally {
      this.#beating = undefined;
    }
  }

  #update({ addresses, joined, wasTakenOver = false }: Registrations): void {
    this.#duplicate.renewed(wasTakenOver);
    const now = this.#options.clock.monotonic();
    if (joined && this.#known !== undefined) this.#keepAllUntil = now + REGISTRATION_TTL_MS;

    const kept = now < this.#keepAllUntil ? (this.#known ?? []) : [];
    this.#report([...addresses, ...kept]);
  }

  /** Passes the addresses on if they have changed. */
  #report(addresses: readonly string[]): void {
    const known = [...new Set(addresses)].sort();
    if (known.join() === this.#known?.join()) return;
    this.#known = known;
    this.#found(known);
  }
}

function timeout(): Error {
  return new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
}

/** Registers instances in etcd as keys `<prefix>/hosts/<address>`, each under its own lease. */
export class EtcdRegistryStore implements RegistryStore {
  readonly #client: EtcdClient;
  readonly #prefix: string;
  /** The etcd lease of each address that this process has registered. */
  readonly #ownLeases = new Map<string, string>();

  constructor({ client, prefix }: { readonly client: EtcdClient; readonly prefix: string }) {
    this.#client = client;
    this.#prefix = `${prefix}/hosts/`;
  }

  async beat(address: string, ttlMs: number): Promise<Registrations> {
    const client = this.#client;
    const key = this.#prefix + address;
    let lease = this.#ownLeases.get(address);
    if (lease === undefined || !(await client.keepAlive(lease))) {
      lease = await client.grant(ttlMs);
      this.#ownLeases.set(address, lease);
    }

    let leases = await client.read(this.#prefix);
    // The registration is missing, or belongs to the lease of an earlier process, which will
    // expire.
    const joined = leases.get(key) !== lease;
    const wasTakenOver = joined && leases.has(key);
    if (joined) {
      await client.put(key, lease);
      // Of two instances that register at the same time, at least one must see the other, or both
      // would lead all keys.
      leases = await client.read(this.#prefix);
    }
    return {
      addresses: Array.from(leases.keys(), (name) => name.slice(this.#prefix.length)),
      joined,
      wasTakenOver,
    };
  }

  async leave(address: string): Promise<void> {
    const lease = this.#ownLeases.get(address);
    this.#ownLeases.delete(address);
    if (lease !== undefined) await this.#client.revoke(lease);
  }
}
