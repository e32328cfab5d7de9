/**
 * Decides which connections are evicted first when memory is full.
 *
 * Evicting the client that holds the most memory stops an attacker, but memory also fills without
 * an attack. If 1,400 browsers each keep one idle TLS connection, the "largest" clients are those
 * whose connection carries a request, and they would lose it. Closing an idle connection costs its
 * client only a new handshake. The order is therefore:
 *
 * 1. Requests whose clients have left, and that only await a response header. No client misses
 *    them, and behind a proxy, one client can pile up thousands of them with a few connections.
 * 2. The dominant client, which holds more than half of the memory by itself. Its idle connections
 *    go first. Its active connections follow if they alone hold more than half. A proxy is never
 *    dominant, because its connections belong to many clients.
 * 3. Idle connections, beginning with the one that has been idle the longest.
 * 4. Active connections, beginning with the largest of the client whose active connections hold the
 *    most memory.
 * 5. Idle connections that have just had a request, because their next request may be on its way.
 *    If they hold enough memory to matter, they belong to step 3 instead.
 * 6. Spared idle connections. If they hold more than half of the memory, they go before the active
 *    connections instead, because they would otherwise leave no room for requests.
 */

/** A connection that has been idle for less time is probably between two requests. */
const RECENT_MS = 2_000;
/** Closing such connections is worth the risk if they hold more than this share of the memory. */
const RELEVANT_SHARE = 1 / 16;

/**
 * When a request whose client has left is evicted: before all connections, or after the other
 * connections of its client.
 */
export type EvictionRank = 'first' | 'last-of-client';

/** What a connection holds at the beginning of an eviction. */
export interface MemoryUsage {
  /** The address of the client. */
  readonly address: string;
  /** Whether the address belongs to a proxy that serves many clients. */
  readonly isShared: boolean;
  readonly bytes: number;
  /** The monotonic time at which the connection became idle, or `undefined` if it is active. */
  readonly idleSince: number | undefined;
  /** Whether the connection should stay open while it is idle. */
  readonly isSpared: boolean;
  readonly rank: EvictionRank | undefined;
}

type Idle<Usage> = Usage & { readonly idleSince: number };

/** The result of {@link evictionOrder}. */
export interface EvictionOrder<Usage> {
  /** All connections, beginning with the first to evict. */
  readonly victims: readonly Usage[];
  /** The address of the dominant client, if there is one. */
  readonly dominant: string | undefined;
}

/**
 * Sorts connections into the order of their eviction, in O(n log n) steps.
 *
 * @param now the current time, on the clock of `idleSince`
 */
export function evictionOrder<Usage extends MemoryUsage>(
  usages: readonly Usage[],
  now: number,
): EvictionOrder<Usage> {
  const total = totalBytes(usages);
  const half = total / 2;
  const allIdle = usages.filter(isIdle).sort((a, b) => a.idleSince - b.idleSince);
  const idle = allIdle.filter(({ isSpared }) => !isSpared);
  const longIdle = idle.filter(({ idleSince }) => now - idleSince >= RECENT_MS);
  const recent = idle.slice(longIdle.length);
  const spared = largestClientFirst(allIdle.filter(({ isSpared }) => isSpared));
  const active = largestClientFirst(usages.filter((usage) => !isIdle(usage)).sort(largestFirst));

  const dominant = dominantClient(usages, half);
  const isOfDominant = ({ address }: Usage): boolean => address === dominant;
  const activeOfDominant = active.filter(isOfDominant);
  const groups = [
    active.filter(({ rank }) => rank === 'first'),
    idle.filter(isOfDominant),
    totalBytes(activeOfDominant) > half ? activeOfDominant : [],
    longIdle,
    totalBytes(recent) > total * RELEVANT_SHARE ? recent : [],
    totalBytes(spared) > half ? spared : [],
    active,
    recent,
    spared,
  ];
  // A connection that is in two groups keeps its earlier position.
  return { victims: [...new Set<Usage>(groups.flat())], dominant };
}

/** Returns the memory that the given connections hold together. */
export function totalBytes(usages: readonly MemoryUsage[]): number {
  return usages.reduce((total, { bytes }) => total + bytes, 0);
}

/** Returns whether closing a connection ends no request. */
export function isIdle<Usage extends MemoryUsage>(usage: Usage): usage is Idle<Usage> {
  return usage.idleSince !== undefined;
}

/** Returns the address that holds more than `half` bytes, unless it belongs to a proxy. */
function dominantClient(usages: readonly MemoryUsage[], half: number): string | undefined {
  for (const [address, ofClient] of Map.groupBy(usages, (usage) => usage.address)) {
    if (totalBytes(ofClient) > half && !ofClient.some(({ isShared }) => isShared)) return address;
  }
  return undefined;
}

/** Groups connections by their client, and keeps their order within each client. */
function largestClientFirst<Usage extends MemoryUsage>(usages: readonly Usage[]): Usage[] {
  return [...Map.groupBy(usages, ({ address }) => address).values()]
    .map((ofClient) => ({ ofClient, bytes: totalBytes(ofClient) }))
    .sort((a, b) => b.bytes - a.bytes)
    .flatMap(({ ofClient }) => ofClient);
}

function largestFirst(a: MemoryUsage, b: MemoryUsage): number {
  const isLast = ({ rank }: MemoryUsage): number => Number(rank === 'last-of-client');
  return isLast(a) - isLast(b) || b.bytes - a.bytes;
}
