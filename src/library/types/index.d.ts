/**
 * The public types of the package. `src/library/` implements them, so the compiler reports any
 * mismatch between these types and the code.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';

/** Units per window: `100/1m`, `10/1s`. */
export type Rate = `${number}/${string}`;
/** A number with its unit: `50ms`, `30s`, `10m`. */
export type Duration = string;
/** Waiting calls and requests are admitted by priority, from `high` to `low`. */
export type Priority = 'high' | 'normal' | 'low';
/**
 * The value that a limit counts by, such as a user ID, or an array such as `[email, address]`. If
 * the limiter has several limits, pass an object that maps each limit's name to its key. Limits
 * that are missing from the object do not apply.
 */
export type Key =
  KeyValue | readonly KeyValue[] | { readonly [limit: string]: KeyValue | readonly KeyValue[] };
export type KeyValue = string | number | bigint | Id;
/**
 * An object with its own `toString` method, such as a MongoDB ObjectId. The string that the method
 * returns is used as the key.
 */
export type Id = object & { toString(): string; readonly then?: never };

/** The quota of a plan or an override, which replaces the limit's own quota. */
export interface LimitNumbers {
  readonly rate?: Rate | readonly Rate[];
  readonly burst?: number;
  readonly max?: number;
  /** If `true`, the limit does not apply to these clients. */
  readonly unlimited?: boolean;
  /** If `true`, these clients are always denied. */
  readonly deny?: boolean;
}

/** A file with one IP address or network per line. The file is reloaded when it changes. */
interface AddressFile {
  readonly file: string;
}

/** The patterns for each field of a request. Only the field `ip` accepts files. */
interface ConditionFields {
  readonly [field: string]: string | AddressFile | readonly (string | AddressFile)[];
}

