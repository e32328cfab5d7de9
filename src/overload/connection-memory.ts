/** Protects a process from clients that hold too much memory, by estimates of what they hold. */
import type { Telemetry } from '../core/vocabulary/telemetry.ts';

/** A client connection, as seen by `ConnectionMemory`. */
interface Connection {
  /**
   * The address of the client, which for IPv6 is a network. It never comes from a forwarded header,
   * which an attacker can vary.
   */
  readonly address: string;
  /** If true, it is evicted only after the other connections of its client. */
  readonly isEvictedLastOfClient?: boolean;
  /** Bytes buffered for its request and response. */
  readonly buffered: number;
  /** Closes the connection, or ends some of its requests, to free `excess` bytes. */
  evict(excess: number): void;
}

/** What a {@link ConnectionMemory} reports to its owner. */
interface MemoryEvents {
  /** Is called after each check, so also whenever much data has arrived. */
  onChecked(): void;
  /** Is called once for each address that an eviction has hit. */
  onEvicted(address: string): void;
}

/** Heap bytes of an idle connection. */
export const CONNECTION_BYTES = 6_000;
/**
 * Connections are checked whenever this fraction of the limit has been received. If they exceed the
 * limit, memory is freed until this fraction of the limit is available again.
 */
const CHECK_FRACTION = 1 / 8;
/** Data that is not needed yet is only read while less than this fraction of the limit is used. */
const PLENTIFUL_FRACTION = 1 / 4;

/**
 * Limits the total memory of all client connections. Over the limit, it closes connections of the
 * client that uses the most.
 *
 * Instead of tracking each buffer, it sums up all connections at regular intervals, and whenever an
 * eighth of the limit has been received since the last check.
 */
export class ConnectionMemory {
  readonly #maxBytes: number;
  readonly #connections: Iterable<Connection>;
  readonly #telemetry: Telemetry;
  readonly #events: MemoryEvents;
  /** The total at the last check. */
  #checkedBytes = 0;
  #uncheckedBytes = 0;

  constructor(
    maxBytes: number,
    connections: Iterable<Connection>,
    telemetry: Telemetry,
    events: MemoryEvents,
  ) {
    this.#events = events;
    this.#maxBytes = maxBytes;
    this.#connections = connections;
    this.#telemetry = telemetry;
  }

  /** Whether so little memory is used that data may be read before it is needed. */
  get isPlentiful(): boolean {
    return this.#checkedBytes + this.#uncheckedBytes < this.#maxBytes * PLENTIFUL_FRACTION;
  }

  /** Accounts for received bytes that may be buffered now. */
  added(bytes: number): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes > this.#maxBytes * CHECK_FRACTION) this.check();
  }

  /** Sums up the memory of all connections, and evicts connections if it exceeds the limit. */
  check(): void {
    this.#uncheckedBytes = 0;
    const total = estimatedBytes(this.#connections);
    this.#checkedBytes = total;
    if (total > this.#maxBytes)
      this.#free(total - this.#maxBytes * (1 - CHECK_FRACTION), this.#connections);
    this.#events.onChecked();
  }

  /** Frees a share of what `candidates` hold, and returns how many of them it has evicted. */
  evictShare(share: number, candidates: readonly Connection[]): number {
    return this.#free(estimatedBytes(candidates) * share, candidates);
  }

  /**
   * Evicts connections, beginning with the client that holds the most memory. Within a client, the
   * largest go first, except for those that ask to be evicted last.
   */
  #free(bytes: number, candidates: Iterable<Connection>): number {
    const usages: { connection: Connection; bytes: number; client: { bytes: number } }[] = [];
    const clients = new Map<string, { bytes: number }>();
    for (const connection of candidates) {
      const held = CONNECTION_BYTES + connection.buffered;
      const client = clients.get(connection.address) ?? { bytes: 0 };
      client.bytes += held;
      clients.set(connection.address, client);
      usages.push({ connection, bytes: held, client });
    }
    usages.sort(
      (a, b) =>
        b.client.bytes - a.client.bytes ||
        rankOf(a.connection) - rankOf(b.connection) ||
        b.bytes - a.bytes,
    );

    let left = bytes;
    let evicted = 0;
    const addresses = new Set<string>();
    for (const usage of usages) {
      if (left <= 0) break;
      this.#telemetry.connectionClosed('memory');
      usage.connection.evict(left);
      left -= usage.bytes;
      evicted++;
      addresses.add(usage.connection.address);
    }
    for (const address of addresses) this.#events.onEvicted(address);
    return evicted;
  }
}

/** Among the connections of one client, a lower rank is evicted first. */
function rankOf(connection: Connection): number {
  return connection.isEvictedLastOfClient ? 1 : 0;
}

function estimatedBytes(connections: Iterable<Connection>): number {
  let total = 0;
  for (const connection of connections) total += CONNECTION_BYTES + connection.buffered;
  return total;
}
