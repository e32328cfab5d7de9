/**
 * The types of the package. `src/library/` implements them, so the compiler finds every difference.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';

/** Units per window: `100/1m`, `10/1s`. */
export type Rate = `${number}/${string}`;
/** A number with its unit: `50ms`, `30s`, `10m`. */
export type Duration = string;
/** Calls and requests that wait are admitted in this order. */
export type Priority = 'high' | 'normal' | 'low';
/**
 * What a limit counts by, such as a user ID, or several values: `[email, address]`. With several
 * limits: the key of each, by its name. Limits without one do not apply.
 */
export type Key =
  | KeyValue
  | readonly KeyValue[]
  | { readonly [limit: string]: KeyValue | readonly KeyValue[] };
export type KeyValue = string | number | bigint | Id;
/**
 * An object with a `toString` of its own, such as an ObjectId of MongoDB. It counts as that text.
 */
export type Id = object & { toString(): string; readonly then?: never };

/** Numbers that replace those of the limit. */
export interface LimitNumbers {
  readonly rate?: Rate | readonly Rate[];
  readonly burst?: number;
  readonly max?: number;
  /** No limit applies. */
  readonly unlimited?: boolean;
  /** Always denied. */
  readonly deny?: boolean;
}

/** A file with one IP address or network in each line. Changes of it are reloaded. */
interface AddressFile {
  readonly file: string;
}

/** The patterns for each field of a request. Only the field `ip` takes files. */
interface ConditionFields {
  readonly [field: string]: string | AddressFile | readonly (string | AddressFile)[];
}

/** The settings of a limit, with the names and defaults of the configuration file. */
export interface LimitOptions {
  /**
   * Units per window. If there are several rates, all apply. Required, except for `concurrency`
   * and `deny`.
   */
  readonly rate?: Rate | readonly Rate[];
  /** Adapters: in place of `rate`, refuses the requests to which the limit applies with a 403. */
  readonly deny?: boolean;
  /**
   * What adapters count by: `ip`, `header:x-api-key`, `cookie:session`, or `header:x-api-key|ip`
   * for the first one present. Several parts are combined. Values of headers, cookies and
   * parameters are hashed. Default: `ip`
   */
  readonly key?: string | readonly string[];
  /**
   * Adapters: the limit applies only to requests for which each field matches one of its patterns,
   * such as `{ 'header:user-agent': '*bot*' }`. Of a list, one entry is enough. Case is ignored.
   */
  readonly match?: ConditionFields | readonly ConditionFields[];
  /** Adapters: like `match`, for requests to which the limit does not apply. Case matters. */
  readonly except?: NonNullable<LimitOptions['match']>;
  /** Default: `sliding-window` */
  readonly algorithm?: 'sliding-window' | 'fixed-window' | 'token-bucket' | 'concurrency';
  /** `token-bucket`: maximum number of units at once. Default: the count of the rate */
  readonly burst?: number;
  /** `concurrency`: maximum number of calls in progress per key. */
  readonly max?: number;
  /** `concurrency`: time until the permits of a crashed process expire. Default: 30 s */
  readonly leaseTime?: Duration;
  /**
   * `auto`: processes acquire units of busy keys ahead of demand, and decide in memory. Default:
   * `none`
   */
  readonly lease?: 'none' | 'auto';
  /**
   * Decision while Redis or peers are unreachable. `local`, the default: each process enforces its
   * share.
   */
  readonly onFailure?: 'local' | 'allow' | 'deny';
  /** Longest time that a call or request waits before it is denied, up to 1 h. Default: 0 */
  readonly wait?: Duration;
  /**
   * Gives the clients that wait equal shares of the limit. Adapters find the client by this
   * setting, which has the syntax of `key`; calls name their `client`. Requires `wait`.
   */
  readonly fair?: string | readonly string[];
  /**
   * Denies all calls and requests of a key for this time, once the limit has denied it `after`
   * times within a minute (default: 1). `reset` ends a ban. It excludes `wait`, `lease`,
   * `concurrency`, and `reserve` with a cost above 0.
   */
  readonly ban?: Duration | { readonly for: Duration; readonly after?: number };
  /** `shadow`: count, but never deny. Default: `enforce` */
  readonly mode?: 'enforce' | 'shadow';
  /**
   * Adapters: what happens to requests without the key. `skip`, the default: the limit does not
   * apply.
   */
  readonly whenMissing?: 'skip' | 'deny';
  /** Bits of an IPv4 address by which this limit counts, such as 24. Default: the whole address */
  readonly ipv4Prefix?: number;
  /** Bits of an IPv6 address by which this limit counts. Default: `ipv6Prefix` of the limiter */
  readonly ipv6Prefix?: number;
  /**
   * Sources in `key` that are not secret, such as `header:x-tenant`. The dashboard of a gateway
   * that shares the limit shows their values instead of hashes.
   */
  readonly showKey?: string | readonly string[];
  /**
   * Adapters: which responses are charged. `{ status: ['2xx', '3xx', '4xx'] }` refunds failures.
   * Default: all
   */
  readonly charge?: { readonly status: number | string | readonly (number | string)[] };
  /** Windows of `1d`, `1w` and `1mo` follow the calendar. Default: only `1mo` does. */
  readonly calendar?: { readonly timeZone?: string; readonly firstDay?: number };
  /**
   * Other numbers for some addresses, or for values of the header in `key`. The first matching
   * pattern applies.
   */
  readonly overrides?: readonly (LimitNumbers & { readonly key: string })[];
  /**
   * Other numbers by the name of a plan: `{ pro: { rate: '1000/1m' } }`. The option `plan` of an
   * adapter or a call chooses among them.
   */
  readonly plans?: { readonly [name: string]: LimitNumbers & { readonly priority?: Priority } };
  /** Adapters: the response to denied requests. Default: problem details, or a page for browsers */
  readonly response?: {
    readonly body?: string;
    readonly contentType?: string;
    /** The status instead of 429: 400 to 499, or 503. */
    readonly status?: number;
    readonly headers?: Readonly<Record<string, string>>;
  };
}