/** The settings of a limit, with the same names and defaults as in the configuration file. */
export interface LimitOptions {
  /**
   * Units per window. If there are several rates, all apply. Required, unless the limit uses the
   * `concurrency` algorithm or sets `deny`.
   */
  readonly rate?: Rate | readonly Rate[];
  /**
   * Responds with a 403 to every request that the limit applies to. Set it instead of `rate`. Only
   * adapters use this option.
   */
  readonly deny?: boolean;
  /**
   * What adapters count by, such as `ip`, `header:x-api-key` or `cookie:session`.
   * `header:x-api-key|ip` uses the header if it is present, and the IP address otherwise. The parts
   * of an array are combined into one key. Values of headers, cookies and parameters are hashed.
   * Default: `ip`
   */
  readonly key?: string | readonly string[];
  /**
   * Applies the limit only to matching requests, as in `{ 'header:user-agent': '*bot*' }`. Every
   * field of a condition must match one of its patterns. If you pass an array of conditions, one
   * matching condition is enough. Matching is case-insensitive. Only adapters use this option.
   */
  readonly match?: ConditionFields | readonly ConditionFields[];
  /**
   * Excludes matching requests from the limit. It has the same syntax as `match`, but is
   * case-sensitive. Only adapters use this option.
   */
  readonly except?: NonNullable<LimitOptions['match']>;
  /** The rate limiting algorithm. Default: `sliding-window` */
  readonly algorithm?: 'sliding-window' | 'fixed-window' | 'token-bucket' | 'concurrency';
  /**
   * For a `token-bucket` limit, the maximum number of units in one burst. Default: the number of
   * units in the rate, such as 10 for `10/1s`
   */
  readonly burst?: number;
  /** For a `concurrency` limit, the maximum number of calls in progress per key. */
  readonly max?: number;
  /**
   * For a `concurrency` limit, how long the calls of a crashed process keep counting as in
   * progress. Default: 30 s
   */
  readonly leaseTime?: Duration;
  /**
   * With `auto`, each process takes quota for busy keys in advance, and then checks their calls in
   * memory. This setting is experimental. Default: `none`
   */
  readonly lease?: 'none' | 'auto';
  /**
   * What happens to calls while Redis or peers are unreachable. With `local`, the default, each
   * process enforces its share of the limit in memory.
   */
  readonly onFailure?: 'local' | 'allow' | 'deny';
  /** Longest time that a call or request waits before it is denied, up to 1 h. Default: 0 */
  readonly wait?: Duration;
  /**
   * Gives each waiting client an equal share of the limit. The value tells adapters how to identify
   * a client, and has the same syntax as `key`. With `take` and `reserve`, identify the client with
   * the `client` option. Requires `wait`.
   */
  readonly fair?: string | readonly string[];
  /**
   * Bans a key for this duration, so that all its calls and requests are denied. `after` is the
   * number of denials within a minute that starts a ban (default: 1). Call `reset` to end a ban.
   * You cannot combine `ban` with `wait`, `lease`, the `concurrency` algorithm, or a `reserve` call
   * whose cost is above 0.
   */
  readonly ban?: Duration | { readonly for: Duration; readonly after?: number };
  /** With `shadow`, the limit counts calls but never denies them. Default: `enforce` */
  readonly mode?: 'enforce' | 'shadow';
  /**
   * What adapters do with a request that lacks the key. With `auto`, the default, the limit counts
   * the request by its IP address, unless another limit counts it per client. With `skip`, the
   * limit does not apply to the request.
   */
  readonly whenMissing?: 'auto' | 'skip' | 'deny';
  /**
   * The prefix length by which this limit groups IPv4 addresses. With 24, all addresses in a /24
   * network share one counter. Default: the whole address
   */
  readonly ipv4Prefix?: number;
  /**
   * The prefix length by which this limit groups IPv6 addresses. Default: the limiter's
   * `ipv6Prefix`
   */
  readonly ipv6Prefix?: number;
  /**
   * The parts of `key` that are not secret, such as `header:x-tenant`. If a gateway shares this
   * limit, its dashboard shows the values of these parts instead of hashes.
   */
  readonly showKey?: string | readonly string[];
  /**
   * The response statuses for which adapters charge a request. For example,
   * `{ status: ['2xx', '3xx', '4xx'] }` refunds requests that fail with a 5xx. Default: all
   * statuses
   */
  readonly charge?: { readonly status: number | string | readonly (number | string)[] };
  /**
   * Aligns `1d`, `1w` and `1mo` windows with the calendar. By default, only `1mo` windows follow
   * the calendar.
   */
  readonly calendar?: { readonly timeZone?: string; readonly firstDay?: number };
  /**
   * Different quotas for some IP addresses, or for some values of the header in `key`. The first
   * matching pattern applies.
   */
  readonly overrides?: readonly (LimitNumbers & { readonly key: string })[];
  /**
   * A quota for each plan, as in `{ pro: { rate: '1000/1m' } }`. Select a plan with the `plan`
   * option of an adapter or a call.
   */
  readonly plans?: { readonly [name: string]: LimitNumbers & { readonly priority?: Priority } };
  /**
   * The response that adapters send for denied requests. Default: problem details in JSON, or an
   * HTML page for browsers
   */
  readonly response?: {
    readonly body?: string;
    readonly contentType?: string;
    /** The status to send instead of 429: 400 to 499, or 503. */
    readonly status?: number;
    readonly headers?: Readonly<Record<string, string>>;
  };
}

/** Options for TLS connections. `ca`, `cert` and `key` are file paths. */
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
   * Maximum time that a call to Redis may take. The default is 500 ms, compared with 250 ms in the
   * gateway, because an application's event loop is also busy with other work.
   */
  readonly timeout?: Duration;
  /**
   * The number of processes that the limiter assumes until it first reaches Redis.
   * `onFailure: 'local'` divides the limit by this number. Default: 1
   */
  readonly instances?: number;
}

/**
 * An ioredis or node-redis client for a single server. The limiter copies the client's address and
 * credentials, and opens its own connection. It does not change the client. The client's
 * `keyPrefix` goes in front of Sluice's prefix, so `staging:` results in `staging:sluice`.
 */
