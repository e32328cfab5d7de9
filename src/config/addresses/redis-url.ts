/** Parses the URL of a Redis server. */
import type { ParseResult } from '../parse-result.ts';
import type { Address } from './address.ts';
import { UNIX_SOCKET } from './read-address.ts';
import { hasQueryOrFragment, hintForIpv4, parseUrl } from './urls.ts';

const REDIS_PORT = 6379;

/** A parsed Redis URL. */
export interface RedisUrl {
  /** For a Unix socket, the host is `unix:` and the path, and the port is 0. */
  readonly address: Address;
  /** Whether the scheme is `rediss://`. */
  readonly tls: boolean;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** Redis uses database 0 if the URL names none. */
  readonly database: number | undefined;
}

/**
 * Parses `redis://[user:password@]host[:port][/database]`, `rediss://` for TLS, or
 * `unix:/run/redis.sock`. Messages never contain the URL, because of the password.
 */
export function readRedisUrl(text: string): ParseResult<RedisUrl> {
  if (text.startsWith('unix:')) return readRedisSocket(text);

  const invalid = (
    message: string,
    hint = 'use redis://host:6379, or rediss://host:6379 for TLS',
  ): ParseResult<RedisUrl> => ({
    error: { code: 'bad-redis-url', message, hint },
  });

  if (!/^rediss?:\/\//i.test(text)) {
    return invalid('the Redis URL must start with redis:// or rediss://');
  }
  const url = parseUrl(text);
  if (url === undefined) {
    const hint = 'check the host and port, and percent-encode / ? # and spaces in the password';
    return invalid('the Redis URL is malformed', hintForIpv4(text) ?? hint);
  }
  if (url.hostname === '') return invalid('the Redis URL has no host');
  if (url.port === '0') return invalid('the Redis URL has port 0');

  const database = /^\/?(\d{0,5})$/.exec(url.pathname)?.[1];
  if (database === undefined) return invalid('the path of the Redis URL is not a database number');
  if (hasQueryOrFragment(url)) return invalid('the Redis URL has a query or fragment');

  const username = decoded(url.username);
  const password = decoded(url.password);
  if (username === undefined || password === undefined) {
    return invalid(
      'the credentials in the Redis URL have an invalid percent-encoding',
      'write %25 for a literal %',
    );
  }
  if (username !== '' && password === '') {
    return invalid(
      'the Redis URL has a user, but no password',
      'use redis://user:password@host:6379',
    );
  }

  return {
    value: {
      address: {
        host: url.hostname.replace(/^\[|\]$/g, ''),
        port: url.port === '' ? REDIS_PORT : Number(url.port),
      },
      tls: url.protocol === 'rediss:',
      username: username || undefined,
      password: password || undefined,
      database: database === '' ? undefined : Number(database),
    },
  };
}

/** Parses `unix:/run/redis.sock`, and `unix:///run/redis.sock` as other clients write it. */
function readRedisSocket(text: string): ParseResult<RedisUrl> {
  const host = text.replace(/^unix:\/\/\//, 'unix:/');
  // Other clients accept credentials and options here, which must not become part of a path.
  if (!UNIX_SOCKET.test(host) || host.startsWith('unix://') || host.includes('?')) {
    const message = 'the Redis URL is not the address of a Unix socket';
    const hint =
      'use a path of at most 103 characters, as in unix:/run/redis.sock; set credentials in ' +
      'redis.password';
    return { error: { code: 'bad-redis-url', message, hint } };
  }
  const address = { host, port: 0 };
  return {
    value: { address, tls: false, username: undefined, password: undefined, database: undefined },
  };
}

/** Returns undefined for an invalid percent-encoding. */
function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}
