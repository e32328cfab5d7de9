import ipaddr from 'ipaddr.js';
import { codeOf, reasonOf, SluiceError } from '../core/errors.ts';
import { UNIX_PEER } from '../core/ip-address.ts';
import type { Address } from './config.ts';
import type { ErrorDescription } from './config-errors.ts';

/**
 * The result of parsing an address, address block or URL: its value, or an error. Messages never
 * contain credentials.
 */
export type Reading<T> = { readonly value: T } | { readonly error: ErrorDescription };

const HOST = /^[A-Za-z0-9_](?:[A-Za-z0-9_.-]{0,251}[A-Za-z0-9_])?$/;

/** Parses `host:port` or `[ipv6]:port`. Port 0 selects a free port. */
export function readAddress(text: string): Reading<Address> {
  const hint =
    'use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 or "[::]:8080" for all interfaces';
  const invalid = (message: string): Reading<Address> => ({
    error: { code: 'bad-address', message, hint },
  });
  const match = /^(?:\[([^\]]*)\]|([^:[\]]*)):(\d{1,6})$/.exec(text);
  if (match === null) return invalid(`"${text}" is not a valid address`);
  const [, v6, name, digits] = match;
  const port = Number(digits);
  if (port > 65_535) return invalid(`port ${port} is out of range; the maximum is 65535`);
  if (v6 !== undefined) {
    return ipaddr.IPv6.isValid(v6)
      ? { value: { host: v6, port } }
      : invalid(`"${v6}" is not an IPv6 address`);
  }
  if (name === undefined || name === '') return invalid(`"${text}" has no host`);
  const numeric = /^[0-9.]+$/.test(name);
  const valid = numeric ? ipaddr.IPv4.isValidFourPartDecimal(name) : HOST.test(name);
  return valid
    ? { value: { host: name, port } }
    : invalid(`"${name}" is not an IP address or host name`);
}

/** `unix:` and an absolute path of at most 103 characters, which is what macOS allows. */
const UNIX_SOCKET = /^unix:\/[^\0]{1,102}$/;

/**
 * Parses `unix:/run/app.sock`. undefined: the text is another kind of address. nginx writes
 * `http://unix:/run/app.sock`.
 */
function readSocket(text: string, code: 'bad-address' | 'bad-server'): Reading<string> | undefined {
  if (UNIX_SOCKET.test(text)) return { value: text };
  if (!/^(?:unix:|https?:\/\/unix:\/.)/i.test(text)) return undefined;
  const hint =
    'use unix: and an absolute path of at most 103 characters, such as unix:/run/app.sock';
  return { error: { code, message: `"${text}" is not the address of a Unix socket`, hint } };
}

/** Parses an address for clients: also `unix:/run/sluice.sock`, whose host is this text. */
export function readListener(text: string): Reading<Address> {
  const socket = readSocket(text, 'bad-address');
  if (socket === undefined) return readAddress(text);
  return 'value' in socket ? { value: { host: socket.value, port: 0 } } : socket;
}

/** The path of a Unix socket; undefined: the host of an address or a URL is something else. */
export function socketPath(text: string): string | undefined {
  return text.startsWith('unix:') ? text.slice(5) : undefined;
}

