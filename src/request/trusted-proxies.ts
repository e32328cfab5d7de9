/**
 * Finds the address of a client behind load balancers and other proxies that the operator trusts.
 *
 * If the header that names the client occurs several times, its values are joined and read from the
 * right, like X-Forwarded-For. If a repeated header were ignored, a blocked client could hide its
 * address by sending the header itself.
 */

import { joinedValues } from '../base/network/flat-fields.ts';
import type { CidrSet } from '../base/network/ip-address.ts';
import { canonicalIp } from '../base/network/ip-address.ts';
import { detached } from '../base/text/detached.ts';
import type { RequestHead } from '../http/http-message.ts';

/** The networks of trusted proxies, and the header in which they name the client. */
export class TrustedProxies {
  readonly addresses: CidrSet;
  /** The name of the header, in lower case. */
  readonly header: string;

  /** Trusts the `addresses` to name the client in `header`. */
  constructor(addresses: CidrSet, header: string) {
    this.addresses = addresses;
    this.header = header;
  }

  /**
   * Resolves the client address: the right-most address that is not a trusted proxy. The header is
   * read from the right, because each proxy appends the address of its peer, and only while all
   * hops to the right are trusted: clients can forge entries further left.
   *
   * @param peer address of the connection, in canonical form. It is a trusted proxy
   */
  clientOf(peer: string, head: RequestHead): string {
    const hops =
      this.header === 'x-forwarded-for' ? (head.forwardedFor ?? '') : this.#hopsIn(head.raw);
    let client = peer;
    let end = hops.length;
    while (end >= 0) {
      const comma = end === 0 ? -1 : hops.lastIndexOf(',', end - 1);
      const hop = forwardedAddress(hops.slice(comma + 1, end));
      // Stop at an invalid entry; the last valid one is the client.
      if (hop === undefined) return client;
      client = detached(hop);
      if (!this.addresses.contains(hop)) return client;
      end = comma;
    }
    return client;
  }

  /** Returns the addresses in the configured header, in the form of X-Forwarded-For. */
  #hopsIn(raw: readonly string[]): string {
    const text = joinedValues(raw, this.header);
    if (this.header === 'forwarded') return forwardedHops(text);
    return this.header === 'cloudfront-viewer-address' ? text.replace(VIEWER_PORT, '') : text;
  }
}

/**
 * Matches the port with which CloudFront ends each address, even an IPv6 address without brackets:
 * `2001:db8::1:443`. In any other header, the `443` would be the last group of the address.
 */
const VIEWER_PORT = /:\d{1,5}(?=,|$)/g;

/** Captures the client in one element of a Forwarded field. */
const FOR_PARAMETER = /(?:^|;)\s*for=([^;]*)/i;

/** Converts a Forwarded field (RFC 7239) to a list of its `for` parameters. */
function forwardedHops(field: string): string {
  const parts = field.replace(/\\[\\"]/g, '').split('"');
  // Clients can forge the left side, so quotation marks are paired from the right.
  const isQuoted = (index: number): boolean => (parts.length - index) % 2 === 0;
  const unquoted = parts.map((part, i) => (isQuoted(i) ? part.replace(/[,;]/g, ' ') : part));
  return unquoted.join('').replace(/[^,]+/g, (hop) => FOR_PARAMETER.exec(hop)?.[1] ?? 'unknown');
}

/**
 * Returns the canonical address in an entry of X-Forwarded-For or in the log of a proxy, such as
 * `192.0.2.7:5678` or `[::1]`. Returns undefined if the entry has none.
 */
export function forwardedAddress(entry: string): string | undefined {
  return canonicalIp(withoutPort(entry.trim()));
}

/** Removes the port that some proxies append: `1.2.3.4:5678`, `[::1]:5678`. */
function withoutPort(text: string): string {
  if (text.startsWith('[')) return text.slice(1, text.indexOf(']'));

  const colon = text.indexOf(':');
  const isIpv4WithPort = colon !== -1 && text.includes('.') && !text.includes(':', colon + 1);
  return isIpv4WithPort ? text.slice(0, colon) : text;
}
