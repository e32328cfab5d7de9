import type { LookupAddress } from 'node:dns';

/** Limits how long a name with many dead addresses delays other servers, and floods them. */
const MAX_IMMEDIATE_ATTEMPTS = 5;

/**
 * The order in which sockets try the IP addresses of a name that stands for several servers.
 *
 * Node.js only tries the next address if it cannot connect, so it always returns to a server that
 * accepts connections but is empty or hangs. This order puts the addresses that have been skipped
 * last, and the most recently skipped address at the very end. It remembers addresses instead of
 * counting failures, because a name server may rotate its answers.
 */
export class AddressOrder {
  #skipped: readonly string[] = [];
  #skips = 0;
  #addressCount = 0;
  /** The address that the last socket has tried first, until that address is skipped. */
  #current: string | undefined;

  /**
   * Whether another attempt is due without a pause. This is only true in the first pass through the
   * addresses, so that a new instance starts connected, and later retries cost one attempt each.
   */
  get mayRetryImmediately(): boolean {
    return this.#skips < Math.min(this.#addressCount, MAX_IMMEDIATE_ATTEMPTS);
  }

  /** Sorts an answer of DNS for a new socket. Without skipped addresses, the order stays. */
  sort(found: readonly LookupAddress[]): LookupAddress[] {
    const addresses = new Set(found.map(({ address }) => address));
    this.#addressCount = addresses.size;
    this.#skipped = this.#skipped.filter((address) => addresses.has(address));

    const positionOf = ({ address }: LookupAddress): number => this.#skipped.indexOf(address);
    const sorted = found.toSorted((a, b) => positionOf(a) - positionOf(b));
    this.#current = sorted[0]?.address;
    return sorted;
  }

  /**
   * Lets the next socket start with another address. Returns false if the name has no other
   * address, or if no socket has received an address since the last call.
   */
  skip(): boolean {
    const current = this.#current;
    if (current === undefined || this.#addressCount === 1) return false;

    this.#current = undefined;
    this.#skips += 1;
    this.#skipped = [...this.#skipped.filter((address) => address !== current), current];
    return true;
  }
}