/** Formats an address as `host:port` or `[ipv6]:port`. */
export function formatAddress({ host, port }: Address): string {
  if (socketPath(host) !== undefined) return host;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Flags with the same meaning as a setting of the file. */
const FLAGS: Readonly<Record<string, string>> = {
  listen: '--listen',
  'admin.listen': '--admin',
  'peers.listen': '--peers',
  'rateLimitService.listen': '--rls-listen',
};

/** @param setting chooses the address of the listener */
export function cannotListen(address: Address, cause: unknown, setting: string): SluiceError {
  const others = address.port === 7946 ? ', Docker Swarm, Serf or MetalLB' : '';
  const flag = FLAGS[setting];
  const fix = `choose another with ${flag === undefined ? setting : `${flag}, or ${setting} in the file`}`;
  const reasons: Readonly<Record<string, string>> = {
    EADDRINUSE: `address in use (another Sluice${others}? ${fix})`,
    EADDRNOTAVAIL: `not an address of this machine (${fix})`,
    EACCES:
      'not permitted (ports below 1024 need a privilege, and Unix sockets an existing, writable folder)',
  };
  const reason = reasons[codeOf(cause) ?? ''] ?? reasonOf(cause);
  return new SluiceError('SLUICE_LISTEN', `cannot listen on ${formatAddress(address)}: ${reason}`, {
    cause,
  });
}

/** Parses the `host:port` of a sentinel. */
export function readNode(text: string): Reading<Address> {
  const reading = readAddress(text);
  if ('value' in reading && reading.value.port !== 0) return reading;
  const message =
    'error' in reading
      ? `"${withoutCredentials(text)}" is not the address of a sentinel`
      : 'port 0 is not a valid port';
  return {
    error: { code: 'bad-node', message, hint: 'use host:port, for example 10.0.0.1:26379' },
  };
}

/**
 * Parses `10.0.0.0/8`, `2001:db8::/32` or a single address. Returns a block, or `unix` unchanged.
 */
export function readCidr(text: string): Reading<string> {
  if (text === UNIX_PEER) return { value: text };
  const hint = 'use a block such as 10.0.0.0/8 or 2001:db8::/32, or a single address';
  const invalid = (message: string, better = hint): Reading<string> => ({
    error: { code: 'bad-cidr', message, hint: better },
  });
  const slash = text.indexOf('/');
  const base = slash < 0 ? text : text.slice(0, slash);
  const bits = slash < 0 ? undefined : text.slice(slash + 1);
  const v4 = ipaddr.IPv4.isValidFourPartDecimal(base);
  if (!v4 && (!base.includes(':') || base.includes('%') || !ipaddr.IPv6.isValid(base))) {
    return invalid(`"${text}" is not an address block`);
  }
  const size = v4 ? 32 : 128;
  const length = bits === undefined ? size : Number(bits);
  if (bits !== undefined && (!/^\d{1,3}$/.test(bits) || length > size)) {
    return invalid(`"${text}" has an invalid prefix length; the maximum is ${size}`);
  }
  const address = ipaddr.parse(base);
  if (address instanceof ipaddr.IPv6 && address.isIPv4MappedAddress()) {
    return invalid(`"${text}" is an IPv4 address written as IPv6`, 'use the IPv4 notation');
  }
  const network = (v4 ? ipaddr.IPv4 : ipaddr.IPv6)
    .networkAddressFromCIDR(`${base}/${length}`)
    .toString();
  if (network !== address.toString()) {
    return invalid(
      `"${text}" has host bits set`,
      `use ${network}/${length} for the block, or ${base} for the address`,
    );
  }
  return { value: `${network}/${length}` };
}

/** Parses `http://host:port` or `https://host:port`, without a path, or `unix:/run/app.sock`. */
export function readServer(text: string): Reading<string> {
  const invalid = (
    message: string,
    hint = 'use http://host:port, https:// or unix:/path',
  ): Reading<string> => ({
    error: { code: 'bad-server', message, hint },
  });
  const socket = readSocket(text, 'bad-server');
  if (socket !== undefined) return socket;
  const shown = `"${withoutCredentials(text)}"`;
  if (!/^https?:\/\//i.test(text)) {
    const bare = /^[A-Za-z0-9_.-]+(?::\d+)?$/.test(text);
    return invalid(
      `${shown} must start with http:// or https://`,
      bare ? `did you mean http://${text}?` : undefined,
    );
  }
  const url = URL.parse(text);
  if (url === null || url.hostname === '' || /\s/.test(text))
    return invalid(`${shown} is not a URL`);
  if (url.username !== '' || url.password !== '') {
    return invalid(
      `${shown} has credentials`,
      'remove them; credentials are not supported in upstream URLs',
    );
  }
  if (url.pathname !== '/' || url.search !== '' || url.hash !== '') {
    return invalid(
      `${shown} has a path`,
      `write ${url.origin}; the path of the request is forwarded`,
    );
  }
  if (url.port === '0') return invalid(`${shown} has port 0`);
  return { value: url.origin };
}

/**
 * Parses the `http://host[:port]` or `https://host[:port]` of an etcd member. The result has a
 * port.
 */
export function readEtcdUrl(text: string): Reading<string> {
  const invalid = (
    message: string,
    hint = 'use http://host:2379, or https://host:2379 for TLS',
  ): Reading<string> => ({
    error: { code: 'bad-etcd-url', message, hint },
  });
  const shown = `"${withoutCredentials(text)}"`;
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.hostname === '' || /\s/.test(text)) {
    return invalid(`${shown} is not the URL of an etcd member`);
  }
  if (url.username !== '' || url.password !== '') {
    return invalid(`${shown} has credentials`, 'use etcd.username and etcd.password');
  }
  if (url.pathname !== '/' || url.search !== '' || url.hash !== '')
    return invalid(`${shown} has a path`);
  if (url.port === '0') return invalid(`${shown} has port 0`);
  // URL omits the default port of the scheme, even if it was written.
  const implied = /:(?:80|443)\/?$/.exec(text)?.[0].replace('/', '');
  return { value: url.port === '' ? `${url.origin}${implied ?? ':2379'}` : url.origin };
}

/**
 * Parses the `http://host:port` of a collector, with an optional path. The result has no trailing
 * slash.
 */
