import { CidrSet, canonicalIp } from '../core/ip-address.ts';
import type { RequestHead } from '../http/http-message.ts';
import { detached } from '../http/http-syntax.ts';

/** The networks of trusted proxies, and the header in which they name the client. */
export class TrustedProxies extends CidrSet {
  /** In lower case. */
  readonly header: string;

  constructor(blocks: readonly string[], header: string) {
    super(blocks);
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
      if (!this.contains(hop)) return client;
      end = comma;
    }
    return client;
  }

  /** The addresses in another header, in the form of X-Forwarded-For. */
  #hopsIn(raw: readonly string[]): string {
    const text = raw
      .filter((_, i) => i % 2 === 1 && raw[i - 1]?.toLowerCase() === this.header)
      .join(',');
    if (this.header !== 'forwarded') return text;
    // RFC 7239. Clients can forge the left side, so what is in quotation marks is determined from
    // the right.
    const parts = text.replace(/\\[\\"]/g, '').split('"');
    const plain = parts
      .map((part, i) => ((parts.length - i) % 2 === 0 ? part.replace(/[,;]/g, ' ') : part))
      .join('');
    return plain.replace(/[^,]+/g, (hop) => /(?:^|;)\s*for=([^;]*)/i.exec(hop)?.[1] ?? 'unknown');
  }
}

/** Parses one entry of X-Forwarded-For; undefined if it is not an address. */
export function forwardedAddress(entry: string): string | undefined {
  return canonicalIp(withoutPort(entry.trim()));
}

/** Some proxies append a port: `1.2.3.4:5678`, `[::1]:5678`. */
function withoutPort(text: string): string {
  if (text.startsWith('[')) return text.slice(1, text.indexOf(']'));
  const colon = text.indexOf(':');
  return colon !== -1 && text.includes('.') && text.indexOf(':', colon + 1) === -1
    ? text.slice(0, colon)
    : text;
}