/** Files of TLS connections. */
export interface TlsOptions {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly servername?: string;
  /** `false` accepts any server certificate. Default: `true` */
  readonly verify?: boolean;
}

/** The `redis` block of the configuration file. Requires `url`, `cluster` or `sentinel`. */
export interface RedisOptions {
  /** `redis://[user:password@]host:port[/database]`, or `rediss://` for TLS. */
  readonly url?: string;
  /** Some nodes of a Redis Cluster: `['redis://10.0.0.1:6379', 'redis://10.0.0.2:6379']` */
  readonly cluster?: readonly string[];
  readonly sentinel?: {
    readonly name: string;
    readonly nodes: readonly string[];
    readonly username?: string;
    readonly password?: string;
  };
  readonly username?: string;
  readonly password?: string;
  /** A file with the password, which is read again when it changes. */
  readonly passwordFile?: string;
  readonly tls?: TlsOptions;
  /** Prefix of all keys in Redis. Default: `sluice` */
  readonly keyPrefix?: string;
  /**
   * Maximum time that a call to Redis may take. Default: 500 ms, because the event loop of an
   * application is also busy with other work (gateway: 250 ms)
   */
  readonly timeout?: Duration;
  /** Number of processes, used until Redis is reachable for the first time. Default: 1 */
  readonly instances?: number;
}

/**
 * A client of ioredis or node-redis for a single server. Its address and credentials are used for
 * another connection; the client stays untouched. The client's `keyPrefix` precedes the prefix of
 * Sluice: `staging:` results in `staging:sluice`.
 */
export interface RedisClient {
  readonly options: object | undefined;
}

/** The `peers` block of the configuration file: processes that share limits without Redis. */
export interface PeersOptions {
  /** Address for peers. Default: `0.0.0.0:7946` */
  readonly listen?: string;
  readonly advertise?: string;
  /**
   * The same in all processes, at least 16 characters. Required unless `listen` is a loopback
   * address. With a list, a process signs with the first secret and accepts all.
   */
  readonly secret?: string | readonly string[];
  readonly timeout?: Duration;
  readonly forgetAfter?: Duration;
  /** Exactly one of them. */
  readonly discovery: {
    readonly hosts?: readonly string[];
    readonly file?: string;
    readonly dns?: string;
  };
}