export interface RedisClient {
  readonly options: object | undefined;
}

/** The `peers` block of the configuration file: processes that share limits without Redis. */
export interface PeersOptions {
  /** The address on which this process listens for peers. Default: `0.0.0.0:7946` */
  readonly listen?: string;
  readonly advertise?: string;
  /**
   * A secret of at least 16 characters, which must be the same in all processes. Required unless
   * `listen` is a loopback address. With a list, a process encrypts with the first secret and
   * accepts any secret in the list.
   */
  readonly secret?: string | readonly string[];
  readonly timeout?: Duration;
  readonly forgetAfter?: Duration;
  /** How this process finds its peers. Set exactly one of `hosts`, `file` and `dns`. */
  readonly discovery: {
    readonly hosts?: readonly string[];
    readonly file?: string;
    readonly dns?: string;
  };
}

/** A structured logger, such as a pino logger. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

export interface LimiterOptions extends LimitOptions {
  /**
   * Name of the limit. Processes that use the same name and the same Redis share their counters.
   * Required with `redis` or `peers`, unless you set `limits`.
   */
  readonly name?: string;
  /** Several limits instead of one, by name. Each call charges all of them or none. */
  readonly limits?: { readonly [name: string]: LimitOptions };
  /**
   * A URL, the `redis` block of the configuration file, or a Redis client. If you set neither
   * `redis` nor `peers`, this process keeps its own counters.
   */
  readonly redis?: string | RedisOptions | RedisClient | undefined;
  readonly peers?: PeersOptions | undefined;
  /**
   * Networks of proxies whose `X-Forwarded-For` is trusted. By default, adapters use the client IP
   * address that the framework reports.
   */
  readonly trustedProxies?: readonly (string | AddressFile)[];
  /**
   * MaxMind DB files for the key parts `asn` and `country`. The files are reloaded when they
   * change.
   */
  readonly geoip?: string | readonly string[];
  /** The length of the IPv6 prefix that identifies a client. Default: 56 */
  readonly ipv6Prefix?: number;
  /**
   * The rate limit headers that adapters send. The default, `draft`, sends `RateLimit` and
   * `RateLimit-Policy`.
   */
  readonly headers?: 'draft' | 'legacy' | 'legacy-unix' | 'both' | 'none';
  /**
   * How long a request keeps its permits after its client has disconnected, if a limit needs the
   * response of its handler. A number is in milliseconds. Default: `2s`
   */
  readonly abandonTimeout?: Duration | number;
  /** Receives log messages. By default, warnings and errors go to `process.emitWarning`. */
  readonly logger?: Logger;
}

/**
 * Describes a registered customer. A key that is unregistered, expired, blocked, or past the grace
 * period of a rotation has none of these fields.
 */
export interface CustomerFields {
  /** The ID of the customer, as the admin API lists it. It changes with the key. */
  readonly customerId: string;
  /** The customer's team, if it has one. */
  readonly customerTeam?: string;
  /** The customer's plan, or else the plan of its team. It ignores the option `plan`. */
  readonly customerPlan?: string;
}

export interface Decision extends Partial<CustomerFields> {
  readonly allowed: boolean;
  /**
   * Milliseconds until the same call can succeed. It is 0 if the call is allowed, and `Infinity` if
   * the call costs more than the whole limit.
   */
  readonly retryAfterMs: number;
  /**
   * The number of units left. With several rates, this refers to the rate with the fewest units
   * left. It is `Infinity` if nothing was counted.
   */
  readonly remaining: number;
  /**
   * Milliseconds until `remaining` is back at the full quota, if nothing else is charged. It is 0
   * for a `concurrency` limit, or if nothing was counted.
   */
  readonly resetMs: number;
  /**
   * Names of the limits that deny the call, and of the limits in shadow mode that would deny it.
   */
  readonly denied: readonly string[];
}

