/** The address of a listener or a server: a host and a port, or a Unix socket. */

/** A host and a port. For listeners, port 0 selects a free port. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

const UNIX_PREFIX = 'unix:';

/** Returns the path in `unix:/path`, or undefined for any other host or URL. */
export function socketPath(text: string): string | undefined {
  return text.startsWith(UNIX_PREFIX) ? text.slice(UNIX_PREFIX.length) : undefined;
}

/** Formats an address as `host:port` or `[ipv6]:port`. */
export function formatAddress({ host, port }: Address): string {
  if (socketPath(host) !== undefined) return host;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
