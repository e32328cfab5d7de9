/**
 * The validated configuration: the settings that `schema/` declares, and values that depend on
 * several of them. Plain, frozen data.
 */

import { isDeepStrictEqual } from 'node:util';
import type { LimitNumbers } from '../algorithms/roles/configuring.ts';
import type { AddressFilePaths } from '../base/network/address-files.ts';
import type { Priority } from '../base/vocabulary/limit-options.ts';
import type { Rate } from '../base/vocabulary/rates.ts';
import { withCalendar } from '../base/vocabulary/rates.ts';
import type { SharingName } from '../base/vocabulary/sharings.ts';
import type { Validity } from './certificates/pem-files.ts';
import type { DataDefaults } from './data-defaults.ts';
import type { ClientPattern, KeySource } from './keys/key-sources.ts';
import type { ConditionMap } from './limits/conditions.ts';
import type {
  FileShape,
  LimitShape,
  ListenerTlsShape,
  PeersShape,
  RateLimitServiceShape,
  RedisShape,
  RouteShape,
  TlsShape,
} from './schema/shapes.ts';
import type { PrivateListener } from './secrets/listener-tokens.ts';
import type { Amount } from './values/limit-types.ts';

// The types of single values are declared next to their parsers, which the schema imports.
export type { Address } from './addresses/address.ts';
export type { ClaimSource, ClientPattern, KeySource } from './keys/key-sources.ts';
export type { Amount } from './values/limit-types.ts';

