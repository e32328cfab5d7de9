/**
 * Reads the address and the credentials from an application's client of ioredis or node-redis. The
 * client itself is not used: by default, it queues commands and sends them again, which would
 * charge twice.
 */
import type { RedisOptions as IoredisOptions } from 'ioredis';
import { readRedisUrl } from '../config/addresses.ts';
import type { Address, RedisConfig } from '../config/config.ts';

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
]);

/**
 * Returns how to reach the server of a client. Returns undefined if the option `redis` is not a
 * client, but a URL or a block of settings.
 * @throws TypeError if the client is not one for a single server
 */
export function accessOfClient(redis: unknown): ClientSettings | undefined {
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
  return { url, username, password, tls };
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
    tls,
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
