/**
 * Asks the nodes of a Redis Cluster for the slot map, in one loop whose pause grows with the fleet.
 *
 * A refresh uses the map of the first node that sends one, which is usually a connected primary.
 * That primary may be cut off from the rest, or be left over from a cluster that was replaced.
 * While a primary keeps failing, the loop therefore also cross-checks the map with other nodes.
 * Their map is used only if more slots work with it, so nothing alternates between the sides of a
 * network partition.
 *
 * Another cluster may have taken the address of a discovered node, so the map from such an address
 * must list a known node. A cluster with only new nodes is accepted from a configured address, or
 * from a connected primary.
 */

import type { Timer } from '../../base/clock.ts';
import { withDeadline } from '../../base/clock.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import { formatAddress } from '../../config/addresses/address.ts';
import type { Address } from '../../config/config.ts';
import type { RedisFailure } from '../redis-errors.ts';
import { blameExpiredCertificate, failureOf, NO_REPLY } from '../redis-errors.ts';
import { reconnectDelay } from './connection-options.ts';
import { DiscoveredNodes } from './discovered-nodes.ts';
import type { SocketOptions } from './redis-socket.ts';
import { RedisSocket } from './redis-socket.ts';
import type { SlotMap, SlotRange } from './slot-map.ts';
import { nameOf, nodesOf, parseSlotRanges, redirectionOf } from './slot-map.ts';

/**
 * While all nodes work, the slot map is refreshed after this many calls. The refreshes of an idle
 * fleet are thus a small part of its heartbeats, at any size.
 */
const CALLS_PER_REFRESH = 60;
/** A node that does not send its slot map in this time is skipped, and the next node is asked. */
const REFRESH_TIMEOUT_MS = 500;
const MAX_REFRESH_TIMEOUT_MS = 4_000;
/** A retry tries this many unconnected nodes, so that a large dead cluster is not flooded. */
const ATTEMPTS_PER_REFRESH = 5;
/** A cross-check needs a new connection, so only one in this many rounds makes one. */
const ROUNDS_PER_CROSS_CHECK = 4;
/** An address that leads to another cluster is logged once in this time. */
const OTHER_CLUSTER_LOG_INTERVAL_MS = 600_000;
const OTHER_CLUSTER_HINT =
  'if you have rebuilt the cluster, set redis.cluster to its nodes, and restart Sluice';

/** What a connection knows about one of its primaries. */
export interface PrimaryState {
  readonly address: Address | undefined;
  readonly socket: RedisSocket | undefined;
  /** Whether the primary has a socket, and does not reject calls with CLUSTERDOWN. */
  readonly works: boolean;
}

/** The connection for which the slot map is found. */
interface MapUser {
  /** Returns the primaries by their names. */
  readonly primaries: () => ReadonlyMap<string, PrimaryState>;
  /** The map that is in use. */
  readonly slots: SlotMap;
  readonly onMap: (ranges: readonly SlotRange[]) => void;
  /** Is called when no node has sent a map, if the cause is known. */
  readonly onFailure: (failure: RedisFailure) => void;
}

/** A node that can be asked for the slot map. Without a socket, a temporary one is opened. */
interface MapSource {
  readonly address: Address;
  readonly socket?: RedisSocket;
}

/** Runs the loop that is described above, from {@link start} until {@link close}. */
export class SlotMapFinder {
  readonly #options: SocketOptions;
  readonly #configured: readonly Address[];
  readonly #user: MapUser;
  readonly #discovered = new DiscoveredNodes();
  readonly #otherClusterLog: LogThrottle;
  /** Why each node has failed to send its slot map, since the last successful refresh. */
  readonly #failures = new Map<string, RedisFailure>();
  #refreshing: Promise<void> | undefined;
  #refreshTimeoutMs = REFRESH_TIMEOUT_MS;
  #failedRefreshes = 0;
  #callsSinceRefresh = 0;
  /** Whether something since the last refresh suggests that the slot map is about to change. */
  #isMapInDoubt = false;
  /** The key of the last call. Only a call with a key shows whether a node's cluster is down. */
  #lastKey: string | undefined;
  /** The number of rounds in a row in which a primary has not worked. */
  #failingRounds = 0;
  #crossChecks = 0;
  #isCrossChecking = false;
  #timer: Timer | undefined;
  #outage: PromiseWithResolvers<void> | undefined;
  #isClosed = false;

