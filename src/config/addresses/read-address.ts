/** Parses addresses without a scheme: `host:port`, Unix sockets and DNS names. */
import ipaddr from 'ipaddr.js';
import { withoutCredentials } from '../../base/text/without-credentials.ts';
import type { ParseResult } from '../parse-result.ts';
import type { Address } from './address.ts';
import { isNumeric } from './hosts.ts';

const MAX_PORT = 65_535;
const HOST = /^[A-Za-z0-9_](?:[A-Za-z0-9_.-]{0,251}[A-Za-z0-9_])?$/;

/** Parses `host:port` or `[ipv6]:port`. Port 0 selects a free port. */
export function readAddress(text: string): ParseResult<Address> {
  const hint =
    'use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 or "[::]:8080" for all interfaces';
  const invalid = (message: string): ParseResult<Address> => ({
    error: { code: 'bad-address', message, hint },
  });

  const match = /^(?:\[([^\]]*)\]|([^:[\]]*)):(\d{1,6})$/.exec(text);
  if (match === null) return invalid(`"${withoutCredentials(text)}" is not a valid address`);

  const [, ipv6, name, digits] = match;
  const port = Number(digits);
  if (port > MAX_PORT) return invalid(`port ${port} is out of range; the maximum is ${MAX_PORT}`);

  if (ipv6 !== undefined) {
    if (!ipaddr.IPv6.isValid(ipv6)) return invalid(`"${ipv6}" is not an IPv6 address`);
    return { value: { host: ipv6, port } };
  }

  if (name === undefined || name === '') return invalid(`"${text}" has no host`);
  const isValid = isNumeric(name) ? ipaddr.IPv4.isValidFourPartDecimal(name) : HOST.test(name);
  if (!isValid) return invalid(`"${name}" is not an IP address or host name`);
  return { value: { host: name, port } };
}

/** Whether the text is a host name, an IPv4 address or `[ipv6]`, with or without a port. */
export function isAuthority(text: string): boolean {
  return 'value' in readAddress(text) || 'value' in readAddress(`${text}:0`);
}

/** `unix:` and an absolute path of at most 103 characters, which is what macOS allows. */
export const UNIX_SOCKET = /^unix:\/[^\0]{1,102}$/;
/** Matches credentials or a query. As a part of the path of a socket, they would reach the log. */
const HAS_PARTS_OF_URL = /^unix:\/\/[^/]*[:@]|\?/;

/**
 * Parses `unix:/run/app.sock`. Returns undefined if the text is another kind of address. The
 * notation of nginx, `http://unix:/run/app.sock`, gets an error with the right form.
 */
export function readSocket(
  text: string,
  code: 'bad-address' | 'bad-server',
): ParseResult<string> | undefined {
  if (UNIX_SOCKET.test(text) && !HAS_PARTS_OF_URL.test(text)) return { value: text };
  if (!/^(?:unix:|https?:\/\/unix:\/.)/i.test(text)) return undefined;
  const hint =
    'use unix: and an absolute path of at most 103 characters, such as unix:/run/app.sock';
  const message = `"${withoutCredentials(text)}" is not the address of a Unix socket`;
  return { error: { code, message, hint } };
}

/** Parses an address for clients. For a Unix socket, the host is the whole text and the port 0. */
export function readListener(text: string): ParseResult<Address> {
  const socket = readSocket(text, 'bad-address');
  if (socket === undefined) return readAddress(text);
  return 'value' in socket ? { value: { host: socket.value, port: 0 } } : socket;
}

/** Parses the `host:port` of a sentinel. */
export function readNode(text: string): ParseResult<Address> {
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

/** A DNS name of peers. Without a port, they have the port of this instance. */
export interface DnsName {
  readonly name: string;
  readonly port: number | undefined;
}

/** Parses `name` or `name:port`. */
export function readDnsName(text: string): ParseResult<DnsName> {
  const match = /^([^:]+)(?::(\d{1,5}))?$/.exec(text);
  const [, name = '', digits] = match ?? [];
  const port = digits === undefined ? undefined : Number(digits);
  const isValidName = HOST.test(name.replace(/\.$/, '')) && !isNumeric(name);
  const isValidPort = port === undefined || (port > 0 && port <= MAX_PORT);
  if (isValidName && isValidPort) return { value: { name, port } };

  const hint = 'use a DNS name that resolves to all instances, optionally followed by :port';
  return { error: { code: 'bad-dns-name', message: `"${text}" is not a DNS name`, hint } };
}
