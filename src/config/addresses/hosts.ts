/** Classifies hosts, and gives them the forms in which they are compared or sent. */

import { isIP } from 'node:net';
import ipaddr from 'ipaddr.js';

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

/** A host of only digits and dots is meant to be an IPv4 address. */
export function isNumeric(host: string): boolean {
  return /^[0-9.]+$/.test(host);
}

/**
 * Returns the name that a TLS client sends for a host (SNI), or undefined for an IP address. RFC
 * 6066, 3 allows neither addresses nor a trailing dot.
 */
export function serverNameOf(host: string): string | undefined {
  return isIP(host) === 0 ? host.replace(/\.$/, '') : undefined;
}
