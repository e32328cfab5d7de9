/** Discovers peers through a store in which each instance registers itself. */
import type { Clock, Timer } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { OutageLog } from '../../core/logger.ts';
import type { Random } from '../../core/random.ts';
import type { EtcdClient } from '../etcd/etcd-client.ts';
import type { Discovery } from './discovery.ts';

/** A store in which instances register for a limited time. */
export interface RegistryStore {
  /**
   * Registers `address` (`host:port`) for the next `leaseMs` milliseconds, and returns all
   * registered instances. Redis returns a sample if there are more than {@link MAX_LISTED}.
   * @param toVerify addresses of which a sample is to say whether they are still registered
   * @throws StoreError
   */
  beat(address: string, leaseMs: number, toVerify?: readonly string[]): Promise<Registrations>;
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
  /** Present if `addresses` is only a sample. */
  readonly sample?: Sample;
}

/** What a store says about the addresses that a sample leaves out. */
interface Sample {
  /** The number of all registered instances. */
  readonly registered: number;
  /** The addresses that were to be verified, and are not registered. */
  readonly unregistered: readonly string[];
}

/** The settings and dependencies of {@link RegistryDiscovery}. */
export interface RegistryDiscoveryOptions {
  /** The name of the store: `redis` or `etcd`. */
  readonly source: string;
  readonly store: RegistryStore;
  /** This instance's `host:port`. */
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** The longest list that Redis returns completely. */
export const MAX_LISTED = 500;
/** The number of addresses in a sample, and of those that each renewal verifies. */
export const SAMPLE_SIZE = 16;

const SHORTEST_INTERVAL_MS = 1_000;
/** With this interval, a fleet above {@link MAX_LISTED} renews 500 registrations per second. */
const INTERVAL_MS_PER_INSTANCE = SHORTEST_INTERVAL_MS / MAX_LISTED;
/** An instance that has not renewed its registration for this many intervals is removed. */
const INTERVALS_PER_LEASE = 5;
/** The interval grows at most by this factor, so that the current lease covers the next wait. */
const MAX_GROWTH = 2;
const TIMEOUT_MS = 3_000;

/**
 * Finds instances that register in a common store, every second. While the store is unavailable,
 * the last known addresses stay. If the store has lost its data, or all registrations have expired,
 * instances register again one by one. Therefore, no known address is removed until one lease
 * duration has passed.
 *
 * If the store returns only samples, the interval and the lease grow with the fleet. Samples add
 * up to {@link MAX_LISTED} addresses, and membership learns the other peers from these. That an
 * address is not in a sample means nothing: the known addresses are verified in turns instead.
 */
export class RegistryDiscovery implements Discovery {
  readonly source: string;
  readonly #options: RegistryDiscoveryOptions;
  readonly #log: OutageLog;
  #found: (addresses: readonly string[]) => void = () => {};
  #known: readonly string[] | undefined;
  /** Until this monotonic time, no address is removed, because peers may still register again. */
  #keepAllUntil = Number.NEGATIVE_INFINITY;
  #sampledFrom: number | undefined;
  /** The position in `#known` of the next address to verify. */
  #nextToVerify = 0;
  #intervalMs = SHORTEST_INTERVAL_MS;
  /** The monotonic time before which the timer does not renew the registration. */
  #pausedUntil = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #beating: Promise<void> | undefined;
  #isStopped = false;

