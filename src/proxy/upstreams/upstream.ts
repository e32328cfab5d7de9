/** Balances the requests to one upstream among its servers. */

import type { UpstreamState } from '../../base/vocabulary/telemetry.ts';
import type { UpstreamConfig } from '../../config/config.ts';
import { ConnectionSharing } from './connection-sharing.ts';
import { Responsiveness } from './responsiveness.ts';
import { ServerQueues } from './server-queues.ts';
import type { UpstreamServer } from './servers.ts';
import { ServerEntry } from './servers.ts';
import { StickyServers } from './sticky-servers.ts';
import type { UpstreamDeps } from './upstream-deps.ts';
import { weightedRoundRobin } from './weighted-round-robin.ts';

/** A service: one or more servers, selected round-robin. */
export class Upstream {
  readonly options: UpstreamConfig;
  readonly entries: readonly ServerEntry[];
  /** The entries in round-robin order. With weights, an entry appears several times. */
  readonly #rotation: readonly ServerEntry[];
  #position: number;
  /** Assigns keys to servers. Without it, all requests are distributed round-robin. */
  readonly sticky: StickyServers | undefined;
  /** A reload keeps it, because requests that wait are compared with later requests. */
  readonly responsiveness: Responsiveness;
  /** A reload keeps it, because it may keep some of the servers. */
  readonly #queues: ServerQueues;