export interface Reservation extends Decision {
  /**
   * Replaces the estimate with the units that the call really used, even if they exceed the limit.
   * If you omit `units`, the estimate stays charged. Call `settle` in a `finally` block, because a
   * `concurrency` limit counts the call as in progress until then.
   */
  settle(units?: number): void;
}

export interface CallOptions {
  /** Units to charge. Default: 1 */
  readonly cost?: number;
  /**
   * The name of an entry in `plans`. If the plan is missing or unknown, the limit's own quota
   * applies.
   */
  readonly plan?: PlanName;
  /**
   * The longest time to wait for quota, up to 1 h. Pass a duration such as `'30s'`, or a number of
   * milliseconds. The call is denied when this time has passed, or immediately if it cannot succeed
   * in time. Default: the `wait` option of the limits
   */
  readonly wait?: Duration | number | undefined;
  /**
   * Aborting this signal rejects the call with an `AbortError`, whose `cause` is the signal's
   * `reason`. Nothing is charged.
   */
  readonly signal?: AbortSignal | undefined;
  /** Priority in the queue of waiting calls. Default: the plan's priority, or `normal` */
  readonly priority?: Priority | undefined;
  /** For a limit with `fair`, the client for whom the call is made, such as a tenant ID. */
  readonly client?: string | undefined;
}

export type PlanName = string | null | undefined;

/** Describes why a request was denied, and the response that the adapter sends by default. */
export interface Denial {
  /**
   * 429 if a limit is reached, 403 for a blocked key, 400 for an invalid key, and 503 during an
   * outage with `onFailure: 'deny'`.
   */
  readonly status: number;
  /** Names of the limits that deny the request. */
  readonly denied: readonly string[];
  /** The value of `Retry-After` in milliseconds, or `Infinity` if a retry cannot succeed. */
  readonly retryAfterMs: number;
  /**
   * The headers that describe `body`. The adapter adds `RateLimit`, `Retry-After` and
   * `Cache-Control` itself, even to a custom response.
   */
  readonly headers: Record<string, string>;
  readonly body: string;
}

/**
 * The options that all adapters accept. In TypeScript, you can annotate the callbacks with your
 * framework's request type, as in `(request: Request) => request.body.email`.
 */
export interface AdapterOptions<R> {
  /**
   * Returns the key for a request, as in `(request) => request.user?.id`. It replaces the limit's
   * `key` option. If the function returns nothing, the `whenMissing` option applies.
   */
  key?(request: R): Key | null | undefined | Promise<Key | null | undefined>;
  /**
   * Returns the name of an entry in `plans`, as in `(request) => request.user?.plan`. If the
   * function returns nothing or an unknown plan, the limit's own quota applies.
   */
  plan?(request: R): PlanName | Promise<PlanName>;
  /**
   * Returns the client IP address. If the function returns a list, such as the value of
   * `X-Forwarded-For`, the last address is used. Read that header only behind a proxy that sets it,
   * because clients can otherwise forge it.
   */
  clientIp?(request: R): string | null | undefined;
  /** Priority in the queue of waiting requests. Default: the plan's priority, or `normal` */
  readonly priority?: Priority;
  /**
   * The names of the limits that apply. By default, all limits apply. Required if the limiter reads
   * a configuration file with several limits.
   */
  readonly limits?: readonly string[];
  /** Replaces the limiter's `abandonTimeout`. It has no effect on `fetch`. */
  readonly abandonTimeout?: Duration | number;
}

/** The options for Express and Fastify, whose handlers write to a response `W`. */
export interface ReplyingOptions<R, W> extends AdapterOptions<R> {
  /**
   * Replaces the default response to a denied request. The function must send a response or throw.
   * The status and the rate limit headers are already set.
   */
  onDenied?(request: R, response: W, denial: Denial): unknown;
}

