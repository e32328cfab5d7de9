/** Holds the routes and upstreams of one configuration together, so that a reload is atomic. */

import type { AddressFiles } from '../base/network/address-files.ts';
import type { GeoIp } from '../base/network/geoip.ts';
import { untranslated } from '../base/network/translated-address.ts';
import type { ListenerTls, UpstreamConfig } from '../config/config.ts';
import type { CallerRefusal, Callers } from '../customers/callers.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import { NO_ROUTE_FOR_LLM_CLIENTS } from '../limiter/responses/llm-errors.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import type { Route } from './router.ts';
import { Router } from './router.ts';
import { Upstream } from './upstreams/upstream.ts';
import type { UpstreamDeps } from './upstreams/upstream-deps.ts';

/** The port that a URL with `https` need not name. */
export const HTTPS_PORT = 443;

/** The settings of the gateway that a reload can change. */
export interface ProxySnapshot {
  readonly routes: readonly Route[];
  readonly upstreams: readonly UpstreamConfig[];
  /** The header in which trusted proxies name the client. */
  readonly clientIpHeader?: string;
  /** The header with the ID of a request, in lower case. Without it, requests get no ID. */
  readonly requestIdHeader?: string | undefined;
  readonly geoIp?: GeoIp;
  /** The files of IP addresses, and the trusted proxies. */
  readonly addressFiles: AddressFiles;
  /** Knows the blocked clients, other than those in files. */
  readonly callers?: Callers | undefined;
  /** Bits of an IPv6 address that identify one client. */
  readonly ipv6Prefix: number;
  /** The certificates of the listener. Without them, clients use plain HTTP. */
  readonly tls: ListenerTls | undefined;
}

/**
 * Routes and upstreams of one configuration. A reload replaces the snapshot; exchanges in progress
 * keep the previous one.
 */
export class RoutingSnapshot {
  readonly router: Router;
  /** The 404 for a request without a route. LLM clients can read it if any route serves them. */
  readonly #noRouteError: HttpError;
  readonly ipv6Prefix: number;
  readonly requestIdHeader: string | undefined;
  /** Port for redirects to HTTPS. */
  readonly publicPort: number;
  readonly upstreams: ReadonlyMap<string, Upstream>;
  readonly #callers: Callers | undefined;
  readonly #addressFiles: AddressFiles;

  /**
   * Builds router and upstreams. Servers that are unchanged since the `previous` snapshot keep
   * their connections and health.
   */
  constructor(options: ProxySnapshot, deps: UpstreamDeps, previous: RoutingSnapshot | undefined) {
    const { routes, clientIpHeader, geoIp, addressFiles } = options;
    this.router = new Router(routes, clientIpHeader, geoIp, addressFiles);
    this.#callers = options.callers;
    this.#addressFiles = addressFiles;
    const hasLlmClients = routes.some(({ limits }) => limits.hasLlmClients);
    this.#noRouteError = hasLlmClients ? NO_ROUTE_FOR_LLM_CLIENTS : HTTP_ERRORS.noRoute;
    this.ipv6Prefix = options.ipv6Prefix;
    this.requestIdHeader = options.requestIdHeader;
    this.publicPort = options.tls?.publicPort ?? HTTPS_PORT;
    this.upstreams = new Map(
      options.upstreams.map((config) => {
        const before = previous?.upstreams.get(config.name);
        return [config.name, new Upstream(config, options.ipv6Prefix, deps, before)];
      }),
    );
  }

  /** Returns the error for a request without a route: its path is ambiguous, or nothing matches. */
  routingError({ error = HTTP_ERRORS.noRoute }: NormalizedRequest): HttpError {
    return error === HTTP_ERRORS.noRoute ? this.#noRouteError : error;
  }

  /** Returns the refusal of all requests from an IP address, if the address is blocked. */
  blockOfAddress(receivedIp: string): CallerRefusal | undefined {
    const clientIp = untranslated(receivedIp);
    const file = this.#addressFiles.blockingFile(clientIp, receivedIp);
    return file === undefined ? this.#callers?.blockOfAddress(clientIp) : { kind: 'blocked' };
  }

  /** Returns the upstream of a route, or undefined if Sluice responds to it itself. */
  upstreamOf({ upstream = '' }: Route): Upstream | undefined {
    return this.upstreams.get(upstream);
  }

  /** Closes the connections to servers that `next` does not contain. */
  close(next: RoutingSnapshot | undefined): void {
    const kept = new Set<unknown>();
    for (const upstream of next?.upstreams.values() ?? [])
      for (const entry of upstream.entries) kept.add(entry);
    for (const upstream of this.upstreams.values()) {
      for (const entry of upstream.entries) if (!kept.has(entry)) entry.close();
    }
  }
}
