/**
 * Reads the address, the credentials and the key prefix from an application's client of ioredis or
 * node-redis. The client itself is not used: by default, it queues commands and sends them again,
 * which would charge twice.
 */
import type { RedisOptions as IoredisOptions } from 'ioredis';
import type { Logger } from '../base/logger.ts';
import { readRedisUrl } from '../config/addresses/redis-url.ts';
import type { Address, RedisConfig } from '../config/config.ts';
import { isKeyPrefix } from '../config/values/text-types.ts';

/** A `redis` block for a single server. */
type ServerConfig = Extract<RedisConfig, { readonly url: object }>;

/** What the limiter reads from a client. */
interface ClientAccess {
  readonly settings: ClientSettings;
  /** The string that the client puts before every key. It is empty if the client has no prefix. */
  readonly keyPrefix: string;
  /** The options that change how the client reaches its server, and that the limiter lacks. */
  readonly ignoredOptions: readonly string[];
}

/** The settings of the `redis` block that a client replaces. */
interface ClientSettings extends Pick<RedisConfig, 'username' | 'password' | 'tls'> {
  readonly url: NonNullable<RedisConfig['url']>;
}

/** What distinguishes the clients of both libraries, in all their versions. */
interface Client {
  readonly options?: IoredisOptions & NodeRedisOptions;
  /** Only in ioredis. */
  readonly isCluster?: boolean;
  /** Only in node-redis, whose clusters, sentinels and pools have no `options`. */
  readonly isOpen?: boolean;
}

interface NodeRedisOptions {
  readonly url?: string;
  /** This object also contains the options of TLS. */
  readonly socket?: {
    readonly host?: string;
    readonly port?: number;
    readonly path?: string;
    readonly tls?: boolean;
    readonly lookup?: unknown;
    readonly localAddress?: string;
  };
  readonly database?: number;
  readonly username?: string;
  readonly password?: string;
  readonly credentialsProvider?: object;
}

/** One Redis server, in terms that are the same for both libraries. */
interface Server {
  readonly host: string | undefined;
  readonly port: number | undefined;
  readonly database: number | undefined;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** The options of `tls.connect`, or undefined if the connection is not encrypted. */
  readonly tls: object | undefined;
}

const DEFAULT_HOST = 'localhost';
const DEFAULT_PORT = 6379;
/** The options of a node-redis socket that belong to TLS. */
const TLS_OPTIONS: ReadonlySet<string> = new Set([
  'ca',
  'cert',
  'key',
  'pfx',
  'passphrase',
  'servername',
  'rejectUnauthorized',
  'checkServerIdentity',
  'crl',
  'ciphers',
  'minVersion',
  'maxVersion',
  'secureContext',
]);

/**
 * Returns how to reach the server of a client. Returns undefined if the option `redis` is not a
 * client, but a URL or a block of settings.
 * @throws TypeError if the client is not one for a single server, or its prefix has a hash tag
 */
export function accessOfClient(redis: unknown): ClientAccess | undefined {
  if (typeof redis !== 'object' || redis === null) return undefined;
  const { options, isCluster, isOpen }: Client = redis;
  if (options === undefined && isOpen === undefined) return undefined;

  if (options === undefined || isCluster || options.sentinels) {
    const hint = 'set redis: { url }, { cluster } or { sentinel }';
    throw new TypeError(`redis: only clients of a single server can be used (${hint})`);
  }

  // ioredis always fills in the host.
  const server = options.host === undefined ? nodeRedisServer(options) : ioredisServer(options);
  const address = addressOf(server, options.path ?? options.socket?.path);
  const { database, username, password } = server;
  // The options go to `tls.connect` unchanged, which accepts more than a file can set: buffers,
  // `pfx` or `checkServerIdentity`.
  const tls = server.tls as RedisConfig['tls'];
  const url = { address, database, tls: Boolean(tls), username: undefined, password: undefined };
  return {
    settings: { url, username, password, tls },
    keyPrefix: keyPrefixOf(options),
    ignoredOptions: ignoredOptionsOf(options),
  };
}