/** The options for Hono and `fetch`, whose handlers return a response. */
export interface ReturningOptions<R> extends AdapterOptions<R> {
  /**
   * Returns the response to a denied request. The adapter adds the rate limit headers. If the
   * function returns nothing, the adapter sends the default response.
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

/** Methods that apply the limiter to the requests of a web framework. */
export interface Adapters {
  /** Returns Express middleware: `app.use(limiter.express())` */
  express(
    options?: ReplyingOptions<ExpressRequest, ServerResponse>,
  ): (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => void;
  /** Returns a Fastify hook: `app.addHook('onRequest', limiter.fastify())` */
  fastify(
    options?: ReplyingOptions<FastifyRequestLike, FastifyReplyLike>,
  ): (request: FastifyRequestLike, reply: FastifyReplyLike, done: (error?: Error) => void) => void;
  /**
   * Returns Hono middleware for `@hono/node-server`: `app.use(limiter.hono())`. If Hono runs on
   * another server, use `limiter.fetch(app.fetch, …)` instead.
   */
  hono(
    options?: ReturningOptions<HonoContextLike>,
  ): (context: HonoContextLike, next: () => Promise<void>) => Promise<Response | undefined>;
  /**
   * Wraps a handler, such as a Next.js route handler. Requires the option `clientIp` or `key`. A
   * `concurrency` limit counts the request as finished when the handler returns its response. If
   * the handler returns nothing, so does the wrapper. A limit with `charge` counts every request
   * that the handler passes on, as in the `proxy.ts` of Next.js, because its status is unknown.
   */
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler without `return` has this type.
  fetch<R extends Request, A extends unknown[], T extends Response | null | undefined | void>(
    handler: (request: R, ...rest: A) => T | Promise<T>,
    options: ReturningOptions<R>,
  ): (request: R, ...rest: A) => Promise<T | Response>;
  /**
   * Returns the registered customer who has sent a request that an adapter of this limiter has
   * allowed, or `undefined`. The setting `customers` says where requests have their key.
   * @param request the request that your handler receives, or with Hono its context
   */
  customerOf(request: object): CustomerFields | undefined;
}

export interface Limiter extends Adapters {
  /**
   * Counts one call, and resolves to the decision. If one limit denies the call, none of the limits
   * is charged. During an outage, the promise does not reject, and the `onFailure` option
   * determines whether the call is allowed.
   * @throws TypeError if the key or an option is invalid
   * @throws AbortError if `signal` is aborted before the decision
   */
  take(key: Key, options?: CallOptions): Promise<Decision>;
  /**
   * Charges an estimated cost, which you correct later with `settle`. Use it for calls whose cost
   * you know only afterwards, and for `concurrency` limits. The estimate is capped at the size of
   * the limit.
   */
  reserve(key: Key, options?: CallOptions): Promise<Reservation>;
  /**
   * Holds back all calls with this key for some time, for example to obey a provider's
   * `Retry-After`. Calls with the `wait` option wait until the pause ends, and other calls are
   * denied. The pause applies only to this process. Calling `pause` again never shortens a pause.
   * @param time milliseconds, or a duration such as `'30s'`
   * @throws TypeError if the key or the time is invalid
   */
  pause(key: Key, time: number | Duration): void;
  /** Gives a key its full quota again. The promise rejects if Redis is unreachable. */
  reset(key: Key): Promise<void>;
  /**
   * Denies the waiting calls, sends unsent counts to Redis, and releases all resources. Close your
   * HTTP server first. Afterwards, limits in memory go on counting, and `onFailure` applies to the
   * other limits. A later `take` or `reserve` rejects if it would have to wait.
   */
  close(): Promise<void>;
}

/**
 * Creates a limiter, which starts immediately. A limiter with `peers` keeps the process alive until
 * you close the limiter. A limiter may also keep the process alive while Redis Cluster or Sentinel
 * nodes are unreachable.
 * @param options the limiter's options, or the path of a configuration file
 * @throws TypeError if the options are invalid; the message lists all errors, one per line
 */
export declare function createLimiter(options: LimiterOptions | string): Limiter;
