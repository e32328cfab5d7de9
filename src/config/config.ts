/**
 * The validated configuration: the settings that schema.ts declares, and values that depend on
 * several of them. Plain, frozen data.
 */
import { isDeepStrictEqual } from 'node:util';
import type { LimitNumbers } from '../algorithms/algorithm.ts';
import type { Rate, SharingName } from '../core/types.ts';
import { withCalendar } from '../core/units.ts';
import { isWildcard } from './addresses.ts';
import type { PemFiles } from './pem-files.ts';
import { hostsOf } from './pem-files.ts';
import type {
  FileShape,
  LimitShape,
  ListenerTlsShape,
  PeersShape,
  RateLimitServiceShape,
  RedisShape,
  RouteShape,
  TlsShape,
} from './schema.ts';

export interface Config
  extends Omit<FileShape, 'tls' | 'server' | 'peers' | 'rateLimitService' | 'routes' | 'limits'> {
  readonly tls: ListenerTls | undefined;
  readonly server: ServerConfig;
  readonly peers: PeersConfig | undefined;
  readonly rateLimitService: RateLimitSettings | undefined;
  /** What each `ConfigExtension` has loaded, by its name. Only the extension knows the type. */
  readonly extensionData: ReadonlyMap<string, unknown>;
  readonly routes: readonly RouteConfig[];
  readonly limits: ReadonlyMap<string, LimitConfig>;
  /** The content of the PEM files that the configuration refers to, by absolute path. */
  readonly pemFiles: ReadonlyMap<string, string>;
}

/** For listeners, port 0 selects a free port. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

export type HeaderStyle = FileShape['headers'];
export type ServerConfig = FileShape['server'] & { readonly maxConnectionsPerClient: number };
export type LogConfig = FileShape['log'];
export type RedisConfig = RedisShape;
/** Contains the content of files instead of their paths. */
export type ClientTls = TlsShape;
/** Contains the content of files instead of their paths. */
export type ListenerTls = Omit<ListenerTlsShape, 'certificates'> & {
  readonly certificates: readonly ListenerCertificate[];
};
export interface ListenerCertificate {
  readonly cert: string;
  readonly key: string;
  /** The hosts for which it is valid, in lower case: `example.com`, `*.example.com`. */
  readonly hosts: readonly string[];
}
/** Without `advertise`, the address of this instance is found at its start. */
export type PeersConfig = PeersShape & {
  readonly discovery: { readonly dns: { readonly port: number } | undefined };
};
export type RateLimitSettings = Omit<RateLimitServiceShape, 'tls'> & {
  readonly tls: ListenerTls | undefined;
};
export type XdsSettings = NonNullable<RateLimitSettings['xds']>;
export type JwtConfig = NonNullable<FileShape['jwt']>;
export type TracingConfig = NonNullable<FileShape['tracing']>;
export type UpstreamConfig =
  FileShape['upstreams'] extends ReadonlyMap<string, infer T> ? T : never;
export type RouteConfig = Omit<RouteShape, 'requestHeaders' | 'responseHeaders' | 'limits'> & {
  readonly name: string;
  /** `paths` is the setting of the upstream. */
  readonly match: { readonly paths: UpstreamConfig['paths'] };
  readonly requestHeaders: HeaderChanges | undefined;
  readonly responseHeaders: HeaderChanges | undefined;
  readonly limits: readonly RouteLimit[];
};
/** `cost` replaces that of the limit. */
export type RouteLimit = { readonly name: string; readonly cost?: CostConfig | undefined };
/** `requestHeaders` or `responseHeaders` of a route, prepared for requests. */
export interface HeaderChanges {
  /** Replaces the host that the upstream receives. */
  readonly host: string | undefined;
  /** The fields to add, flat, without Host. */
  readonly set: readonly string[];
  /** The fields to remove first: the removed and the replaced ones. */
  readonly names: readonly string[];
}

/** One alternative of a key part. */
export type KeySource =
  | { readonly kind: 'ip' | 'path' | 'method' | 'host' | 'route' | 'certificate' | 'global' }
  | { readonly kind: 'header' | 'cookie' | 'query'; readonly name: string }
  | { readonly kind: 'body'; readonly name: string }
  /** A claim of the verified token. */
  | { readonly kind: 'jwt'; readonly name: string }
  /** From the record of the customer. */
  | { readonly kind: 'customer'; readonly name: 'team' };

