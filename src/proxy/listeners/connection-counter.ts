/** Decides for whom a connection counts under the connection limits. */
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { countedAddress } from '../../base/network/counted-address.ts';
import { untranslated } from '../../base/network/translated-address.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { ServerConfig } from '../../config/config.ts';
import type { ClientConnection } from '../../http/connections/client-connection.ts';
import type { Occupant, OpenConnection } from '../../overload/connection-limits.ts';
import { ConnectionLimits } from '../../overload/connection-limits.ts';
import type { RoutingSnapshot } from '../routing-snapshot.ts';

/** What the counter needs from the instance that runs it. */
interface ConnectionCounterDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Telemetry;
  readonly server: ServerConfig;
}

/** Applies `maxConnections` and `maxConnectionsPerClient` to all listeners of a gateway. */
export class ConnectionCounter {
  readonly #limits: ConnectionLimits;
  readonly #expectsProxyHeader: boolean;
  readonly #snapshot: () => RoutingSnapshot;

  /** `snapshot` returns the active snapshot, because a reload can change proxies and blocks. */
  constructor(deps: ConnectionCounterDeps, snapshot: () => RoutingSnapshot) {
    const { clock, logger, telemetry, server } = deps;
    const { maxConnections, maxConnectionsPerClient } = server;
    this.#limits = new ConnectionLimits({
      listener: 'gateway',
      maxConnections,
      maxConnectionsPerClient,
      clientHint:
        'if this is a proxy, add it to trustedProxies; ' +
        'otherwise see server.maxConnectionsPerClient',
      clock,
      logger,
      closed: (reason) => telemetry.connectionClosed(reason),
    });
    this.#expectsProxyHeader = server.proxyProtocol;
    this.#snapshot = snapshot;
  }

  /**
   * Counts a connection toward the connection limits. Trusted proxies have no limit of their own,
   * because they forward the requests of many clients.
   */
  register(connection: ClientConnection): OpenConnection {
    const { router, ipv6Prefix } = this.#snapshot();
    if (!connection.trustedBy(router.trustedProxies.addresses)) {
      const client = countedAddress(untranslated(connection.peer), ipv6Prefix);
      return this.#count(connection, client, 'other');
    }

    const isUnnamed = this.#expectsProxyHeader && !connection.hasProxyHeader;
    return this.#count(connection, undefined, isUnnamed ? 'unnamed' : 'proxy');
  }

  /** Counts a connection to a service. Its caller acts for many clients, trusted or not. */
  registerCaller(connection: ClientConnection): OpenConnection {
    const isTrusted = connection.trustedBy(this.#snapshot().router.trustedProxies.addresses);
    return this.#count(connection, undefined, isTrusted ? 'proxy' : 'other');
  }

  #count(
    connection: ClientConnection,
    client: string | undefined,
    kind: Occupant['kind'],
  ): OpenConnection {
    return this.#limits.add(client, () => connection.destroy(), {
      kind,
      isBlocked: () =>
        client !== undefined && this.#snapshot().blockOfAddress(connection.peer) !== undefined,
      loss: () => connection.loss,
      evict: () => connection.displace(),
    });
  }
}
