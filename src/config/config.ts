/**
 * The validated configuration: the settings that schema.ts declares, and values that depend on
 * several of them. Plain, frozen data.
 */
import assert from 'node:assert';
import { isDeepStrictEqual } from 'node:util';
import type { LimitNumbers } from '../algorithms/algorithm.ts';
import type { Priority, Rate, SharingName } from '../core/types.ts';
import { withCalendar } from '../core/units.ts';
import { isWildcard } from './addresses.ts';
import { forAllIssuers } from './issuers.ts';
import type { PemFiles } from './pem-files.ts';
import { hostsOf } from './pem-files.ts';
import { highestOf, prioritiesByLimit } from './priorities.ts';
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

/** A complete configuration, with the defaults applied and the PEM files read. */
export interface Config
  extends Omit<
    FileShape,
    'tls' | 'server' | 'redis' | 'peers' | 'rateLimitService' | 'routes' | 'limits'
  > {
  readonly tls: ListenerTls | undefined;
  readonly server: ServerConfig;
  readonly redis: RedisConfig | undefined;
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

/** The format of the rate limit headers. */
export type HeaderStyle = FileShape['headers'];
/** The limits for client connections. */
export type ServerConfig = FileShape['server'] & { readonly maxConnectionsPerClient: number };
/** The settings of the log and the access log. */
export type LogConfig = FileShape['log'];
/** The `redis` block, with the credentials and the TLS of its URLs applied. */
export type RedisConfig = RedisShape & {
  /** Is set by a reload that has found another address, which only a restart applies. */
  readonly isAddressPending?: true;
};
/** Contains the content of files instead of their paths. */
export type ClientTls = TlsShape;
/** Contains the content of files instead of their paths. */
export type ListenerTls = Omit<ListenerTlsShape, 'certificates'> & {
  readonly certificates: readonly ListenerCertificate[];
};
/** A certificate of a listener with its private key, both as PEM text. */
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
/** The `rateLimitService` block. */
export type RateLimitSettings = Omit<RateLimitServiceShape, 'tls'> & {
  readonly tls: ListenerTls | undefined;
};
/** The connection to an xDS server. */
export type XdsSettings = NonNullable<RateLimitSettings['xds']>;
/** How tokens are verified. */
export type JwtConfig = NonNullable<FileShape['jwt']>;
/** How spans are exported. */
export type TracingConfig = NonNullable<FileShape['tracing']>;
/** A service behind the gateway. */
export type UpstreamConfig =
  FileShape['upstreams'] extends ReadonlyMap<string, infer T> ? T : never;
/** A route, which always has a name. */
export type RouteConfig = Omit<RouteShape, 'requestHeaders' | 'responseHeaders' | 'limits'> & {
  readonly name: string;
  /** `paths` is the setting of the upstream. */
  readonly match: { readonly paths: UpstreamConfig['paths'] };
  readonly requestHeaders: HeaderChanges | undefined;
  readonly responseHeaders: HeaderChanges | undefined;
  readonly limits: readonly RouteLimit[];
};
/** A limit on a route. `cost` replaces the cost of the limit. */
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
  | ClaimSource
  /** From the record of the customer. */
  | { readonly kind: 'customer'; readonly name: 'team' };

/** A claim of the verified token. */
export interface ClaimSource {
  readonly kind: 'jwt';
  readonly name: string;
  /** A name in `jwt.otherIssuers`. Without it, only tokens of the main issuer have the claim. */
  readonly issuer?: string;
}

/** An entry of `block` or `exempt`. The value of `ip` is an address block: `203.0.113.7/32`. */
export interface ClientPattern {
  readonly source: KeySource;
  readonly value: string;
}

/** Where a part of a cost is read from. `body`: a path such as `usage.total_tokens`. */
export type Amount = number | { readonly header: string } | { readonly body: string } | 'bytes';

/**
 * The sum of `request` and `response`, or else the cost of an LLM call. Every LLM call has
 * `llmTokens`. If it also has `llmPrice`, those prices replace the weights of the tokens.
 */
export type CostConfig = Partial<LimitShape['cost']> & {
  readonly request: Amount;
  readonly llmTokens?: { readonly cachedInput: number } | undefined;
};

/** The settings of `cost: llm-price`. */
export type LlmPriceConfig = NonNullable<CostConfig['llmPrice']>;

/** The custom 429 response of a limit. */
export type ResponseConfig = NonNullable<LimitShape['response']>;
/** A limit, with the defaults that depend on other settings. */
export type LimitConfig = Omit<LimitShape, 'cost'> &
  LimitNumbers & {
    readonly sharing: SharingName;
    readonly cost: CostConfig;
    /** The highest priority that a request can have on the routes with this limit. */
    readonly highestPriority: Priority;
    /** The setting of the limit, or else the top-level setting. */
    readonly ipv6Prefix: number;
  };

/** The TLS settings of the main listener that `rateLimitService.tls` does not offer. */
const SERVICE_TLS = { clientAuth: 'required', redirect: undefined, publicPort: 443 } as const;

/** By default, one client can open this share of `server.maxConnections`. */
const CONNECTIONS_PER_CLIENT_SHARE = 1 / 4;

/** Builds the configuration from a file that has passed all checks, which filled `pem`. */
export function buildConfig(
  file: FileShape,
  pem: PemFiles,
  extensionData: Config['extensionData'],
): Config {
  const { tls, server, redis, peers, etcd, rateLimitService: service } = file;
  const customers = customersOf(file);
  const priorities = prioritiesByLimit(file);
  return deepFreeze({
    ...file,
    rateLimitService: service && buildRateLimitService(service, pem),
    extensionData,
    pemFiles: pem.texts,
    tls: tls && buildListenerTls(tls, pem),
    server: buildServer(server),
    redis: redis && buildRedis(redis, pem),
    peers: peers && buildPeers(peers, pem),
    data: file.data && pem.resolve(file.data),
    customers: customers && forAllIssuers(customers, file.jwt),
    clientIpHeader: file.clientIpHeader.toLowerCase(),
    etcd: etcd && buildEtcd(etcd, pem),
    upstreams: mapValues(file.upstreams, (upstream) => buildUpstream(upstream, pem)),
    routes: file.routes.map((route, index) => buildRoute(route, index, file)),
    limits: mapValues(file.limits, (limit) =>
      buildLimit(limit, file, highestOf(priorities.get(limit.name))),
    ),
  });
}

function mapValues<T, U>(map: ReadonlyMap<string, T>, convert: (value: T) => U): Map<string, U> {
  return new Map(Array.from(map, ([name, value]) => [name, convert(value)]));
}

function buildRateLimitService(service: RateLimitServiceShape, pem: PemFiles): RateLimitSettings {
  const { tls, xds } = service;
  return {
    ...service,
    tls: tls && buildListenerTls({ ...tls, ...SERVICE_TLS }, pem),
    xds: xds && { ...xds, tls: xds.tls && readTls(xds.tls, pem) },
  };
}

function buildServer(server: FileShape['server']): ServerConfig {
  const byDefault = Math.ceil(server.maxConnections * CONNECTIONS_PER_CLIENT_SHARE);
  return { ...server, maxConnectionsPerClient: server.maxConnectionsPerClient ?? byDefault };
}

function buildEtcd(etcd: NonNullable<FileShape['etcd']>, pem: PemFiles): Config['etcd'] {
  const usesTls = etcd.endpoints.some((endpoint) => endpoint.startsWith('https:'));
  return { ...etcd, tls: usesTls ? readTls(etcd.tls, pem) : undefined };
}

function buildUpstream(upstream: UpstreamConfig, pem: PemFiles): UpstreamConfig {
  const { tls } = upstream;
  return { ...upstream, tls: tls && { ...tls, ...readTls(tls, pem) } };
}

function buildRoute(route: RouteShape, index: number, file: FileShape): RouteConfig {
  const upstream = route.upstream === undefined ? undefined : file.upstreams.get(route.upstream);
  return {
    ...route,
    name: routeName(route, index),
    match: { ...route.match, paths: upstream?.paths ?? 'loose' },
    requestHeaders: headerChanges(route.requestHeaders),
    responseHeaders: headerChanges(route.responseHeaders),
    limits: route.limits.map(({ name, cost }) => ({ name, cost: cost && costOf(cost) })),
  };
}

function buildLimit(limit: LimitShape, file: FileShape, highestPriority: Priority): LimitConfig {
  const dated = (rates: readonly Rate[] | undefined): Rate[] | undefined =>
    rates?.map((rate) => datedRate(rate, limit));
  const planSources = planOf(limit, file);

  return {
    ...limit,
    key: limit.key.map((part) => forAllIssuers(part, file.jwt)),
    fair: fairKeyOf(limit)?.map((part) => forAllIssuers(part, file.jwt)),
    highestPriority,
    rates: dated(limit.rates) ?? [],
    max: limit.max ?? 1,
    plan: planSources && forAllIssuers(planSources, file.jwt),
    plans: mapValues(limit.plans, (plan) => ({ ...plan, rates: dated(plan.rates) })),
    overrides: limit.overrides.map((override) => ({ ...override, rates: dated(override.rates) })),
    sharing: sharingOf(limit, file),
    cost: costOf(limit.cost),
    ipv6Prefix: limit.ownIpv6Prefix ?? file.ipv6Prefix,
  };
}

/** Returns the key that says who a client is. With `fair: none`, there is no such key. */
export function fairKeyOf({ fair }: Pick<LimitShape, 'fair'>): LimitShape['fair'] {
  return fair?.some((part) => part.length > 0) ? fair : undefined;
}

/** Applies the defaults that depend on other settings. */
function costOf({ request, response, llmTokens, llmPrice }: LimitShape['cost']): CostConfig {
  if (llmPrice !== undefined) {
    const unweighted = { input: 1, cachedInput: 1, output: 1, maxOutput: llmPrice.maxOutput };
    return { request: 0, response: undefined, llmTokens: unweighted, llmPrice };
  }

  const dependsOnResponse = response !== undefined || llmTokens !== undefined;
  const defaultRequest = dependsOnResponse ? 0 : 1;
  return {
    request: request ?? defaultRequest,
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
      const cert = pem.text(files.cert);
      const key = pem.text(files.key);
      assert(cert !== undefined && key !== undefined, 'the checks have read all PEM files');
      return { cert, key, hosts: hostsOf(cert) };
    }),
  };
}