/** An entry of `block` or `exempt`. The value of `ip` is an address block: `203.0.113.7/32`. */
export interface ClientPattern {
  readonly source: KeySource;
  readonly value: string;
}

/** Where a part of a cost is read from. `body`: a path such as `usage.total_tokens`. */
export type Amount = number | { readonly header: string } | { readonly body: string } | 'bytes';

/** The sum of `request` and `response`, or else `llmTokens`. */
export type CostConfig = Partial<LimitShape['cost']> & {
  readonly request: Amount;
  readonly llmTokens?: { readonly cachedInput: number } | undefined;
};

export type ResponseConfig = NonNullable<LimitShape['response']>;
export type LimitConfig = Omit<LimitShape, 'cost'> &
  LimitNumbers & {
    readonly sharing: SharingName;
    readonly cost: CostConfig;
    /** Of the configuration. */
    readonly ipv6Prefix: number;
  };

const SERVICE_TLS = { clientAuth: 'required', redirect: undefined, publicPort: 443 } as const;

/** @param file without errors */
export function buildConfig(
  file: FileShape,
  pem: PemFiles,
  extensionData: Config['extensionData'],
): Config {
  const { tls, server, redis, peers, etcd, rateLimitService: service } = file;
  return deepFreeze({
    ...file,
    rateLimitService: service && {
      ...service,
      tls: service.tls && buildListenerTls({ ...service.tls, ...SERVICE_TLS }, pem),
      xds: service.xds && { ...service.xds, tls: service.xds.tls && readTls(service.xds.tls, pem) },
    },
    extensionData,
    pemFiles: pem.texts,
    tls: tls && buildListenerTls(tls, pem),
    server: {
      ...server,
      maxConnectionsPerClient:
        server.maxConnectionsPerClient ?? Math.ceil(server.maxConnections / 4),
    },
    redis: redis && buildRedis(redis, pem),
    peers: peers && buildPeers(peers, pem),
    data: file.data && pem.resolve(file.data),
    customers: customersOf(file),
    clientIpHeader: file.clientIpHeader.toLowerCase(),
    etcd: etcd && {
      ...etcd,
      tls: etcd.endpoints[0]?.startsWith('https:') ? readTls(etcd.tls, pem) : undefined,
    },
    upstreams: new Map(
      [...file.upstreams].map(([name, upstream]) => {
        const { tls } = upstream;
        return [name, { ...upstream, tls: tls && { ...tls, ...readTls(tls, pem) } }];
      }),
    ),
    routes: file.routes.map((route, i) => ({
      ...route,
      name: routeName(route, i),
      match: { ...route.match, paths: file.upstreams.get(route.upstream ?? '')?.paths ?? 'loose' },
      requestHeaders: headerChanges(route.requestHeaders),
      responseHeaders: headerChanges(route.responseHeaders),
      limits: route.limits.map(({ name, cost }) => ({ name, cost: cost && costOf(cost) })),
    })),
    limits: new Map(
      [...file.limits].map(([name, limit]) => {
        const dated = <T extends { readonly rates: readonly Rate[] | undefined }>(
          numbers: T,
        ): T => ({
          ...numbers,
          rates: numbers.rates?.map((rate) => datedRate(rate, limit)),
        });
        const sharing = sharingOf(limit, file);
        const cost = costOf(limit.cost);
        return [
          name,
          {
            ...limit,
            rates: dated(limit).rates ?? [],
            max: limit.max ?? 1,
            plan: planOf(limit, file),
            plans: new Map([...limit.plans].map(([plan, numbers]) => [plan, dated(numbers)])),
            overrides: limit.overrides.map(dated),
            sharing,
            cost,
            ipv6Prefix: file.ipv6Prefix,
          },
        ];
      }),
    ),
  });
}

/** Applies the defaults that depend on other settings. */
function costOf({ request, response, llmTokens }: LimitShape['cost']): CostConfig {
  return {
    request: request ?? (response === undefined && llmTokens === undefined ? 1 : 0),
    response,
    llmTokens: llmTokens && { ...llmTokens, cachedInput: llmTokens.cachedInput ?? llmTokens.input },
  };
}