/**
 * Returns the `redis` block with the settings of a client, and warns about their consequences.
 *
 * The client's prefix precedes the prefix of Sluice without a separator, as it precedes every other
 * key of the application: `staging:` results in `staging:sluice`.
 */
export function withClient(block: ServerConfig, client: ClientAccess, logger: Logger): RedisConfig {
  const keyPrefix = client.keyPrefix + block.keyPrefix;
  if (!isKeyPrefix(keyPrefix)) {
    const hint =
      'A gateway accepts only a prefix of up to 64 letters, digits and the characters ":._-". ' +
      'If you need to share counters with a gateway, pass redis: { url, keyPrefix }.';
    const message = 'a gateway cannot share these counters, because of the keyPrefix of the client';
    logger.warn({ keyPrefix, hint }, message);
  }

  if (client.ignoredOptions.length > 0) {
    const names = client.ignoredOptions.join(', ');
    const fields = {
      address: client.settings.url.address,
      hint:
        'The limiter connects directly to this address. To use a ' +
        'different address, pass redis: { url }.',
    };
    logger.warn(fields, `the limiter ignores options of the Redis client: ${names}`);
  }

  return { ...block, ...client.settings, keyPrefix };
}

/**
 * Redis takes the hash slot of a key from its first pair of braces. Sluice puts its own braces into
 * keys, to keep related keys together and to detect a server with several shards. A brace in the
 * prefix would take their place.
 *
 * @throws TypeError if the prefix contains an opening brace
 */
function keyPrefixOf(options: IoredisOptions): string {
  // node-redis also accepts a buffer.
  const keyPrefix = String(options.keyPrefix ?? '');
  if (!keyPrefix.includes('{')) return keyPrefix;

  const problem = `the client's keyPrefix "${keyPrefix}" would change the hash slot of all keys`;
  const hint = "pass client.duplicate({ keyPrefix: 'my-app:' }), with a prefix without braces";
  throw new TypeError(`redis: ${problem} (${hint})`);
}

/** Timeouts, retries and queues are not listed, because the limiter deliberately has its own. */
function ignoredOptionsOf({ Connector, socket }: IoredisOptions & NodeRedisOptions): string[] {
  const options = {
    Connector,
    'socket.lookup': socket?.lookup,
    'socket.localAddress': socket?.localAddress,
  };
  return Object.entries(options)
    .filter(([, value]) => value !== undefined)
    .map(([name]) => name);
}

/** In both libraries, the path of a Unix socket takes precedence over the host and the port. */
function addressOf({ host, port }: Server, socketPath: string | undefined): Address {
  if (socketPath) return { host: `unix:${socketPath}`, port: 0 };
  return { host: host ?? DEFAULT_HOST, port: port ?? DEFAULT_PORT };
}

function ioredisServer({ host, port, db, username, password, tls }: IoredisOptions): Server {
  // Missing credentials are null.
  return {
    host,
    port,
    database: db,
    username: username ?? undefined,
    password: password ?? undefined,
    // The client has already replaced the name of a TLS profile with the profile's options.
    tls: tls as Exclude<typeof tls, string>,
  };
}

function nodeRedisServer(options: NodeRedisOptions): Server {
  const { socket = {}, database, username, password } = options;
  if (options.credentialsProvider !== undefined && password === undefined) {
    const hint = 'pass a URL with a password';
    throw new TypeError(`redis: the credentialsProvider of a client cannot be used (${hint})`);
  }

  const tls = Object.fromEntries(Object.entries(socket).filter(([name]) => TLS_OPTIONS.has(name)));
  // node-redis copies the parts of its URL into the other options.
  if (options.url === undefined || socket.host !== undefined) {
    const { host, port } = socket;
    return { host, port, database, username, password, tls: socket.tls ? tls : undefined };
  }

  const reading = readRedisUrl(options.url);
  if ('error' in reading) {
    throw new TypeError(`redis: ${reading.error.message} (${reading.error.hint})`);
  }

  const url = reading.value;
  return {
    ...url.address,
    database: url.database ?? database,
    username: url.username ?? username,
    password: url.password ?? password,
    tls: url.tls ? tls : undefined,
  };
}
