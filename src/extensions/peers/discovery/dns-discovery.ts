/** Discovers peers through a DNS name. */
import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import type { Clock } from '../../../base/clock.ts';
import { withDeadline } from '../../../base/clock.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import { followName } from '../../../base/network/dns-names.ts';
import { canonicalIp } from '../../../base/network/ip-address.ts';
import { formatAddress } from '../../../config/addresses/address.ts';
import type { Discovery } from './discovery.ts';

/** The settings and dependencies of {@link DnsDiscovery}. */
export interface DnsDiscoveryOptions {
  /** The DNS name that resolves to the addresses of all instances. */
  readonly name: string;
  /** The port on which all instances listen. */
  readonly port: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** The milliseconds from one lookup to the next, 5,000 by default. */
  readonly intervalMs?: number;
}

/** Maximum time that {@link DnsDiscovery.start} waits. */
const START_WAIT_MS = 2_000;

/**
 * Finds the instances behind one name, such as a headless service of Kubernetes, by all of its A
 * and AAAA records. Uses the system's resolver (getaddrinfo), so that /etc/hosts and search domains
 * apply. If a lookup fails or finds no address, the known addresses stay.
 */
export class DnsDiscovery implements Discovery {
  readonly source = 'dns';
  readonly #options: DnsDiscoveryOptions;
  #lookups: ReturnType<typeof followName> | undefined;
  #lastReported = '';

  constructor(options: DnsDiscoveryOptions) {
    this.#options = options;
  }

  get failure(): string | undefined {
    return this.#lookups?.failure();
  }

  async start(found: (addresses: readonly string[]) => void): Promise<void> {
    const { name, clock } = this.#options;
    const lookUp = () => lookup(name, { all: true });
    this.#lookups = followName({ ...this.#options, user: 'peers' }, lookUp, (records) =>
      this.#update(records, found),
    );

    // If the name server is slow, the instance starts without peers and adds them later.
    await withDeadline(clock, START_WAIT_MS, this.#lookups.first, () => new Error('late')).catch(
      () => {},
    );
  }

  async stop(): Promise<void> {
    this.#lookups?.stop();
  }

  #update(records: readonly LookupAddress[], found: (addresses: readonly string[]) => void): void {
    const { port } = this.#options;
    const hosts = records
      .map(({ address }) => canonicalIp(address))
      .filter((host) => host !== undefined);
    // Sorted, because name servers change the order.
    const addresses = [...new Set(hosts.map((host) => formatAddress({ host, port })))].sort();

    if (addresses.length === 0 || addresses.join() === this.#lastReported) return;
    this.#lastReported = addresses.join();
    found(addresses);
  }
}