  constructor(options: RegistryDiscoveryOptions) {
    const { source, clock, logger } = options;
    this.source = source;
    this.#options = options;
    this.#log = new OutageLog({
      clock,
      logger,
      failing: `peers: registry in ${source} unavailable, keeping the last known instances`,
      working: `peers: registry in ${source} available`,
    });
  }

  get sampledFrom(): number | undefined {
    return this.#sampledFrom;
  }

  get #leaseMs(): number {
    return INTERVALS_PER_LEASE * this.#intervalMs;
  }

  async start(found: (addresses: readonly string[]) => void): Promise<void> {
    this.#found = found;
    const { clock } = this.#options;
    this.#timer = clock.every(SHORTEST_INTERVAL_MS, () => {
      if (clock.monotonic() >= this.#pausedUntil) this.#beating ??= this.#beat();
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
      const registrations = await withDeadline(
        clock,
        TIMEOUT_MS,
        store.beat(address, this.#leaseMs, this.#takeTurnToVerify()),
        timeout,
      );
      this.#log.works();
      if (!this.#isStopped) this.#update(registrations);
    } catch (error) {
      this.#log.failed(error);
    } finally {
      this.#pause();
      this.#beating = undefined;
    }
  }

  /** Delays the next renewal in a large fleet, at random, so that the renewals spread evenly. */
  #pause(): void {
    if (this.#intervalMs === SHORTEST_INTERVAL_MS) return;
    const { clock, random } = this.#options;
    this.#pausedUntil = clock.monotonic() + this.#intervalMs * (0.5 + random.next());
  }

  /** Returns the next known addresses to verify. A complete list makes that unnecessary. */
  #takeTurnToVerify(): readonly string[] {
    if (this.#sampledFrom === undefined || this.#known === undefined) return [];
    const first = this.#nextToVerify < this.#known.length ? this.#nextToVerify : 0;
    this.#nextToVerify = first + SAMPLE_SIZE;
    return this.#known.slice(first, this.#nextToVerify);
  }

  #update({ addresses, joined, sample }: Registrations): void {
    const now = this.#options.clock.monotonic();
    if (joined && this.#known !== undefined) this.#keepAllUntil = now + this.#leaseMs;
    const keepsAll = now < this.#keepAllUntil;

    this.#sampledFrom = sample?.registered;
    this.#adaptInterval(keepsAll);

    const before = this.#known ?? [];
    if (sample !== undefined) {
      this.#report(withSample(before, addresses, keepsAll ? [] : sample.unregistered));
    } else {
      this.#report(keepsAll ? [...addresses, ...before] : addresses);
    }
  }

  /** @param isSizeInDoubt the store may have lost registrations, so the interval must not shrink */
  #adaptInterval(isSizeInDoubt: boolean): void {
    const wantedMs = (this.#sampledFrom ?? MAX_LISTED) * INTERVAL_MS_PER_INSTANCE;
    if (isSizeInDoubt && wantedMs < this.#intervalMs) return;
    this.#intervalMs = Math.min(wantedMs, this.#intervalMs * MAX_GROWTH);
  }

  /** Passes the addresses on if they have changed. */
  #report(addresses: readonly string[]): void {
    const known = [...new Set(addresses)].sort();
    if (known.join() === this.#known?.join()) return;
    this.#known = known;
    this.#found(known);
  }
}

/** Removes the `unregistered` addresses, and adds those of a sample while there is room. */
function withSample(
  known: readonly string[],
  sample: readonly string[],
  unregistered: readonly string[],
): readonly string[] {
  const addresses = new Set(known.filter((address) => !unregistered.includes(address)));
  for (const address of sample) {
    if (addresses.size < MAX_LISTED) addresses.add(address);
  }
  return [...addresses];
}

function timeout(): Error {
  return new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
}

/** Registers instances in etcd as keys `<prefix>/hosts/<address>`, each under its own lease. */
export class EtcdRegistryStore implements RegistryStore {
  readonly #client: EtcdClient;
  readonly #prefix: string;
  #lease: string | undefined;

  constructor({ client, prefix }: { readonly client: EtcdClient; readonly prefix: string }) {
    this.#client = client;
    this.#prefix = `${prefix}/hosts/`;
  }

  async beat(address: string, leaseMs: number): Promise<Registrations> {
    const client = this.#client;
    const key = this.#prefix + address;
    if (this.#lease === undefined || !(await client.keepAlive(this.#lease)))
      this.#lease = await client.grant(leaseMs);

    let leases = await client.read(this.#prefix);
    // The registration is missing, or belongs to the lease of an earlier process, which will
    // expire.
    const joined = leases.get(key) !== this.#lease;
    if (joined) {
      await client.put(key, this.#lease);
      // Of two instances that register at the same time, at least one must see the other, or both
      // would lead all keys.
      leases = await client.read(this.#prefix);
    }
    return {
      addresses: Array.from(leases.keys(), (name) => name.slice(this.#prefix.length)),
      joined,
    };
  }

  async leave(): Promise<void> {
    if (this.#lease !== undefined) await this.#client.revoke(this.#lease);
    this.#lease = undefined;
  }
}