/** Such as pino's. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

export interface LimiterOptions extends LimitOptions {
  /**
   * Name of the limit. Everything with this name in one Redis counts together. Required with
   * `redis` and `peers`.
   */
  readonly name?: string;
  /** Several limits instead of one, by name. Each call charges all of them or none. */
  readonly limits?: { readonly [name: string]: LimitOptions };
  /**
   * A URL, the `redis` block of the configuration file, or a client of Redis. Without it, this
   * process counts alone.
   */
  readonly redis?: string | RedisOptions | RedisClient | undefined;
  readonly peers?: PeersOptions | undefined;
  /**
   * Networks of proxies whose `X-Forwarded-For` is trusted. Default: the client address of the
   * framework
   */
  readonly trustedProxies?: readonly (string | AddressFile)[];
  /** MaxMind DB files for the key parts `asn` and `country`. Changes of them are reloaded. */
  readonly geoip?: string | readonly string[];
  /** Bits of an IPv6 address that identify a client. Default: 56 */
  readonly ipv6Prefix?: number;
  /**
   * Rate limit headers of adapters. Default: `draft`, which are `RateLimit` and `RateLimit-Policy`
   */
  readonly headers?: 'draft' | 'legacy' | 'legacy-unix' | 'both' | 'none';
  /** Default: warnings and errors go to `process.emitWarning`. */
  readonly logger?: Logger;
}

export interface Decision {
  readonly allowed: boolean;
  /**
   * Milliseconds until the same call can succeed; 0 if it is allowed. Infinity: its cost is above
   * the limit.
   */
  readonly retryAfterMs: number;
  /** Units left, of the rate with the fewest. Infinity: nothing was counted. */
  readonly remaining: number;
  /**
   * Milliseconds until the rate of `remaining` has all its units again, if nothing else is charged.
   * It is 0 if nothing was counted, and for `concurrency`.
   */
  readonly resetMs: number;
  /** Names of the limits that deny, and of those in shadow mode that would. */
  readonly denied: readonly string[];
}

export interface Reservation extends Decision {
  /**
   * Corrects the charge to the units really used, even above the limit. Without `units`, the
   * estimate stays. Call it in `finally`: until then, the call holds its permit of a `concurrency`
   * limit.
   */
  settle(units?: number): void;
}

export interface CallOptions {
  /** Units to charge. Default: 1 */
  readonly cost?: number;
  /** One of the `plans` of the limits. Without it, or if it is unknown, their own numbers apply. */
  readonly plan?: PlanName;
  /**
   * Longest time to wait for the limits, up to 1 h: `'30s'`, or milliseconds. The call is denied
   * after it, or at once if it cannot succeed in time. Default: the `wait` of the limits
   */
  readonly wait?: Duration | number | undefined;
  /** Rejects the call with an `AbortError`, whose `cause` is the reason. Nothing is charged. */
  readonly signal?: AbortSignal | undefined;
  /** The place among the calls that wait. Default: that of the plan, or `normal` */
  readonly priority?: Priority | undefined;
  /** For limits with `fair`: for whom the call is made, such as the ID of a tenant. */
  readonly client?: string | undefined;
}

export type PlanName = string | null | undefined;

/** Why a request does not reach its handler, with the response that it gets by default. */
export interface Denial {
  /**
   * 429 if a limit is reached, 403 for a blocked key, 400 for an invalid key, and 503 for
   * `onFailure: 'deny'`.
   */
  readonly status: number;
  /** Names of the limits that deny. */
  readonly denied: readonly string[];
  /** The time of `Retry-After` in milliseconds. Infinity: a retry does not help. */
  readonly retryAfterMs: number;
  /** The headers that describe `body`. Any response gets `RateLimit` and `Retry-After`. */
  readonly headers: Record<string, string>;
  readonly body: string;
}

/**
 * In TypeScript, the functions can name the type of the framework: `(request: Request) =>
 * request.body.email`.
 */
export interface AdapterOptions<R> {
  /**
   * Replaces the `key` of the limit: `(request) => request.user?.id`. Without a result,
   * `whenMissing` applies.
   */
  key?(request: R): Key | null | undefined | Promise<Key | null | undefined>;
  /**
   * Chooses one of the `plans` of the limits: `(request) => request.user?.plan`. Without a result,
   * or if the plan is unknown, their own numbers apply.
   */
  plan?(request: R): PlanName | Promise<PlanName>;
  /** Replaces the client address. Of a list such as `X-Forwarded-For`, the last one counts. */
  clientIp?(request: R): string | null | undefined;
  /** The place among the requests that wait. Default: that of the plan, or `normal` */
  readonly priority?: Priority;
  /** With several limits: those that apply. Default: all; required with a configuration file */
  readonly limits?: readonly string[];
}

/** The options for Express and Fastify, whose handlers write to a response `W`. */
export interface ReplyingOptions<R, W> extends AdapterOptions<R> {
  /**
   * Answers a denied request instead of the adapter. It must send a response or throw. The status
   * and the rate limit headers are already set.
   */
  onDenied?(request: R, response: W, denial: Denial): unknown;
}