function headerChanges(settings: RouteShape['requestHeaders']): HeaderChanges | undefined {
  if (settings === undefined) return undefined;
  const { set, remove } = settings;
  const isHost = ([name]: readonly [string, string]): boolean => name.toLowerCase() === 'host';
  const fields = Object.entries(set);
  return {
    host: fields.find(isHost)?.[1],
    set: fields.filter((field) => !isHost(field)).flat(),
    names: [...Object.keys(set), ...remove],
  };
}

function buildListenerTls(tls: ListenerTlsShape, pem: PemFiles): ListenerTls {
  return {
    ...tls,
    clientCa: tls.clientCa && pem.text(tls.clientCa),
    certificates: tls.certificates.map((files) => {
      const cert = pem.text(files.cert) ?? '';
      return { cert, key: pem.text(files.key) ?? '', hosts: hostsOf(cert) };
    }),
  };
}

/** Applies the credentials and the scheme of the URLs. */
function buildRedis(redis: RedisShape, pem: PemFiles): RedisConfig {
  const urls = redis.url === undefined ? (redis.cluster ?? []) : [redis.url];
  const { username, password } = urls.find((url) => url.password !== undefined) ?? redis;
  const tls =
    redis.tls === undefined && urls[0]?.tls !== true ? undefined : readTls(redis.tls, pem);
  return { ...redis, username, password, tls };
}

function buildPeers(peers: PeersShape, pem: PemFiles): PeersConfig {
  const { listen, advertise = isWildcard(listen.host) ? undefined : listen, discovery } = peers;
  const { file, dns } = discovery;
  return {
    ...peers,
    advertise,
    discovery: {
      ...discovery,
      file: file && pem.resolve(file),
      dns: dns && { ...dns, port: dns.port ?? (advertise ?? listen).port },
    } as PeersConfig['discovery'],
  };
}

/** Replaces the paths of files by their content. */
function readTls(tls: TlsShape | undefined, pem: PemFiles): ClientTls {
  const text = (path: string | undefined): string | undefined =>
    path === undefined ? undefined : pem.text(path);
  return {
    ca: text(tls?.ca),
    cert: text(tls?.cert),
    key: text(tls?.key),
    servername: tls?.servername,
  };
}

/** The name of the route at `index`, from 0. */
export function routeName(route: Pick<RouteShape, 'name'>, index: number): string {
  return route.name ?? `route-${index + 1}`;
}

/** The sharing strategy of a limit, or its default. */
export function sharingOf(
  { sharing }: LimitShape,
  { redis, peers }: Pick<FileShape, 'redis' | 'peers'>,
): SharingName {
  if (sharing !== undefined) return sharing;
  if (redis !== undefined) return 'redis';
  return peers === undefined ? 'local' : 'random-leaders';
}

/** A rate of the limit. Days and weeks follow its calendar. */
export function datedRate(rate: Rate, { calendar }: Pick<LimitShape, 'calendar'>): Rate {
  return (calendar && withCalendar(rate)) ?? rate;
}

type Limits = Pick<FileShape, 'limits'>;

/**
 * What identifies a customer: by default, the key that all limits with plans have, apart from
 * addresses and teams.
 */
export function customersOf(
  file: Limits & Pick<FileShape, 'customers'>,
): readonly KeySource[] | undefined {
  const keys = [...file.limits.values()]
    .filter(({ plans }) => plans.size > 0)
    .map(({ key }) => key);
  const key = common(
    keys.filter(([part]) => part?.[0]?.kind !== 'ip' && part?.[0]?.kind !== 'customer'),
  );
  return file.customers ?? (key?.length === 1 ? key[0] : undefined);
}

/** Where the name of the plan is: by default, where all other limits have it. */
function planOf({ plan, plans }: LimitShape, { limits }: Limits): readonly KeySource[] | undefined {
  return (
    plan ??
    (plans.size > 0
      ? common([...limits.values()].flatMap(({ plan }) => (plan ? [plan] : [])))
      : plan)
  );
}

/** The value of all entries; undefined if they differ. */
function common<T>(values: readonly T[]): T | undefined {
  return values.every((value) => isDeepStrictEqual(value, values[0])) ? values[0] : undefined;
}

/** Freezes plain data and maps recursively. */
export function deepFreeze<T>(value: T): T {
  if (typeof value !== 'object' || value === null || Object.isFrozen(value)) return value;
  const parts: Iterable<unknown> = value instanceof Map ? value.values() : Object.values(value);
  for (const part of parts) deepFreeze(part);
  return Object.freeze(value);
}
