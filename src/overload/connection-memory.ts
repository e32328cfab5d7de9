/** Protects a process from clients that hold too much memory, by estimates of what they hold. */
import type { Telemetry } from '../base/vocabulary/telemetry.ts';
import type { EvictionRank, MemoryUsage } from './eviction-order.ts';
import { evictionOrder, isIdle, totalBytes } from './eviction-order.ts';

/** A client connection, as seen by `ConnectionMemory`. */
interface Connection {
  /**
   * The address of the client, which for IPv6 is a network. It never comes from a forwarded header,
   * which an attacker can vary.
   */
  readonly address: string;
  /** If true, the address belongs to a proxy that serves many clients. */
  readonly isShared?: boolean;
  /** The monotonic time at which it became idle. It is undefined if closing it would lose work. */
  readonly idleSince?: number | undefined;
  readonly evictionRank?: EvictionRank;
  /** Bytes buffered for its request and response. */
  readonly buffered: number;
  /** Closes the connection, or ends some of its requests, to free `excess` bytes. */
  evict(excess: number): void;
  /** Whether it is a proxy's HTTP/2 connection, whose requests can be ended separately. */
  readonly isMultiplexedProxy?: boolean;
  /** Like `evict`, but keeps the connection and its small requests. Returns the freed bytes. */
  endLargeRequests?(excess: number): number;
}

/** A connection, and what it holds at the beginning of an eviction. */
interface Candidate extends MemoryUsage {
  readonly connection: Connection;
}

/** The owner of the connections, as seen by {@link ConnectionMemory}. */
interface MemoryOwner {
  /** Returns the current time, on the clock of `Connection.idleSince`. */
  now(): number;
  /** Returns whether a connection should stay open while it is idle. */
  isSpared(connection: Connection): boolean;
  /** Is called after each check, so also whenever much data has arrived. */
  onChecked(): void;
  /**
   * Is called once for each address that has lost a request in progress, and for the dominant
   * client if it has lost anything. Other addresses have not caused the eviction.
   */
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
/** If idle connections hold less than this fraction of the total, closing them frees too little. */
const MIN_IDLE_FRACTION = 1 / 4;

/**
 * Limits the total memory of all client connections. Over the limit, it evicts connections in the
 * order of {@link evictionOrder}.
 *
 * Instead of tracking each buffer, it sums up all connections at regular intervals, and whenever an
 * eighth of the limit has been received since the last check.
 */
export class ConnectionMemory {
  readonly #maxBytes: number;
  readonly #connections: Iterable<Connection>;
  readonly #telemetry: Telemetry;
  readonly #owner: MemoryOwner;
  /** The total at the last check. */
  #checkedBytes = 0;
  #uncheckedBytes = 0;

  constructor(
    maxBytes: number,
    connections: Iterable<Connection>,
    telemetry: Telemetry,
    owner: MemoryOwner,
  ) {
    this.#owner = owner;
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
    this.#owner.onChecked();
  }

  /** Frees a share of what `candidates` hold, and returns how many of them it has evicted. */
  evictShare(share: number, candidates: readonly Connection[]): number {
    return this.#free(estimatedBytes(candidates) * share, candidates);
  }

  /**
   * Closes all idle connections among `connections`, and returns their number. It closes none if
   * they hold only a small part of the memory.
   */
  evictIdle(connections: readonly Connection[]): number {
    const candidates = connections.map((connection) => this.#measure(connection));
    const idle = candidates.filter(isIdle);
    if (totalBytes(idle) < totalBytes(candidates) * MIN_IDLE_FRACTION) return 0;

    for (const { connection, bytes } of idle) this.#evict(connection, bytes);
    return idle.length;
  }

  /** Evicts connections until `bytes` are freed, and returns their number. */
  #free(bytes: number, connections: Iterable<Connection>): number {
    const candidates = Array.from(connections, (connection) => this.#measure(connection));
    const { victims, dominant } = evictionOrder(candidates, this.#owner.now());

    let left = bytes;
    let evicted = 0;
    const addresses = new Set<string>();
    for (const { victim, onlyLargeRequests } of evictionSteps(victims)) {
      if (left <= 0) break;
      const { connection } = victim;
      const freed = onlyLargeRequests
        ? this.#endLargeRequests(connection, left)
        : this.#evict(connection, left);
      if (freed === 0) continue;

      left -= freed;
      evicted++;
      const isInUse = !isIdle(victim) && victim.rank !== 'first';
      if (isInUse || victim.address === dominant) addresses.add(victim.address);
    }
    for (const address of addresses) this.#owner.onEvicted(address);
    return evicted;
  }

  #measure(connection: Connection): Candidate {
    return {
      connection,
      address: connection.address,
      isShared: connection.isShared === true,
      bytes: CONNECTION_BYTES + connection.buffered,
      idleSince: connection.idleSince,
      isSpared: this.#owner.isSpared(connection),
      rank: connection.evictionRank,
    };
  }

  /** Evicts a connection, and returns the bytes that it held. */
  #evict(connection: Connection, excess: number): number {
    const bytes = CONNECTION_BYTES + connection.buffered;
    this.#telemetry.connectionClosed('memory');
    connection.evict(excess);
    return bytes;
  }

  #endLargeRequests(connection: Connection, excess: number): number {
    const freed = connection.endLargeRequests?.(excess) ?? 0;
    if (freed > 0) this.#telemetry.connectionClosed('memory');
    return freed;
  }
}

/**
 * Lists the steps of an eviction. Before the first HTTP/2 connection of a proxy is evicted, all
 * such connections lose their large requests, in a separate step each. One client can spread its
 * uploads over all of them, and their small requests probably belong to other clients.
 */
function* evictionSteps(
  victims: readonly Candidate[],
): Generator<{ victim: Candidate; onlyLargeRequests: boolean }> {
  const ofProxies = victims.filter((each) => each.connection.isMultiplexedProxy && !isIdle(each));
  for (const victim of victims) {
    if (victim === ofProxies[0])
      yield* ofProxies.map((each) => ({ victim: each, onlyLargeRequests: true }));
    yield { victim, onlyLargeRequests: false };
  }
}

function estimatedBytes(connections: Iterable<Connection>): number {
  let total = 0;
  for (const connection of connections) total += CONNECTION_BYTES + connection.buffered;
  return total;
}