export function readCollectorUrl(text: string): Reading<string> {
  const invalid = (message: string, hint = 'use http://host:4318'): Reading<string> => ({
    error: { code: 'bad-collector', message, hint },
  });
  const shown = `"${withoutCredentials(text)}"`;
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.hostname === '' || /\s/.test(text)) {
    return invalid(`${shown} is not the URL of a collector`);
  }
  if (url.username !== '' || url.password !== '')
    return invalid(`${shown} has credentials`, 'use tracing.headers');
  if (url.search !== '' || url.hash !== '')
    return invalid(
      'the URL of the collector must not have a query or fragment',
      'put an API key into tracing.headers',
    );
  if (url.port === '0') return invalid(`${shown} has port 0`);
  const path = url.pathname.replace(/\/+$/, '');
  if (path.endsWith('/v1/traces'))
    return invalid(
      `${shown} must not end in /v1/traces`,
      'remove /v1/traces, which is appended automatically',
    );
  return { value: url.origin + path };
}

/** A DNS name of peers. port undefined: that of this instance. */
export interface DnsName {
  readonly name: string;
  readonly port: number | undefined;
}

/** Parses `name` or `name:port`. */
export function readDnsName(text: string): Reading<DnsName> {
  const match = /^([^:]+)(?::(\d{1,5}))?$/.exec(text);
  const [, name = '', digits] = match ?? [];
  const port = digits === undefined ? undefined : Number(digits);
  const valid = HOST.test(name.replace(/\.$/, '')) && !/^[0-9.]+$/.test(name);
  if (valid && (port === undefined || (port > 0 && port <= 65_535)))
    return { value: { name, port } };
  const hint = 'use a name with the addresses of all instances, or name:port';
  return { error: { code: 'bad-dns-name', message: `"${text}" is not a DNS name`, hint } };
}

/** Replaces `user:password@`. */
export function withoutCredentials(text: string): string {
  return text.replace(/^([a-z][a-z0-9+.-]*:\/\/)?[^/?#]*@/i, '$1***@');
}

/** Whether a listener on `host` is reachable only from this machine. */
export function isLoopback(host: string): boolean {
  return /^(?:127\.\d+\.\d+\.\d+|::1)$/.test(canonicalHost(host));
}

/** Whether a listener on `host` uses all addresses of this machine. */
export function isWildcard(host: string): boolean {
  const canonical = canonicalHost(host);
  return canonical === '0.0.0.0' || canonical === '::';
}

/** The canonical form of a host: names in lower case, `localhost` as 127.0.0.1. */
export function canonicalHost(host: string): string {
  const bare = host.replace(/^\[|\]$/g, '').toLowerCase();
  if (bare === 'localhost') return '127.0.0.1';
  return bare.includes(':') && ipaddr.isValid(bare) ? ipaddr.parse(bare).toString() : bare;
}

/** A parsed Redis URL. */
export interface RedisUrl {
  /** For a Unix socket, the host is `unix:` and the path, and the port is 0. */
  readonly address: Address;
  /** rediss:// */
  readonly tls: boolean;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** undefined: not specified, which means 0. */
  readonly database: number | undefined;
}

/**
 * Parses `redis://[user:password@]host[:port][/database]`, `rediss://` for TLS, or
 * `unix:/run/redis.sock`. Messages never contain the URL, because of the password.
 */
export function readRedisUrl(text: string): Reading<RedisUrl> {
  if (text.startsWith('unix:')) return readRedisSocket(text);

  const invalid = (
    message: string,
    hint = 'use redis://host:6379, or rediss://host:6379 for TLS',
  ): Reading<RedisUrl> => ({
    error: { code: 'bad-redis-url', message, hint },
  });
  if (!/^rediss?:\/\//i.test(text))
    return invalid('the Redis URL must start with redis:// or rediss://');
  const url = URL.parse(text);
  if (url === null || /\s/.test(text)) return invalid('the Redis URL is not a URL');
  if (url.hostname === '') return invalid('the Redis URL has no host');
  if (url.port === '0') return invalid('the Redis URL has port 0');
  const database = /^\/?(\d{0,5})$/.exec(url.pathname)?.[1];
  if (database === undefined) return invalid('the path of the Redis URL is not a database number');
  if (url.search !== '' || url.hash !== '') return invalid('the Redis URL has a query or fragment');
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
        port: url.port === '' ? 6379 : Number(url.port),
      },
      tls: url.protocol === 'rediss:',
      username: username || undefined,
      password: password || undefined,
      database: database === '' ? undefined : Number(database),
    },
  };
}

/** Parses `unix:/run/redis.sock`, and `unix:///run/redis.sock` as other clients write it. */
function readRedisSocket(text: string): Reading<RedisUrl> {
  const host = text.replace(/^unix:\/\/\//, 'unix:/');
  // Other clients accept credentials and options here, which must not become part of a path.
  if (!UNIX_SOCKET.test(host) || host.startsWith('unix://') || host.includes('?')) {
    const message = 'the Redis URL is not the address of a Unix socket';
    const hint =
      'use unix:/run/redis.sock, at most 103 characters; set credentials in redis.password';
    return { error: { code: 'bad-redis-url', message, hint } };
  }
  const address = { host, port: 0 };
  return {
    value: { address, tls: false, username: undefined, password: undefined, database: undefined },
  };
}

function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}
