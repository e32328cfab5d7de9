/** Parses URLs more strictly than `URL` does, and examines their parts. */
import ipaddr from 'ipaddr.js';
import { isNumeric } from './hosts.ts';

const HTTP_PORT = 80;
const HTTPS_PORT = 443;

/** Returns undefined unless the text is an HTTP or HTTPS URL with a host and without spaces. */
export function parseHttpUrl(text: string): URL | undefined {
  const url = parseUrl(text);
  if (url === undefined || url.hostname === '') return undefined;
  return url.protocol === 'http:' || url.protocol === 'https:' ? url : undefined;
}

/**
 * Returns undefined for a URL with spaces, or with an IPv4 address that does not have four decimal
 * parts. `URL` and the resolver read `010.0.0.1` as 8.0.0.1, and `192.168.1` as 192.168.0.1.
 */
export function parseUrl(text: string): URL | undefined {
  const url = URL.parse(text);
  if (url === null || /\s/.test(text)) return undefined;
  if (!isNumeric(url.hostname)) return url;

  const isAsWritten = text.includes(url.hostname);
  return isAsWritten && ipaddr.IPv4.isValidFourPartDecimal(url.hostname) ? url : undefined;
}

/** Returns a hint if {@link parseUrl} has refused a URL only because of its IPv4 address. */
export function hintForIpv4(text: string): string | undefined {
  const isOtherwiseValid = URL.canParse(text) && !/\s/.test(text);
  if (!isOtherwiseValid || parseUrl(text) !== undefined) return undefined;
  return 'write an IPv4 address with four decimal parts, and without leading zeros';
}

export function hasCredentials(url: URL): boolean {
  return url.username !== '' || url.password !== '';
}

export function hasQueryOrFragment(url: URL): boolean {
  return url.search !== '' || url.hash !== '';
}

export function isOnlyOrigin(url: URL): boolean {
  return url.pathname === '/' && !hasQueryOrFragment(url);
}

/** Returns the port of an HTTP or HTTPS URL, which may be the default of its scheme. */
export function portOfUrl(url: URL): number {
  const defaultPort = url.protocol === 'https:' ? HTTPS_PORT : HTTP_PORT;
  return Number(url.port) || defaultPort;
}