/** Applies the credentials and the scheme of the URLs. */
function buildRedis(redis: RedisShape, pem: PemFiles): RedisConfig {
  const urls = redis.url === undefined ? (redis.cluster ?? []) : [redis.url];
  const { username, password } = urls.find((url) => url.password !== undefined) ?? redis;
  const usesTls = redis.tls !== undefined || urls[0]?.tls === true;
  const verify = redis.tls?.verify ?? true;
  const tls = usesTls ? { ...readTls(redis.tls, pem), verify } : undefined;
  const passwordFile = redis.passwordFile && pem.resolve(redis.passwordFile);
  return { ...redis, username, password, passwordFile, tls };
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

/** Whether the units of a limit are millionths of a US dollar. Its first rate decides that. */
export function countsMoney({ rates }: Pick<LimitShape, 'rates'>): boolean {
  return rates?.[0]?.isMoney === true;
}

type Limits = Pick<FileShape, 'limits'>;

/**
 * What identifies a customer: by default, the key that all limits with plans have, apart from
 * addresses and teams. A global limit, whose plans may only set priorities, yields to the others.
 */
export function customersOf(file: {
  readonly limits: ReadonlyMap<string, Pick<LimitShape | LimitConfig, 'key' | 'plans'>>;
  readonly customers: FileShape['customers'];
}): readonly KeySource[] | undefined {
  const keys = [...file.limits.values()]
    .filter(({ plans }) => plans.size > 0)
    .map(({ key }) => key);
  const candidates = keys.filter((key) => !startsWith(key, 'ip') && !startsWith(key, 'customer'));
  const specific = candidates.filter((key) => !startsWith(key, 'global'));
  const key = common(specific.length > 0 ? specific : candidates);
  return file.customers ?? (key?.length === 1 ? key[0] : undefined);
}

function startsWith([part]: LimitShape['key'], kind: KeySource['kind']): boolean {
  return part?.[0]?.kind === kind;
}

/** Where the name of the plan is: by default, where all other limits have it. */
function planOf({ plan, plans }: LimitShape, { limits }: Limits): readonly KeySource[] | undefined {
  if (plan !== undefined || plans.size === 0) return plan;

  const written = Array.from(limits.values(), (limit) => limit.plan);
  return common(written.filter((source) => source !== undefined));
}

/** Returns the value that all entries have, or undefined if they differ. */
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