/** A complete configuration, with the defaults applied and the PEM files read. */
export interface Config
  extends Omit<
    FileShape,
    | 'tls'
    | 'server'
    | 'redis'
    | 'peers'
    | 'rateLimitService'
    | 'routes'
    | 'limits'
    | 'trustedProxies'
    | 'block'
    | 'exempt'
  > {
  /** The files of IP addresses. `trustedProxies`, `block` and `exempt` have the other entries. */
  readonly addressFiles: AddressFilePaths;
  readonly trustedProxies: readonly string[];
  readonly block: readonly ClientPattern[];
  readonly exempt: readonly ClientPattern[];
  /** The headers that any route fills with a field of the customer, in lower case. */
  readonly customerHeaders: readonly string[];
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
  readonly tlsFiles: TlsFiles;
  /** Where the program saves its data if `data` is not set. */
  readonly dataDefaults?: DataDefaults & {
    /** Whether a flag or an environment variable sets `listen` or `admin.listen`. */
    readonly hasVariableAddress: boolean;
  };
  /** Only after a reload: the listeners that have had a token, and stay closed without one. */
  readonly closedListeners?: readonly PrivateListener[];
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
/** The `tls` blocks as written, with the paths from which their files can be read again. */
export interface TlsFiles {
  /** The absolute path at which relative paths start. */
  readonly directory: string;
  readonly listener: ListenerFiles | undefined;
  readonly rateLimitService: ListenerFiles | undefined;
  readonly xds: TlsShape | undefined;
  readonly redis: TlsShape | undefined;
  readonly etcd: TlsShape | undefined;
  readonly upstreams: ReadonlyMap<string, TlsShape | undefined>;
}
/** The paths in the `tls` block of a listener. */
export type ListenerFiles = Pick<ListenerTlsShape, 'certificates' | 'clientCa'>;
/** A certificate of a listener with its private key, both as PEM text. */
export interface ListenerCertificate {
  readonly cert: string;
  readonly key: string;
  /** The hosts for which it is valid, in lower case: `example.com`, `*.example.com`. */
  readonly hosts: readonly string[];
  readonly validity: Validity;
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
/** An entry of `routes`, with its lists of hosts and paths. It always has a name. */
export type RouteConfig = Omit<RouteShape, 'requestHeaders' | 'responseHeaders' | 'limits'> & {
  readonly name: string;
  /** `pathMode` is the setting `paths` of the upstream. */
  readonly match: { readonly pathMode: UpstreamConfig['paths'] };
  /** The name of the first upstream with the same servers, if that is not the route's upstream. */
  readonly sameServersAs?: string;
  readonly requestHeaders: HeaderChanges | undefined;
  readonly responseHeaders: HeaderChanges | undefined;
  readonly limits: readonly RouteLimit<RouteConfig>[];
};
/** A route for one of its hosts and one of its paths. `route-copies.ts` creates the copies. */
export type RouteCopy = Omit<RouteConfig, 'match' | 'limits'> & {
  readonly match: RouteMatch;
  readonly limits: readonly RouteLimit[];
};
/** The requests that a copy of a route matches. An undefined part matches every request. */
export interface RouteMatch {
  readonly host: string | undefined;
  readonly path: string | undefined;
  /** The methods in upper case. */
  readonly methods: readonly string[] | undefined;
  /** The mode of the upstream, or `exact` for a redirect to another spelling of `path`. */
  readonly pathMode: UpstreamConfig['paths'];
}
/** A limit on a route. `cost` replaces the cost of the limit. */
export interface RouteLimit<Route = RouteCopy> {
  readonly name: string;
  readonly cost?: CostConfig | undefined;
  /** The route that gets the requests that the limit denies. It lists only its own limits. */
  readonly otherwise?: Route | undefined;
}
/** `requestHeaders` or `responseHeaders` of a route, prepared for requests. */
export interface HeaderChanges {
  /** Replaces the host that the upstream receives. */
  readonly host: string | undefined;
  /** The fields to add, flat, without Host. */
  readonly set: readonly string[];
  /** The fields to remove first: the removed and the replaced ones. */
  readonly names: readonly string[];
  /** Whether a value in `set` has a placeholder for a field of the customer. */
  readonly namesCustomer?: true;
}

/**
 * The sum of `request` and `response`, or else the cost of an LLM call. Every LLM call has
 * `llmTokens`. If it also has `llmPrice`, those prices replace the weights of the tokens.
 */
export type CostConfig = Partial<LimitShape['cost']> & {
  readonly request: Amount;
  readonly llmTokens?: TokenDefaults | undefined;
};

/** The settings of `llm-tokens` whose defaults depend on other settings. */
interface TokenDefaults {
  readonly cachedInput: number;
  readonly maxOutput: number;
  /** Whether the configuration sets `maxOutput`. */
  readonly setsMaxOutput?: true;
}

/** The settings of `cost: llm-price`. */
export type LlmPriceConfig = NonNullable<CostConfig['llmPrice']>;

/** The custom 429 response of a limit. */
export type ResponseConfig = NonNullable<LimitShape['response']>;
/** A limit, with the defaults that depend on other settings. */
export type LimitConfig = Omit<LimitShape, 'cost' | 'match' | 'except' | 'waitMs'> &
  LimitNumbers & {
    readonly match: readonly ConditionMap[];
    readonly except: readonly ConditionMap[];
    readonly sharing: SharingName;
    readonly cost: CostConfig;
    readonly waitMs: number;
    /** Whether the limit sets `wait: 0`, so that requests do not even wait for reservations. */
    readonly neverWaits?: true;
    /** The highest priority that a request can have on the routes with this limit. */
    readonly highestPriority: Priority;
    /** The different priorities of the routes with this limit. `undefined` stands for none. */
    readonly routePriorities: readonly (Priority | undefined)[];
    /** The setting of the limit, or else the top-level setting. */
    readonly ipv6Prefix: number;
  };

/** Returns the key that says who a client is. With `fair: none`, there is no such key. */
export function fairKeyOf({ fair }: Pick<LimitShape, 'fair'>): LimitShape['fair'] {
  return fair?.some((part) => part.length > 0) ? fair : undefined;
}

/** Returns the routes, each followed by the alternative routes of its limits. */
export function withAlternatives(routes: readonly RouteConfig[]): RouteConfig[] {
  return routes.flatMap((route) => [
    route,
    ...route.limits.flatMap(({ otherwise }) => otherwise ?? []),
  ]);
}

/** Whether `trustedProxies` has an entry, which can be a file. */
export function hasTrustedProxies({ trustedProxies, addressFiles }: Config): boolean {
  return trustedProxies.length + addressFiles.trustedProxies.length > 0;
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

/** Returns the names of the plans that at least one limit has. */
export function planNamesOf({ limits }: Pick<Config, 'limits'>): ReadonlySet<string> {
  return new Set(limits.values().flatMap(({ plans }) => plans.keys()));
}

/** Returns the setting `plan` that all limits with this setting have, if they agree. */
export function commonPlanOf({ limits }: Limits): LimitShape['plan'] {
  const written = Array.from(limits.values(), (limit) => limit.plan);
  return common(written.filter((source) => source !== undefined));
}

/**
 * Returns where the name of the plan is: by default, where all other limits have it.
 * @param commonPlan the result of {@link commonPlanOf}
 */
export function planOf(
  { plan, plans }: LimitShape,
  commonPlan: LimitShape['plan'],
): LimitShape['plan'] {
  return plan !== undefined || plans.size === 0 ? plan : commonPlan;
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
