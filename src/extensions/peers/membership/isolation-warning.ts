/** Warns the operator that an instance reaches none of its peers. */
import type { Logger } from '../../../base/logger.ts';
import type { MemberList } from './member-list.ts';

/** The instances of a new fleet have this many ticks to start, which is 15 s. */
const PATIENCE_TICKS = 75;

const FIREWALL_HINT =
  'check that the other instances are running, that peers.discovery lists the addresses they ' +
  'listen on, and that no firewall blocks their port; if you use peers.discovery.registry, ' +
  'also check that no other application uses the same keyPrefix';
const IPV6_HINT =
  'the peers have only IPv6 addresses: set peers.listen to an IPv6 address, such as ' +
  "'[::]:7946', on all instances, and check that no firewall blocks the port";

/** The dependencies of {@link IsolationWarning}. */
export interface IsolationWarningOptions {
  readonly list: MemberList;
  readonly logger: Logger;
  readonly ticks: () => number;
  /** Other addresses of this instance. Discovery may list them although nothing listens there. */
  readonly aliases: readonly string[];
}

/**
 * Warns if this instance has no peer, although discovery has listed one for 15 s. Membership alone
 * does not show this, because it takes a firewall that rejects for an instance that has stopped.
 * The warning is repeated only if the instance has had a peer in between.
 */
export class IsolationWarning {
  readonly #options: IsolationWarningOptions;
  /** The seeds that have failed since this instance last had a peer, oldest first. */
  readonly #failures = new Map<string, { readonly since: number; readonly cause: string }>();
  #hasWarned = false;

  constructor(options: IsolationWarningOptions) {
    this.#options = options;
  }

  /** Whether the reason for the warning exists now. The status and the metrics show this. */
  get isIsolated(): boolean {
    const { list, ticks } = this.#options;
    const [oldest] = this.#failures.values();
    if (oldest === undefined || list.present.size > 0) return false;
    return ticks() - oldest.since >= PATIENCE_TICKS;
  }

  /** Records the failure of a request to a seed, which was sent in the tick `sentAt`. */
  failed(address: string, sentAt: number, cause: string): void {
    if (this.#options.aliases.includes(address)) return;
    const since = this.#failures.get(address)?.since ?? sentAt;
    this.#failures.set(address, { since, cause });
  }

  /** Forgets the failures of a seed that has responded, or that discovery no longer lists. */
  forget(address: string): void {
    this.#failures.delete(address);
  }

  /** Logs the warning if it is due. */
  tick(): void {
    const { list, logger } = this.#options;
    if (list.present.size > 0) {
      this.#failures.clear();
      this.#hasWarned = false;
      return;
    }

    const [oldest] = this.#failures;
    if (oldest === undefined || this.#hasWarned || !this.isIsolated) return;
    const [peer, { cause }] = oldest;

    this.#hasWarned = true;
    const hasOnlyIpv6 = [...this.#failures.keys()].every((address) => address.startsWith('['));
    logger.warn(
      { peer, cause, hint: hasOnlyIpv6 ? IPV6_HINT : FIREWALL_HINT },
      'peers: this instance cannot reach any of the discovered ' +
        'peers, so limits are not shared with them',
    );
  }
}