  /**
   * Creates the servers. Entries that are unchanged since `previous`, the upstream before a reload,
   * keep their connections and health. A pause of sharing also survives a change of the settings.
   */
  constructor(
    options: UpstreamConfig,
    ipv6Prefix: number,
    deps: UpstreamDeps,
    previous: Upstream | undefined,
  ) {
    this.options = options;
    this.responsiveness = previous?.responsiveness ?? new Responsiveness(options.name);
    this.#queues = previous === undefined ? new ServerQueues() : previous.#queues;
    const keepsEntries = previous !== undefined && sameConnections(previous.options, options);
    this.entries = options.servers.map((origin) => {
      const before = previous?.entries.find((entry) => entry.origin === origin);
      if (before !== undefined && keepsEntries) return before;

      const sharing = before?.sharing ?? new ConnectionSharing(deps.clock);
      return new ServerEntry(origin, options, { ...deps, queues: this.#queues, sharing });
    });
    const { weights, sticky } = options;
    this.#rotation =
      weights === undefined ? this.entries : weightedRoundRobin(this.entries, weights);
    const { errors } = deps;
    this.sticky = sticky && new StickyServers(sticky, ipv6Prefix, this.entries, errors, weights);
    // Start at random, so that instances do not all send their first requests to the same server.
    this.#position = deps.random.below(this.#rotation.length);
  }

  /**
   * Selects the next available server that responds; otherwise one that may hang, or `except`. If
   * none is available, it selects one nevertheless, because the request may succeed. A server that
   * responds and has room for the request comes first.
   *
   * @param key of a sticky upstream: selects the server of this key instead of the next one
   * @param client identifies the client, which has a share of the connections to each server
   */
  pick(
    now: number,
    except: UpstreamServer | undefined,
    key: string | undefined,
    client: string,
    isUpgrade: boolean,
  ): UpstreamServer | undefined {
    const heedsChecks = this.#heedsChecks();
    const chosen =
      key === undefined
        ? this.#next(now, heedsChecks, except, client, isUpgrade)
        : this.sticky?.pick(key, now, heedsChecks, except);
    chosen?.health.sent(now);
    return chosen;
  }

  /** Like `pick` without a key, but selects only a server that responds and has room. */
  pickWithRoom(
    now: number,
    except: UpstreamServer | undefined,
    client: string,
    isUpgrade: boolean,
  ): UpstreamServer | undefined {
    const chosen = this.#nextWithRoom(now, this.#heedsChecks(), except, client, isUpgrade);
    chosen?.health.sent(now);
    return chosen;
  }

  /**
   * Whether health checks take servers out of rotation. If they fail on every server, the checks
   * themselves are probably wrong, and the upstream behaves as if it had none.
   */
  #heedsChecks(): boolean {
    if (this.options.healthCheck === undefined) return false;
    return this.entries.some(({ servers }) => servers.some(({ health }) => !health.isUnhealthy));
  }

  #next(
    now: number,
    heedsChecks: boolean,
    except: UpstreamServer | undefined,
    client: string,
    isUpgrade: boolean,
  ): UpstreamServer | undefined {
    // Fast path: a single server gets every request, whatever its health and its load.
    const onlyEntry = this.entries.length === 1 ? this.entries[0] : undefined;
    if (onlyEntry?.servers.length === 1) return onlyEntry.servers[0];

    const free = this.#nextWithRoom(now, heedsChecks, except, client, isUpgrade);
    if (free !== undefined) return free;

    const available =
      this.#find(
        except,
        ({ health }) => health.isAvailable(now, heedsChecks) && !health.isSilent(now),
      ) ?? this.#find(except, ({ health }) => health.isAvailable(now, heedsChecks));
    if (available !== undefined) return available;
    if (except?.health.isAvailable(now, heedsChecks) === true) return except;
    return this.#find(except, () => true) ?? except;
  }

  /** Selects the next server that responds, and at which the request would not have to wait. */
  #nextWithRoom(
    now: number,
    heedsChecks: boolean,
    except: UpstreamServer | undefined,
    client: string,
    isUpgrade: boolean,
  ): UpstreamServer | undefined {
    return this.#find(
      except,
      (server) =>
        server.health.isAvailable(now, heedsChecks) &&
        !server.health.isSilent(now) &&
        server.client.hasRoomFor(client, isUpgrade),
    );
  }

  /** Prefers other entries to other addresses of the same one. */
  #find(
    except: UpstreamServer | undefined,
    isUsable: (server: UpstreamServer) => boolean,
  ): UpstreamServer | undefined {
    const count = this.#rotation.length;
    for (let i = 0; i < count; i++) {
      const entry = this.#rotation[(this.#position + i) % count];
      const server = entry === except?.entry ? undefined : entry?.next(isUsable);
      if (server === undefined) continue;
      // A retry does not advance the position. Otherwise, with two servers, the failed one could
      // always be tried first.
      if (except === undefined) this.#position = (this.#position + i + 1) % count;
      return server;
    }
    return except?.entry.next((server) => server !== except && isUsable(server));
  }

  /**
   * Describes the servers for the admin API.
   *
   * @param epoch the Unix time at which the monotonic clock was 0, in milliseconds
   */
  state(epoch: number): UpstreamState {
    return { name: this.options.name, servers: this.entries.map((entry) => entry.state(epoch)) };
  }

  /** Counts a failure against a server, and returns whether it ejected the server. */
  failed(server: UpstreamServer, now: number): boolean {
    const heedsChecks = this.#heedsChecks();
    const isSpare = ({ health }: UpstreamServer): boolean =>
      health !== server.health &&
      !(heedsChecks && health.isUnhealthy) &&
      health.ejectedUntil === undefined;
    return server.health.failed(
      now,
      this.entries.some(({ servers }) => servers.some(isSpare)),
    );
  }
}

/** Whether the connections and the health of servers can survive a change from `a` to `b`. */
function sameConnections(a: UpstreamConfig, b: UpstreamConfig): boolean {
  return (
    a.connectTimeoutMs === b.connectTimeoutMs &&
    a.http2 === b.http2 &&
    a.keepAlive === b.keepAlive &&
    a.maxConnections === b.maxConnections &&
    a.maxConnectionsPerClient === b.maxConnectionsPerClient &&
    a.ejectAfter === b.ejectAfter &&
    a.ejectForMs === b.ejectForMs &&
    JSON.stringify([a.tls, a.healthCheck]) === JSON.stringify([b.tls, b.healthCheck])
  );
}
