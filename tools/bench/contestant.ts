/** The interface of a proxy under test. */
import type { KeyPair } from '../../test/support/inputs/certificates.ts';

/** What the proxy must do, and with which servers. */
export interface Setting {
  /** An empty folder for its configuration and temporary files. */
  readonly dir: string;
  readonly upstream: Upstream;
  readonly redisPort: number;
  /** The nodes of a Redis Cluster, which Sluice, Envoy and Traefik use instead of `redisPort`. */
  readonly clusterPorts?: readonly number[];
  /** Sluice shares its counters with `mesh`: its own peer address, and the addresses of all. */
  readonly mesh?: { readonly listen: string; readonly hosts: readonly string[] };
  readonly certificate: KeyPair;
  /** Where it counts requests; the key is the header x-api-key. Undefined: it enforces no limit. */
  readonly counters: 'local' | 'redis' | undefined;
  /** Requests per key and window. */
  readonly limit: number;
  /** The default is an hour. Only Sluice, Envoy, Traefik and `limit_req` support a minute. */
  readonly windowSeconds?: 60 | typeof WINDOW_SECONDS;
  /** The size of the bucket of Traefik and of `limit_req`. The default is `limit`. */
  readonly burst?: number;
  /** More rates for the limit of Sluice, such as `100/1m`. */
  readonly moreRates?: readonly string[];
  /** nginx and Traefik have the limits of {@link README_RATES} in Redis, instead of `limit`. */
  readonly twoLimits?: boolean;
  /** Clients use HTTP/2. */
  readonly http2: boolean;
  /** Sluice uses HTTP/2 to the upstream, which nginx cannot. By default, all use HTTP/1.1. */
  readonly upstreamHttp2?: boolean;
  /** Clients use TLS. */
  readonly tls: boolean;
  /** It writes a line of JSON for each request to `access.log` in `dir`, with a buffer. */
  readonly accessLog?: boolean;
  /** Port at which Sluice answers forward auth. */
  readonly forwardAuth?: number;
  /** Sluice knows customers and {@link PLAN}. With `named`, the upstream learns who calls. */
  readonly customers?: 'registered' | 'named';
  /** Another checkout of Sluice to run instead of this one. */
  readonly checkout?: string;
}

/** A server that has been started for a benchmark. */
export interface Running {
  /** Where it accepts the load, such as `http://127.0.0.1:8080`. */
  readonly origin: string;
  /** Accepts HTTP/1.1 without TLS. */
  readonly port: number;
  /** The started processes. Their children may do the work. */
  readonly pids: readonly number[];
  /** The nodes of Redis that it uses, if it does not use the server at `redisPort`. */
  readonly redisPids?: readonly number[];
  /** The admin listener, if the server is Sluice. */
  readonly adminUrl?: string;
  /** Whether it is meant to use HTTP/2 to the upstream. */
  readonly usesHttp2Upstream?: boolean;
  stop(): Promise<void>;
}

/** The server to which all contestants forward their requests. */
export interface Upstream extends Running {
  /** Accepts HTTP/2 without TLS. */
  readonly http2Port: number;
}

/** Resolves when the proxy responds to requests. */
export type StartProxy = (setting: Setting) => Promise<Running>;

/** The default window of limits. It is long, so that few runs include the end of a window. */
export const WINDOW_SECONDS = 3_600;

/** The number of API keys in a load, from `client-0` on. */
export const CLIENTS = 1_000;

/** The plan of all customers. It has the default numbers of the limit. */
export const PLAN = 'pro';

/** The requests per minute that the README allows for each API key and for each IP address. */
export const README_RATES = { perKey: 600, perAddress: 3_000 };