/** The options for Hono and `fetch`, whose handlers return a response. */
export interface ReturningOptions<R> extends AdapterOptions<R> {
  /**
   * Returns the response to a denied request, to which the rate limit headers are added. Without a
   * result, the default response is sent.
   */
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler without `return` has this type.
  onDenied?(request: R, denial: Denial): Response | void | Promise<Response | void>;
}

declare global {
  namespace Express {
    /** Applications declare their properties here, such as `user`. */
    interface Request {}
  }
}

export interface ExpressRequest extends IncomingMessage, Express.Request {
  readonly ip?: string | undefined;
  readonly originalUrl?: string;
  readonly app?: { get?(name: string): unknown };
  get(name: string): string | undefined;
}

/** The part of Fastify's request that the adapter uses. */
export interface FastifyRequestLike {
  readonly raw: IncomingMessage;
  readonly headers: IncomingMessage['headers'];
  readonly ip: string;
}

/** The part of Fastify's reply that the adapter uses. */
export interface FastifyReplyLike {
  readonly raw: ServerResponse;
  code(status: number): this;
  headers(values: Record<string, string>): this;
  send(body?: unknown): unknown;
}

/** The part of Hono's context that the adapter uses. */
export interface HonoContextLike {
  readonly req: { readonly raw: Request; header(name: string): string | undefined };
  readonly env: unknown;
  res: Response;
  header(name: string, value: string, options: { append: boolean }): void;
}

/** Limit the requests of a framework. */
export interface Adapters {
  /** Middleware: `app.use(limiter.express())` */
  express(
    options?: ReplyingOptions<ExpressRequest, ServerResponse>,
  ): (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => void;
  /** A hook: `app.addHook('onRequest', limiter.fastify())` */
  fastify(
    options?: ReplyingOptions<FastifyRequestLike, FastifyReplyLike>,
  ): (request: FastifyRequestLike, reply: FastifyReplyLike, done: (error?: Error) => void) => void;
  /**
   * Middleware for `@hono/node-server`: `app.use(limiter.hono())`. Elsewhere:
   * `limiter.fetch(app.fetch, …)`
   */
  hono(
    options?: ReturningOptions<HonoContextLike>,
  ): (context: HonoContextLike, next: () => Promise<void>) => Promise<Response | undefined>;
  /**
   * Wraps a handler, such as a route of Next.js. Requires `clientIp` or `key`. A permit of a
   * `concurrency` limit is released when the handler returns its response. If the handler returns
   * nothing, so does the wrapper.
   */
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler without `return` has this type.
  fetch<R extends Request, A extends unknown[], T extends Response | null | undefined | void>(
    handler: (request: R, ...rest: A) => T | Promise<T>,
    options: ReturningOptions<R>,
  ): (request: R, ...rest: A) => Promise<T | Response>;
}

export interface Limiter extends Adapters {
  /**
   * Charges all limits or none. An outage never rejects it: `onFailure` decides.
   * @throws TypeError for a wrong key or option
   * @throws AbortError if `signal` is aborted before the decision
   */
  take(key: Key, options?: CallOptions): Promise<Decision>;
  /**
   * Charges an estimate, for calls whose cost is known afterwards, and for `concurrency`. An
   * estimate above the limit counts as the whole limit.
   */
  reserve(key: Key, options?: CallOptions): Promise<Reservation>;
  /**
   * Lets no call of a key pass for some time, as the `Retry-After` of a provider demands. Calls
   * with `wait` wait for the end, and others are denied. It applies to this process only, and never
   * shortens a pause.
   * @param time milliseconds, or a duration such as `'30s'`
   * @throws TypeError for a wrong key or time
   */
  pause(key: Key, time: number | Duration): void;
  /** Returns all units to a key. Rejects if Redis is unreachable. */
  reset(key: Key): Promise<void>;
  /**
   * Denies the calls that wait, sends what Redis does not have yet, and releases everything. Later
   * calls are not counted and do not wait, so close the server first.
   */
  close(): Promise<void>;
}

/**
 * Creates a limiter, which starts at once. With `peers`, it keeps the process alive until it is
 * closed. So may unreachable nodes of Redis Cluster or Sentinel.
 * @param options or the path of a configuration file
 * @throws TypeError with all errors in the options, one per line
 */
export declare function createLimiter(options: LimiterOptions | string): Limiter;