  constructor(configured: readonly Address[], options: SocketOptions, user: MapUser) {
    this.#configured = configured;
    this.#options = options;
    this.#user = user;
    this.#otherClusterLog = new LogThrottle(options.clock, {
      intervalMs: OTHER_CLUSTER_LOG_INTERVAL_MS,
    });
  }

  /** It is set while no node is reachable. Only refreshes try to connect until it resolves. */
  get outage(): Promise<void> | undefined {
    return this.#outage?.promise;
  }

  /** Returns why a node has not sent its slot map, if a failing refresh has asked that node. */
  failureAt(name: string): RedisFailure | undefined {
    return this.#failures.get(name);
  }

  /** Resolves when the first refresh has succeeded or failed. */
  start(): Promise<void> {
    return this.#refresh();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#outage?.resolve();
  }

  /** Counts a call toward the next refresh. */
  onCall(key: string): void {
    this.#callsSinceRefresh += 1;
    this.#lastKey = key;
  }

  /** Lets the next round refresh the slot map. */
  refreshSoon(): void {
    this.#isMapInDoubt = true;
  }

  /** Refreshes the slot map at once, except in the pause after a failed refresh. */
  refreshNow(): void {
    if (this.#failedRefreshes === 0) void this.#refresh();
  }

  /** Replaces the timer of the next round. The first retries of a failed refresh come sooner. */
  #scheduleRound(): void {
    this.#timer?.cancel();
    if (this.#isClosed) return;

    const { clock, fleet } = this.#options;
    const attempt = this.#failedRefreshes > 0 ? this.#failedRefreshes : Number.POSITIVE_INFINITY;
    this.#timer = clock.after(reconnectDelay(attempt, fleet), () => void this.#runRound());
  }

  async #runRound(): Promise<void> {
    const primaries = [...this.#user.primaries().values()];
    const isFailing = primaries.some(({ works }) => !works);
    this.#failingRounds = isFailing ? this.#failingRounds + 1 : 0;

    // A refresh finds the successor of a primary that fails or hangs.
    const mayHang = primaries.some(({ socket }) => socket?.pending !== 0);
    const isDue = this.#callsSinceRefresh >= CALLS_PER_REFRESH || this.#failedRefreshes > 0;
    if (isFailing || mayHang || isDue || this.#isMapInDoubt) await this.#refresh();
    else this.#scheduleRound();

    // A refresh that has failed has already asked the other nodes.
    const isCrossCheckDue = isFailing && this.#failingRounds % ROUNDS_PER_CROSS_CHECK === 0;
    if (isCrossCheckDue && this.#failedRefreshes === 0) await this.#crossCheck();
  }

  /** Refreshes the slot map, and schedules the next round. Concurrent calls share one refresh. */
  #refresh(): Promise<void> {
    this.#timer?.cancel();
    this.#refreshing ??= this.#readSlotMap().finally(() => {
      this.#refreshing = undefined;
      this.#scheduleRound();
    });
    return this.#refreshing;
  }

  /** Uses the slot map of the first node that sends one. */
  async #readSlotMap(): Promise<void> {
    this.#callsSinceRefresh = 0;
    this.#isMapInDoubt = false;
    let failure: RedisFailure | undefined;
    const sources = [...this.#connectedSources(), ...this.#unconnectedSources()];
    for (const source of sources) {
      if (this.#isClosed) return;
      try {
        const ranges = await this.#askForRanges(source, this.#refreshTimeoutMs);
        if (ranges === undefined) continue;

        this.#use(ranges);
        return;
      } catch (error) {
        failure = this.#recordFailure(source.address, error) ?? failure;
        if (this.#skipAddress(source)) sources.push(source);
        // A short timeout skips a frozen node soon, but a busy machine needs longer to connect.
        if (error === NO_REPLY)
          this.#refreshTimeoutMs = Math.min(2 * this.#refreshTimeoutMs, MAX_REFRESH_TIMEOUT_MS);
      }
    }
    if (this.#isClosed) return;

    if (failure !== undefined) this.#user.onFailure(failure);
    const primaries = this.#user.primaries().values();
    if (primaries.every(({ socket }) => socket === undefined)) {
      this.#outage ??= Promise.withResolvers();
    }
    this.#failedRefreshes += 1;
  }

  /**
   * A configured name can stand for all nodes, so its next socket starts with another IP address.
   * Returns whether a refresh should try that address immediately.
   */
  #skipAddress({ address, socket }: MapSource): boolean {
    if (socket !== undefined || !this.#configured.includes(address)) return false;

    const order = this.#options.lookups.orderOf(formatAddress(address));
    return order.skip() && order.mayRetryImmediately;
  }

  #recordFailure(address: Address, error: unknown): RedisFailure | undefined {
    const { access, clock, mode } = this.#options;
    const known = failureOf(error, mode);
    const failure = known && blameExpiredCertificate(known, access.tls, clock.now());
    if (failure !== undefined) this.#failures.set(nameOf(address), failure);
    return failure;
  }

  /** Returns the connected primaries in the order in which a refresh asks them. */
  #connectedSources(): MapSource[] {
    const connected = [...this.#user.primaries().values()].flatMap(({ address, socket, works }) =>
      address && socket ? { address, socket, works } : [],
    );
    // A random start spreads a fleet over the nodes. A node that replies CLUSTERDOWN comes last,
    // because its map may be outdated. Idle nodes come before busy nodes, which may hang.
    const start = this.#options.fleet?.random.below(connected.length) ?? 0;
    return rotate(connected, start).sort(
      (a, b) =>
        Number(b.works) - Number(a.works) ||
        Math.sign(a.socket.pending) - Math.sign(b.socket.pending),
    );
  }

  /** Returns the configured nodes, and then discovered nodes, in case that the former are gone. */
  #unconnectedSources(): MapSource[] {
    // After a failed refresh, the nodes are rotated, and one attempt is left for a discovered node.
    const retry = this.#failedRefreshes;
    const rotated = (nodes: readonly Address[], count: number): Address[] =>
      rotate(nodes, retry * count).slice(0, count);
    const configured =
      retry === 0 ? this.#configured : rotated(this.#configured, ATTEMPTS_PER_REFRESH - 1);
    const count = Math.max(1, ATTEMPTS_PER_REFRESH - configured.length);
    return [...configured, ...rotated(this.#onlyDiscovered(), count)].map((address) => ({
      address,
    }));
  }

  /** Returns the addresses of the discovered nodes that are not configured. */
  #onlyDiscovered(): Address[] {
    const configured = new Set(this.#configured.map(nameOf));
    return [...this.#discovered.byId.values()].flatMap(({ name, address }) =>
      address === undefined || configured.has(name) ? [] : address,
    );
  }

  /** Uses the map of a node that is not a known primary, if more slots work with that map. */
  async #crossCheck(): Promise<void> {
    const key = this.#lastKey;
    if (this.#isCrossChecking || this.#isClosed || key === undefined) return;
    const address = this.#nextOutsider();
    if (address === undefined) return;

    this.#isCrossChecking = true;
    try {
      const ranges = await this.#askForRanges({ address }, MAX_REFRESH_TIMEOUT_MS);
      if (ranges !== undefined && (await this.#servesMoreSlots(ranges, key))) this.#use(ranges);
    } catch {
      // The failure of the primary is already reported, and the next cross-check asks another node.
    } finally {
      // Also after a reply, so that the next cross-check asks another node behind the name.
      this.#skipAddress({ address });
      this.#isCrossChecking = false;
    }
  }

  /** Returns configured and discovered nodes alternately, so that a long list delays no other. */
  #nextOutsider(): Address | undefined {
    const watched = this.#watchedNames();
    const lists = [this.#configured, this.#onlyDiscovered()]
      .map((addresses) => addresses.filter((address) => !watched.has(nameOf(address))))
      .filter((addresses) => addresses.length > 0);
    const position = this.#crossChecks++;
    const [list] = rotate(lists, position);
    return list && rotate(list, Math.floor(position / lists.length))[0];
  }

  /**
   * Returns the addresses to which the connection has or retries a socket. The last known address
   * of a lost primary is not among them, and may now belong to a rebuilt cluster.
   */
  #watchedNames(): Set<string> {
    const primaries = this.#user.primaries().values();
    return new Set(primaries.flatMap(({ address }) => (address ? [nameOf(address)] : [])));
  }

  /** Compares a map with the map in use. Only primaries that are not known yet are tested. */
  async #servesMoreSlots(ranges: readonly SlotRange[], key: string): Promise<boolean> {
    const unknown = new Map(ranges.map(({ primary }) => [primary.name, primary.address]));
    for (const name of this.#watchedNames()) unknown.delete(name);

    const up = new Set<string>();
    await Promise.all(
      unknown.entries().map(async ([name, address]) => {
        if (address !== undefined && (await this.#isUp(address, key))) up.add(name);
      }),
    );

    const working = new Set<string>();
    for (const [name, { works }] of this.#user.primaries()) {
      if (works) working.add(name);
    }
    const offeredSlots = ranges
      .filter(({ primary }) => up.has(primary.name) || working.has(primary.name))
      .reduce((slots, { first, last }) => slots + last - first + 1, 0);
    return offeredSlots > this.#user.slots.countSlotsOf(working);
  }

  /** Returns whether a node runs or redirects a script. Its cluster is not down in either case. */
  async #isUp(address: Address, key: string): Promise<boolean> {
    try {
      await this.#call({ address }, MAX_REFRESH_TIMEOUT_MS, 'eval', ['return 1', 1, key]);
      return true;
    } catch (error) {
      return redirectionOf(error, address) !== undefined;
    }
  }

  /** Returns a node's slot map, or `undefined` if another cluster has taken the node's address. */
  async #askForRanges(source: MapSource, timeoutMs: number): Promise<SlotRange[] | undefined> {
    const reply = await this.#call(source, timeoutMs, 'cluster', ['SLOTS']);
    const ranges = parseSlotRanges(reply, source.address, this.#discovered.byId);
    if (this.#isTrusted(source) || this.#discovered.isSameCluster(nodesOf(ranges))) return ranges;

    const node = nameOf(source.address);
    if (this.#otherClusterLog.tryAcquire(node)) {
      this.#options.logger.warn(
        { node, hint: OTHER_CLUSTER_HINT },
        'redis: ignoring a former node, because its address now belongs to another cluster',
      );
    }
    return undefined;
  }

  /** Returns whether a source counts as a node of this cluster, whichever nodes its map lists. */
  #isTrusted({ address, socket }: MapSource): boolean {
    return socket !== undefined || this.#configured.includes(address);
  }

  async #call(
    source: MapSource,
    timeoutMs: number,
    command: string,
    args: (string | number)[],
  ): Promise<unknown> {
    const socket = source.socket ?? new RedisSocket(source.address, this.#options);
    try {
      const call = socket.opened.then(() => {
        if (this.#isTrusted(source)) this.#endOutage();
        return socket.call(command, args);
      });
      return await withDeadline(this.#options.clock, timeoutMs, call, () => NO_REPLY);
    } finally {
      if (source.socket === undefined) socket.close();
    }
  }

  #use(ranges: readonly SlotRange[]): void {
    if (this.#isClosed) return;

    this.#endOutage();
    this.#discovered.update(nodesOf(ranges));
    this.#refreshTimeoutMs = REFRESH_TIMEOUT_MS;
    this.#failedRefreshes = 0;
    this.#failures.clear();
    this.#user.onMap(ranges);
  }

  #endOutage(): void {
    this.#outage?.resolve();
    this.#outage = undefined;
  }
}

/** Returns the items from position `start` on, followed by those before it. */
function rotate<T>(items: readonly T[], start: number): T[] {
  const first = start % Math.max(1, items.length);
  return [...items.slice(first), ...items.slice(0, first)];
}
